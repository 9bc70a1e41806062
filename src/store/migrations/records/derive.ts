/**
 * Completes a migrated catalog with what follows from several records. All records have today's format by then, so this
 * file uses today's codecs.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { changeBucket, counterCount, findBucket } from '../../catalog/buckets.ts';
import type { RecordCodec } from '../../catalog/codec.ts';
import { allTallies, keptIn, recordBytesOf, type Tally, tallyCodec } from '../../catalog/kept.ts';
import { grantorOf, validityIn } from '../../catalog/lock-tokens.ts';
import { finishPendingQuota } from '../../catalog/quotas.ts';
import { appLockCodec, appLocksIn } from '../../catalog/records/app-lock.ts';
import {
  allAttachments,
  allEdges,
  attachmentCodec,
  type EdgeRecord,
  edgeCodec,
} from '../../catalog/records/attachment.ts';
import { type BucketRecord, bucketCodec, bucketRange } from '../../catalog/records/bucket.ts';
import { bucketCountCodec, bucketCountKey } from '../../catalog/records/bucket-count.ts';
import { groupCodec, groupKey, selfOf } from '../../catalog/records/group.ts';
import { stampBoundCodec, stampBoundKey } from '../../catalog/records/stamp-bound.ts';
import { storeCodec, storeKey } from '../../catalog/records/store-entry.ts';
import { allVersions, versionCodec } from '../../catalog/records/version.ts';
import { commitEach, type KeyRange, readRecord, scanPages, scanRecords, unchanged } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { unknownBucketId } from './to-level-11.ts';

type Bucket = Pick<
  BucketRecord,
  'id' | 'name' | 'createdAtMs' | 'isRootOnly' | 'setAsideFrom' | 'pendingQuotaBytes'
> & {
  readonly hasLocks: boolean;
};

/**
 * `level` is the one that the catalog had before its records were mapped. Call this before anything is served, and
 * again if it was interrupted. Its memory grows only with the number of buckets.
 */
export async function deriveRecords(
  kv: Kv,
  level: number,
  { clock, ...call }: CallOptions & { readonly clock: Clock },
): Promise<void> {
  const buckets = await readBuckets(kv, call);
  if (level < 11) {
    await resolveGrants(kv, buckets, call);
    await linkHolders(kv, buckets, call);
    await raiseStampBound(kv, call);
  }
  if (level < 14) {
    await countBuckets(kv, buckets.length, call);
    await countKeptRecords(kv, call);
    for (const { name, hasLocks, pendingQuotaBytes } of buckets) {
      if (hasLocks) await validateLocks(kv, name, call);
      if (pendingQuotaBytes !== undefined) await finishPendingQuota(kv, name, { clock, ...call });
    }
  }
}

/** Leaves out the settings, which can be large. */
async function readBuckets(kv: Kv, call: CallOptions): Promise<Bucket[]> {
  const buckets: Bucket[] = [];
  for await (const { record } of scanRecords(kv, bucketCodec, bucketRange, call)) {
    const { id, name, createdAtMs, isRootOnly, setAsideFrom, pendingQuotaBytes, lockTerm } = record;
    buckets.push({
      id,
      name,
      createdAtMs,
      isRootOnly,
      setAsideFrom,
      pendingQuotaBytes,
      hasLocks: lockTerm !== undefined,
    });
  }
  return buckets;
}

type Rewrite<R> = { readonly codec: RecordCodec<R>; readonly change: (record: R) => R | Promise<R> };

async function rewrite<R>(kv: Kv, range: KeyRange, { codec, change }: Rewrite<R>, call: CallOptions): Promise<void> {
  for await (const stored of scanRecords(kv, codec, range, call)) {
    const value = codec.encode(await change(stored.record));
    if (!equalBytes(value, stored.value))
      await commitEach(kv, [{ expect: [unchanged(stored)], put: [{ key: stored.key, value }] }], call);
  }
}

/** Gives each grant of an edge the id of the bucket that has its name now. Without one, it grants nothing. */
async function resolveGrants(kv: Kv, buckets: readonly Bucket[], call: CallOptions): Promise<void> {
  const ids = new Map(buckets.map(({ name, id }) => [name, id]));
  const resolve = (edge: EdgeRecord): EdgeRecord => ({
    ...edge,
    buckets: edge.buckets.map(({ id, name }) => ({ id: id === unknownBucketId ? (ids.get(name) ?? id) : id, name })),
  });
  await rewrite(kv, allEdges, { codec: edgeCodec, change: resolve }, call);
  // The hosting site leaves its shared record as it is. It then finds a difference, and sends its ids to the other
  // sites, which may lack some of the buckets.
  const self = (await readRecord(kv, groupCodec, groupKey, call))?.record.self;
  await rewrite(
    kv,
    allAttachments,
    {
      codec: attachmentCodec,
      change: (shared) =>
        shared.hostingSite === self ? shared : { ...shared, edge: shared.edge && resolve(shared.edge) },
    },
    call,
  );
}

/**
 * A bucket that holds writes which were set aside did not have the id of its original, and a long name was only cut.
 * Such a name is not recognized any more, so the holder gets the id if exactly one bucket fits.
 */
async function linkHolders(kv: Kv, buckets: readonly Bucket[], call: CallOptions): Promise<void> {
  const holderNameOf = ({ name }: Bucket) => `${name.slice(0, 50).replace(/(?<![.-])[.-]+$/, '')}.unreplicated`;
  const originals = Map.groupBy(
    buckets.filter(({ isRootOnly }) => isRootOnly !== true),
    holderNameOf,
  );
  for (const { name, createdAtMs, isRootOnly, setAsideFrom } of buckets) {
    if (isRootOnly !== true || setAsideFrom !== undefined) continue;
    const [original, other] = (originals.get(name) ?? []).filter((each) => each.createdAtMs <= createdAtMs);
    if (original !== undefined && other === undefined)
      await changeBucket(kv, name, (holder) => ({ ...holder, setAsideFrom: original.id }), call);
  }
}

/**
 * The bound was raised when a version was deleted, and is now raised when it is written. So it must pass the versions
 * that exist, or their ids could be issued again after their deletion. The clocks of other sites must not raise it.
 */
async function raiseStampBound(kv: Kv, call: CallOptions): Promise<void> {
  const group = (await readRecord(kv, groupCodec, groupKey, call))?.record;
  const ownSites = [0, group && selfOf(group).number];
  const decoder = versionCodec.only('stamp', 'site');
  const key = stampBoundKey(0);
  const before = (await readRecord(kv, stampBoundCodec, key, call))?.record.below ?? 0;
  let below = before;
  for await (const page of scanPages(kv, allVersions, call))
    for (const { stamp, site } of page.map(({ value }) => decoder.decode(value)))
      if (ownSites.includes(site & 0xff)) below = Math.max(below, stamp + 1);
  if (below > before) await kv.commit({ put: [{ key, value: stampBoundCodec.encode({ below }) }] }, call);
}

/** The buckets are spread evenly, because each counter has its own share of the limit. */
async function countBuckets(kv: Kv, total: number, call: CallOptions): Promise<void> {
  const put = Array.from({ length: Math.min(total, counterCount) }, (_, at) => ({
    key: bucketCountKey(at),
    value: bucketCountCodec.encode({ buckets: Math.ceil((total - at) / counterCount) }),
  }));
  if (put.length > 0) await kv.commit({ put }, call);
}

/** The steps have changed the size of the kept versions, and the oldest tallies did not have it. */
function countKeptRecords(kv: Kv, call: CallOptions): Promise<void> {
  const change = async (tally: Tally) => {
    let recordBytes = 0;
    for await (const page of scanPages(kv, keptIn(tally.bucketId), call))
      for (const kept of page) recordBytes += recordBytesOf(kept);
    return { ...tally, recordBytes };
  };
  return rewrite(kv, allTallies, { codec: tallyCodec, change }, call);
}

/**
 * A lock was in force if this catalog had begun the bucket's term, and the token was above the term's floor. Now its
 * own record says so, and a lock without that field has ended.
 */
async function validateLocks(kv: Kv, name: string, call: CallOptions): Promise<void> {
  const store = (await readRecord(kv, storeCodec, storeKey, call))?.record;
  const bucket = (await findBucket(kv, name, call)).record;
  const term = bucket.lockTerm;
  if (term?.grantor !== grantorOf(store, bucket)) return;
  const validity = validityIn(store, bucket);
  await rewrite(
    kv,
    appLocksIn(bucket.id, ''),
    { codec: appLockCodec, change: (lock) => (lock.token > term.floor ? { ...lock, validity } : lock) },
    call,
  );
}
