/** Names and finds the local buckets that hold the writes which were set aside, and removes writes from them. */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes, hex, utf8 } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash.ts';
import { listBuckets, removeBucket } from '../../catalog/buckets.ts';
import { planUsage } from '../../catalog/quotas.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import type { VersionRecord } from '../../catalog/records/version.ts';
import { type Stored, transact, unchanged } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { setAsideSuffix } from '../../object/names.ts';

/** `original` is the bucket to which the writes were made. It is missing if this site cannot tell which one that is. */
export type Holding = { readonly holder: BucketRecord; readonly original: BucketRecord | undefined };

const maxStemLength = 63 - setAsideSuffix.length;
const digestLength = 8;

/** Names the bucket that holds the writes of `bucket`. A name that is cut gets a digest, to stay unique. */
export function setAsideBucketName(bucket: string): string {
  if (bucket.length <= maxStemLength) return bucket + setAsideSuffix;
  const digest = hex(sha256(utf8(bucket))).slice(0, digestLength);
  return `${cut(bucket, maxStemLength - digestLength - 1)}-${digest}${setAsideSuffix}`;
}

function cut(name: string, length: number): string {
  return name.slice(0, length).replace(/[.-]+$/, '');
}

/**
 * Returns the holders of set-aside writes. `name` may be that of a holder or of its original bucket; without a name,
 * all holders are returned. Rejects with `not_found` for an unknown name.
 */
export async function findHoldings(kv: Kv, name: string | undefined, options: CallOptions): Promise<Holding[]> {
  const buckets = await listBuckets(kv, options);
  const holders = buckets.filter(({ isRootOnly }) => isRootOnly === true);
  const all = holders.map((holder) => ({ holder, original: findOriginal(holder, buckets) }));
  if (name === undefined) return all;
  const names = [name, setAsideBucketName(name)];
  // The holder disappears with its last write, and a repeated command must not fail then.
  if (!name.endsWith(setAsideSuffix) && !buckets.some((bucket) => names.includes(bucket.name)))
    throw new CopysetError('not_found', `bucket ${name} does not exist`, { details: { what: 'bucket' } });
  return all.filter(({ holder, original }) => names.includes(holder.name) || original?.name === name);
}

/**
 * Returns the bucket to which a holder belongs. Earlier releases stored no id and added no digest, so the name of such
 * a holder can fit several buckets. The result is undefined then.
 */
function findOriginal({ name, setAsideFrom }: BucketRecord, buckets: readonly BucketRecord[]) {
  const fits = (bucket: BucketRecord) =>
    [setAsideBucketName(bucket.name), cut(bucket.name, maxStemLength) + setAsideSuffix].includes(name);
  const found = buckets.filter((bucket) => bucket.isRootOnly !== true && fits(bucket));
  if (setAsideFrom !== undefined) return found.find(({ id }) => id === setAsideFrom);
  return found.length === 1 ? found[0] : undefined;
}

/**
 * Removes a write unless it has changed since it was read, and resolves with whether it is gone. The caller must have
 * checked its lock.
 */
export function removeHeld(kv: Kv, holder: BucketRecord, held: Stored<VersionRecord>, options: CallOptions) {
  const attempt = async () => {
    const now = await kv.get(held.key, options);
    if (now === undefined || !equalBytes(now.value, held.value)) return { commit: {}, value: now === undefined };
    const usage = await planUsage(kv, holder, { removed: [held.record] }, options);
    const commit = { expect: [unchanged(held), ...usage.expect], put: usage.put, delete: [held.key, ...usage.delete] };
    return { commit, value: true };
  };
  return transact(kv, attempt, options);
}

/** Deletes the holder if it is empty. A rejoin that is still running creates it again when it needs it. */
export async function removeIfEmpty(kv: Kv, { name }: BucketRecord, options: CallOptions): Promise<void> {
  await removeBucket(kv, name, options).catch((error: unknown) => {
    if (!isCopysetError(error, 'not_empty', 'not_found')) throw error;
  });
}
