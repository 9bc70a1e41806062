/** Creates the missing buckets of the option `buckets`, once after each start. */

import { deadline } from '../base/clock.ts';
import { isCopysetError } from '../base/errors.ts';
import type { Replication } from '../features/sites/replication.ts';
import type { Host } from '../store/admin/feature.ts';
import { bucketKey } from '../store/catalog/records/bucket.ts';
import { newBucketRecord } from '../store/object/buckets.ts';
import type { ServerOptions } from './running-server.ts';

const maxAttemptMs = 10_000;

/**
 * Resolves after the first attempt. A node must start while its catalog refuses writes, or while it cannot reach the
 * active site of its pair, so a job tries again.
 */
export async function createBuckets(
  { options, storage, runner, log }: Host<ServerOptions>,
  { addBucket }: Pick<Replication, 'addBucket'>,
): Promise<void> {
  const { context } = storage;
  const left = new Set(options.buckets);
  if (left.size === 0) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const pauseMs = () => (left.size > 0 ? 1_000 : 3_600_000);
  const rules = { on: 'every-node', withOldCatalog: 'pause', pauseMs, onPause: resolve } as const;
  runner.every('creation of buckets', rules, async (call) => {
    try {
      for (const bucket of left) {
        using limit = deadline(context.clock, maxAttemptMs, `the creation of bucket ${bucket}`, call);
        try {
          const each = { signal: limit.signal };
          if ((await context.kv.get(bucketKey(bucket), each)) === undefined) {
            await addBucket(await newBucketRecord(context, bucket, { ...each, isFromOption: true }), each);
            log.info('A bucket of the option `buckets` was created.', { bucket });
          }
        } catch (error) {
          if (isCopysetError(error) && error.details.s3 === 'BucketAlreadyExists')
            log.warn('A bucket of the option `buckets` was not created.', { bucket, error });
          else if (!isCopysetError(error, 'already_exists')) throw error;
        }
        left.delete(bucket);
      }
    } finally {
      resolve();
    }
  });
  await promise;
}
