/** Names and finds the local buckets that hold the writes which were set aside, and removes writes from them. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, hex, utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { setAsideSuffix } from '../../../contracts/s3/names.ts';
import { listBuckets, removeBucket } from '../../../store/catalog/buckets.ts';
import { planVersions, removing } from '../../../store/catalog/plan-versions.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../../store/catalog/records/version.ts';
import { readRecord, type Stored, transact, unchanged } from '../../../store/catalog/stored.ts';
import { resumeWrites } from '../../../store/catalog/versions.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import type { ObjectContext } from '../../../store/object/context.ts';

/** `original` is the bucket to which the writes were made. It is missing if this site cannot tell which one that is. */
export type Holding = { readonly holder: BucketRecord; readonly original: BucketRecord | undefined };

const maxStemLength = 63 - setAsideSuffix.length;
const digestLength = 8;

/** Returns the usual name of the holder of `bucket`. A name that is cut gets a digest, to stay unique. */
export function setAsideBucketName(bucket: string): string {
  if (bucket.length <= maxStemLength) return bucket + setAsideSuffix;
  const digest = hex(sha256(utf8(bucket))).slice(0, digestLength);
  return `${cut(bucket, maxStemLength - digestLength - 1)}-${digest}${setAsideSuffix}`;
}

/**
 * Returns the name of the holder that takes the writes of `bucket` now. The usual name may be taken by the holder of a
 * deleted bucket, or of one that was named to match a digest. Sharing it would mix the writes of two buckets.
 */
export async function findHolderName(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<string> {
  const read = async (name: string) => (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
  const usual = setAsideBucketName(bucket.name);
  const spare = `${cut(bucket.name, maxStemLength - bucket.id.length - 1)}-${bucket.id}${setAsideSuffix}`;
  if ((await read(spare))?.setAsideFrom === bucket.id) return spare;
  const holder = await read(usual);
  return holder?.isRootOnly === true && !isHolderOf(holder, bucket) ? spare : usual;
}

/**
 * A holder that comes from a backup lacks the id of its bucket. Its name must then fit, and it must not be older than
 * the bucket.
 */
export function isHolderOf(holder: BucketRecord, bucket: BucketRecord): boolean {
  if (holder.isRootOnly !== true || bucket.isRootOnly === true) return false;
  if (holder.setAsideFrom !== undefined) return holder.setAsideFrom === bucket.id;
  return holder.name === setAsideBucketName(bucket.name) && bucket.createdAtMs <= holder.createdAtMs;
}

function cut(name: string, length: number): string {
  return name.slice(0, length).replace(/(?<![.-])[.-]+$/, '');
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
  return all.filter(({ holder, original }) =>
    original === undefined ? names.includes(holder.name) : [holder.name, original.name].includes(name),
  );
}

/**
 * Returns the bucket to which a holder belongs, if exactly one fits. Two can fit a holder from a backup, because a
 * bucket can be named to match the digest of another.
 */
function findOriginal(holder: BucketRecord, buckets: readonly BucketRecord[]) {
  const found = buckets.filter((bucket) => isHolderOf(holder, bucket));
  return found.length === 1 ? found[0] : undefined;
}

type HeldRemoval = { readonly holder: BucketRecord; readonly held: Stored<VersionRecord> };

/** Removes a write unless it has changed since it was read, and resolves with whether it is gone. */
export function removeHeld(
  { kv, stamps }: Pick<ObjectContext, 'kv' | 'stamps'>,
  { holder, held }: HeldRemoval,
  options: CallOptions,
): Promise<boolean> {
  const attempt = async () => {
    const now = await kv.get(held.key, options);
    if (now === undefined || !equalBytes(now.value, held.value)) return { commit: {}, value: now === undefined };
    const stored = await readRecord(kv, bucketCodec, bucketKey(holder.name), options);
    // Only an empty bucket can be deleted.
    if (stored?.record.id !== holder.id) return { commit: {}, value: true };
    const bucket = await resumeWrites(kv, stored, stamps, options);
    const plan = await planVersions(
      kv,
      bucket.record,
      { cause: 'discard', changes: [removing(held)], stamps },
      options,
    );
    return { commit: { ...plan, expect: [unchanged(bucket), ...plan.expect] }, value: true };
  };
  return transact(kv, attempt, options);
}

/** Deletes the holder if it is empty and has no quota. A rejoin that is still running creates it again if needed. */
export async function removeIfEmpty(kv: Kv, { name }: BucketRecord, options: CallOptions): Promise<void> {
  await removeBucket(kv, name, options).catch((error: unknown) => {
    if (!isCopysetError(error, 'not_empty', 'not_found', 'request.invalid')) throw error;
  });
}
