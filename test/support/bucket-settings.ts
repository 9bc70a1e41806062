/** Random bucket settings, so that random tests meet every feature together with every other. */

import { pick, type Random } from '../../src/base/random.ts';
import { eventNames } from '../../src/contracts/s3/notifications.ts';
import { changeBucket } from '../../src/store/catalog/buckets.ts';
import { setQuota } from '../../src/store/catalog/quotas.ts';
import { lifecycleOf } from './lifecycle.ts';
import type { MemoryStorage } from './memory-storage.ts';

/** Only `md5Etags` and `isEncrypted` may change the result of a request, and only its ETag. */
export type BucketSettings = {
  readonly copies: number;
  readonly blockBytes: number;
  readonly md5Etags: boolean;
  /** The quota is too large to be reached, but every write must update it. */
  readonly hasQuota: boolean;
  /** The rules apply to every object and upload, but none of those gets old enough. */
  readonly hasLifecycle: boolean;
  /** Whether the default encryption is SSE-S3. */
  readonly isEncrypted?: boolean;
  /** Every change must also write an event. */
  readonly hasEvents: boolean;
};

export function randomBucketSettings(random: Random): BucketSettings {
  return {
    copies: pick(random, [1, 2, 3]),
    blockBytes: pick(random, [4096, 16 * 1024, 2 ** 20]),
    md5Etags: pick(random, [true, true, false]),
    hasQuota: pick(random, [false, true]),
    hasLifecycle: pick(random, [false, true]),
    isEncrypted: pick(random, [false, true]),
    hasEvents: pick(random, [false, true]),
  };
}

const lifecycle = lifecycleOf({ expireAfterDays: 1, noncurrentDays: 1, abortUploadsAfterDays: 1 });

export async function createBucketWith(storage: MemoryStorage, name: string, settings: BucketSettings): Promise<void> {
  const { hasQuota, hasLifecycle, isEncrypted, hasEvents, ...set } = settings;
  await storage.store.createBucket(name, { set });
  if (hasLifecycle) await storage.store.changeBucket(name, { lifecycle });
  if (isEncrypted) await storage.store.changeBucket(name, { encryption: { kind: 'sse-s3' } });
  const events = eventNames.map((each) => `s3:${each}`);
  const notifications = [{ id: 'all', webhook: 'hook', arn: 'arn:aws:sqs:::webhook/hook', events }];
  if (hasEvents) await changeBucket(storage.kv, name, (bucket) => ({ ...bucket, notifications }));
  if (hasQuota) await setQuota(storage.kv, name, 2 ** 40, { clock: storage.context.clock });
}
