/** Random bucket settings, so that random tests meet every feature together with every other. */

import { pick, type Random } from '../../src/base/random.ts';
import { setQuota } from '../../src/catalog/quotas.ts';
import { lifecycleOf } from './lifecycle.ts';
import type { MemoryStorage } from './memory-storage.ts';

/** The settings that the S3 API cannot change. Only `md5Etags` may change the result of a request. */
export type BucketSettings = {
  readonly copies: number;
  readonly blockBytes: number;
  readonly md5Etags: boolean;
  /** The quota is too large to be reached, but every write must update it. */
  readonly hasQuota: boolean;
  /** The rules apply to every object and upload, but none of those gets old enough. */
  readonly hasLifecycle: boolean;
};

export function randomBucketSettings(random: Random): BucketSettings {
  return {
    copies: pick(random, [1, 2, 3]),
    blockBytes: pick(random, [4096, 16 * 1024, 2 ** 20]),
    md5Etags: pick(random, [true, true, false]),
    hasQuota: pick(random, [false, true]),
    hasLifecycle: pick(random, [false, true]),
  };
}

const lifecycle = lifecycleOf({ expireAfterDays: 1, noncurrentDays: 1, abortUploadsAfterDays: 1 });

export async function createBucketWith(storage: MemoryStorage, name: string, settings: BucketSettings): Promise<void> {
  const { hasQuota, hasLifecycle, ...set } = settings;
  await storage.store.createBucket(name, { set });
  if (hasLifecycle) await storage.store.changeBucket(name, { lifecycle });
  if (hasQuota) await setQuota(storage.kv, name, 2 ** 40, { clock: storage.context.clock });
}
