/** Sets the rules that select the events of a bucket. */

import { CopysetError } from '../../base/errors.ts';
import type { BucketChangeOptions, NotificationRule } from '../../base/notifications.ts';
import { testEventPuts } from '../catalog/events.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import type { ObjectContext } from './context.ts';

/** Rejects rules for webhooks that the operator has not configured. */
export function requireWebhooks({ webhooks = [] }: ObjectContext, rules: readonly NotificationRule[]): void {
  const unknown = rules.find(({ webhook }) => !webhooks.includes(webhook));
  if (unknown !== undefined) {
    const problem = `Unable to validate the destination ${unknown.arn}: the server has no webhook ${unknown.webhook}`;
    throw new CopysetError('request.invalid', `${problem}. An operator can add it with the option \`webhooks\``, {
      details: { s3: 'InvalidArgument' },
    });
  }
}

export async function queueTestEvents(
  { kv, stamps }: ObjectContext,
  bucket: BucketRecord,
  { origin, signal }: BucketChangeOptions,
): Promise<void> {
  await kv.commit({ put: testEventPuts(bucket, stamps, origin) }, { signal });
}
