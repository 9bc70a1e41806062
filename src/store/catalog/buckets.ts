/**
 * Finds, lists, creates, changes and deletes buckets. Every write of an object expects its bucket's record, so if a
 * deletion races with a write, exactly one of the two succeeds.
 */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { equalBytes, successor } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { BucketId, BucketIds } from '../../contracts/storage/ids.ts';
import type { Commit, Expectation, Kv } from '../kv/kv.ts';
import { refuseFrozenFork } from './forks.ts';
import { planKeptBucket } from './kept.ts';
import { appLocksIn } from './records/app-lock.ts';
import {
  type BucketRecord,
  bucketCodec,
  bucketKey,
  bucketRange,
  isPartialFork,
  listedBucketDecoder,
  tracksUsage,
} from './records/bucket.ts';
import { allBucketCounts, bucketCountCodec, bucketCountKey } from './records/bucket-count.ts';
import { movePut } from './records/move.ts';
import { versionsIn } from './records/version.ts';
import { isReplicated } from './replicated.ts';
import {
  absent,
  emptyRange,
  maxAttempts,
  readRecord,
  type Stored,
  scanRecords,
  transact,
  unchanged,
} from './stored.ts';
import { removeUploadsOf, uploadsIn } from './uploads.ts';
import { classesOfBucket } from './used-classes.ts';

export function bucketExists(name: string): CopysetError {
  return new CopysetError('already_exists', `bucket ${name} already exists`);
}

type Adding = CallOptions & {
  /** The call then rejects with `request.too_large` if the site has too many buckets. */
  readonly isLimited?: boolean;
  /** Further parts of the commit. If one of these expectations fails, the call rejects with `conflict`. */
  readonly also?: Pick<Commit, 'expect' | 'put'>;
};

export async function addBucket(kv: Kv, bucket: BucketRecord, { also = {}, ...options }: Adding = {}): Promise<void> {
  const key = bucketKey(bucket.name);
  const exists = () => bucketExists(bucket.name);
  const expect = [absent(key), ...(also.expect ?? [])];
  for (let tries = 0; tries < maxAttempts; tries++) {
    const count = await planNewBucket(kv, bucket.id, options).catch(async (error: unknown) => {
      throw isCopysetError(error, 'request.too_large') && (await kv.get(key, options)) ? exists() : error;
    });
    const put = [{ key, value: bucketCodec.encode(bucket) }, ...count.put, ...(also.put ?? [])];
    const result = await kv.commit({ expect: [...expect, ...count.expect], put }, options);
    if (result.committed) return;
    if (result.failed === 0) throw exists();
    if (result.failed < expect.length)
      throw new CopysetError('conflict', `the sites changed while bucket ${bucket.name} was being created`);
  }
  throw new CopysetError('busy', 'too many buckets are being created at once; try again');
}

/** With `bucketIds`, a bucket that has taken one of those names since then counts as missing. */
export type BucketCall = CallOptions & { readonly bucketIds?: BucketIds | undefined };

export async function findBucket(kv: Kv, name: string, options: BucketCall = {}): Promise<Stored<BucketRecord>> {
  const stored = await readRecord(kv, bucketCodec, bucketKey(name), options);
  const expectedId = options.bucketIds?.get(name);
  if (stored === undefined || (expectedId !== undefined && stored.record.id !== expectedId))
    throw new CopysetError('not_found', `bucket ${name} does not exist`, { details: { what: 'bucket', bucket: name } });
  return stored;
}

/** Reads the bucket again. Throws if it was deleted, even if a new bucket has the same name. */
export async function reloadBucket(
  kv: Kv,
  bucket: Stored<BucketRecord>,
  options: CallOptions,
): Promise<Stored<BucketRecord>> {
  const now = await findBucket(kv, bucket.record.name, options);
  if (now.record.id === bucket.record.id) return now;
  throw new CopysetError('not_found', `bucket ${bucket.record.name} was deleted in the meantime`, {
    details: { what: 'bucket' },
  });
}

/** Replaces the record of the bucket with the result of `change`, and returns the new record. */
export async function changeBucket(
  kv: Kv,
  name: string,
  change: (bucket: BucketRecord) => BucketRecord,
  options: BucketCall = {},
): Promise<BucketRecord> {
  return transact(
    kv,
    async () => {
      const stored = await findBucket(kv, name, options);
      const value = change(stored.record);
      const put = [{ key: stored.key, value: bucketCodec.encode(value) }];
      return { commit: { expect: [unchanged(stored)], put }, value };
    },
    options,
  );
}

export type BucketPlacement = Pick<BucketRecord, 'classId' | 'copies' | 'writeQuorum' | 'hasChosenCopies'>;

const placementFields = ['id', 'classId', 'copies', 'writeQuorum', 'hasChosenCopies'] as const;

type PlacementChange = {
  readonly placement: BucketPlacement | Pick<BucketRecord, 'cold'>;
  /** A new stamp. */
  readonly stamp: number;
  /** The change fails with `conflict` unless the bucket is still placed like this. */
  readonly expected?: BucketRecord;
};

/** Changes the ordinary or the cold placement of a bucket, and records that its objects must be moved. */
export async function placeBucket(
  kv: Kv,
  name: string,
  { placement, stamp, expected }: PlacementChange,
  options: BucketCall = {},
): Promise<BucketRecord> {
  return transact(
    kv,
    async () => {
      const stored = await findBucket(kv, name, options);
      if (expected !== undefined && placementFields.some((field) => stored.record[field] !== expected[field]))
        throw new CopysetError('conflict', `the placement of bucket ${name} was changed in the meantime`);
      const formerClasses = await classesOfBucket(kv, stored.record, options);
      const value = { ...stored.record, ...placement, formerClasses };
      const put = [{ key: stored.key, value: bucketCodec.encode(value) }, movePut(value, stamp)];
      return { commit: { expect: [unchanged(stored)], put }, value };
    },
    options,
  );
}

const maxRemovedUploads = 20;

export type Deleting = {
  readonly id: BucketId;
  readonly atMs: number;
  /** Plans further parts of the commit, again for each attempt. */
  readonly also?: ((bucket: BucketRecord) => Promise<Pick<Commit, 'expect' | 'put'>>) | undefined;
};

/**
 * Removes a bucket that has no objects. As in S3, unfinished uploads do not prevent this; they are aborted. A bucket
 * with a quota stays, because a tenant could otherwise create it again without one. A replicated bucket stays, unless
 * its roles say that it is being deleted. Only features/sites/roles may then remove a copy, so it must
 * name the bucket's id and the time as `deleting`. The site then keeps the bucket's record for an undo.
 */
export async function removeBucket(
  kv: Kv,
  name: string,
  { deleting, ...options }: BucketCall & { readonly deleting?: Deleting } = {},
): Promise<void> {
  const { id } = await transact(
    kv,
    async () => {
      const bucket = await findBucket(kv, name, options);
      const isAgreed = bucket.record.id === deleting?.id && bucket.record.sites?.isDeleting === true;
      if (deleting !== undefined && !isAgreed)
        throw new CopysetError('site.not_home', `The deletion of bucket ${name} was cancelled; try again`);
      if (isReplicated(bucket.record) && !isAgreed) throw stillReplicated(name);
      // The home has checked the quota and the locks before it agreed, and a standby's copies of locks never expire.
      await (isAgreed ? requireEmpty : requireRemovable)(kv, bucket.record, options);
      const locks = isAgreed ? [] : [await requireNoLocks(kv, bucket.record, options)];
      const versions = versionsIn(bucket.record.id);
      const count = await planRemovedBucket(kv, bucket.record.id, options);
      const kept = deleting && (await planKeptBucket(kv, bucket.record, { ...options, atMs: deleting.atMs }));
      const further = [count, kept, await deleting?.also?.(bucket.record)];
      const expect = [unchanged(bucket), emptyRange(versions), ...locks, ...further.flatMap((it) => it?.expect ?? [])];
      const put = further.flatMap((it) => it?.put ?? []);
      // A record that is kept only moves, so a full catalog must not refuse that.
      const commit = { expect, put, delete: [bucket.key, ...count.delete], isEssential: kept !== undefined };
      return { commit, value: bucket.record };
    },
    options,
  );
  // The bucket is already gone. Garbage collection removes the uploads that this cleanup leaves.
  await removeUploadsOf(kv, id, { ...options, limit: maxRemovedUploads }).catch(throwIfBug);
}

export function stillReplicated(name: string): CopysetError {
  return new CopysetError(
    'not_empty',
    `bucket ${name} is replicated; run ${cmd`copyset bucket replicate ${name} --stop`} before you delete it. ` +
      'If its objects were deleted by mistake, `copyset undo` in a replica brings them back',
    { details: { what: 'replicated' } },
  );
}

/** Rejects if the bucket has a quota or any version. */
export async function requireRemovable(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<void> {
  const { name } = bucket;
  if (!isPartialFork(bucket)) refuseFrozenFork(bucket);
  if (tracksUsage(bucket))
    throw new CopysetError(
      'request.invalid',
      `bucket ${name} has a quota; an operator must run ${cmd`copyset bucket quota ${name} none`} before it is deleted`,
      { details: { what: 'bucket_state' } },
    );
  await requireEmpty(kv, bucket, options);
}

async function requireEmpty(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<void> {
  const { name } = bucket;
  if (!(await isEmpty(kv, bucket, options)))
    throw new CopysetError(
      'not_empty',
      `bucket ${name} has objects or old versions; ${cmd`copyset rm -r --versions s3://${name}`} deletes them`,
    );
}

/**
 * Rejects with `request.invalid` until all locks of applications have ended, because a new bucket of this name would
 * grant them again while their holders still work. Returns what the deletion must expect.
 */
export async function requireNoLocks(kv: Kv, { id, name }: BucketRecord, options: CallOptions): Promise<Expectation> {
  const locks = appLocksIn(id, '');
  if ((await kv.range({ ...locks, limit: 1 }, options)).entries.length === 0) return emptyRange(locks);
  throw new CopysetError(
    'request.invalid',
    `an application holds a lock in bucket ${name}; stop it, and try again when the lock's TTL has passed`,
    { details: { what: 'bucket_state' } },
  );
}

export async function isEmpty(kv: Kv, { id }: BucketRecord, options: CallOptions = {}): Promise<boolean> {
  return (await kv.range({ ...versionsIn(id), limit: 1 }, options)).entries.length === 0;
}

/** Scans the catalog. Requests and periodic jobs use the `BucketView` instead. */
export function listBuckets(kv: Kv, options: CallOptions = {}): Promise<BucketRecord[]> {
  return Array.fromAsync(scanBuckets(kv, options));
}

/** A record with a thousand rules takes as long to decode as a whole page of ordinary ones. */
const largeRecordBytes = 4096;

async function* scanBuckets(kv: Kv, options: CallOptions) {
  // Simulations have no such records, so they never depend on the real clock.
  const steps = new Steps(systemClock);
  for await (const { value, record } of scanRecords(kv, bucketCodec, bucketRange, options)) {
    yield record;
    if (value.byteLength > largeRecordBytes && steps.isPauseDue()) await steps.pause(options);
  }
}

/** The first `limit` buckets whose names have the prefix and follow `after`. The limit may be infinite. */
export type BucketPage = {
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
  readonly hidesRootOnly: boolean;
};

export const allBuckets: BucketPage = { prefix: '', after: '', limit: Number.POSITIVE_INFINITY, hidesRootOnly: false };

/** The records lack their rules, documents and tags. */
export async function* scanBucketPage(kv: Kv, page = allBuckets, options: CallOptions = {}) {
  const { prefix, after, limit, hidesRootOnly } = page;
  const from = after < prefix ? bucketKey(prefix) : successor(bucketKey(after));
  let count = 0;
  const range = { ...bucketRange, from, pageSize: limit };
  for await (const { record } of scanRecords(kv, listedBucketDecoder, range, options)) {
    if (!record.name.startsWith(prefix)) break;
    if (hidesRootOnly && record.isRootOnly === true) continue;
    yield record;
    if (++count === limit) break;
  }
}

/**
 * A bucket that the option `buckets` has created is a *placeholder* while it is empty. A new store has such buckets
 * before an operator can restore it or join it to a group, so a placeholder gives way to a restored or replicated
 * bucket of its name. Replication, locks of applications, quotas and open uploads all mean that somebody relies on this
 * very bucket.
 */
export async function isPlaceholder(kv: Kv, bucket: BucketRecord, options: CallOptions): Promise<boolean> {
  const { isFromOption, sites, lockTerm, quotaBytes, pendingQuotaBytes } = bucket;
  if (isFromOption !== true || (sites ?? lockTerm ?? quotaBytes ?? pendingQuotaBytes) !== undefined) return false;
  const uploads = await kv.range({ ...uploadsIn(bucket.id), limit: 1 }, options);
  return uploads.entries.length === 0 && (await isEmpty(kv, bucket, options));
}

export async function withoutPlaceholders(kv: Kv, buckets: readonly BucketRecord[], options: CallOptions) {
  const others: BucketRecord[] = [];
  for (const bucket of buckets) if (!(await isPlaceholder(kv, bucket, options))) others.push(bucket);
  return others;
}

/** Returns the bucket of this name if it is a placeholder. */
export async function findPlaceholder(kv: Kv, name: string, options: CallOptions): Promise<BucketRecord | undefined> {
  const bucket = (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
  return bucket !== undefined && (await isPlaceholder(kv, bucket, options)) ? bucket : undefined;
}

/** Rejects with `not_empty` if a client has written to the bucket meanwhile. */
export function removePlaceholder(kv: Kv, { name, id }: BucketRecord, { signal }: CallOptions): Promise<void> {
  return removeBucket(kv, name, { signal, bucketIds: new Map([[name, id]]) });
}

/** The limit of buckets in a site, which is the default limit of an account in S3. */
export const maxBuckets = 10_000;

/**
 * The commits that create and delete buckets also count them. Each changes one of these counters, so that concurrent
 * commits rarely conflict. A client's bucket goes only into a counter that has less than its share of the limit, so
 * clients on different nodes cannot exceed the limit together.
 */
export const counterCount = 16;

type CountUpdate = Required<Pick<Commit, 'expect' | 'put' | 'delete'>>;
type Counter = { readonly key: Uint8Array; readonly value: Uint8Array | undefined; readonly buckets: number };

/** Only with `isLimited` is the bucket ever refused. Replicas, rejoins and restores must not depend on clients. */
export async function planNewBucket(
  kv: Kv,
  id: BucketId,
  { isLimited = false, ...options }: CallOptions & { readonly isLimited?: boolean },
): Promise<CountUpdate> {
  const counters = await readCounters(kv, options);
  if (isLimited && counters.reduce((sum, { buckets }) => sum + buckets, 0) >= maxBuckets)
    throw new CopysetError(
      'request.too_large',
      `The site has reached its limit of ${maxBuckets} buckets; delete one, or use prefixes in an existing bucket`,
      { details: { reason: 'buckets' } },
    );
  const notFull = counters.filter(({ buckets }) => buckets < maxBuckets / counterCount);
  return planChange(notFull.length > 0 ? notFull : counters, id, 1);
}

export async function planRemovedBucket(kv: Kv, id: BucketId, options: CallOptions): Promise<CountUpdate> {
  const used = (await readCounters(kv, options)).filter(({ buckets }) => buckets > 0);
  return used.length > 0 ? planChange(used, id, -1) : { expect: [], put: [], delete: [] };
}

async function readCounters(kv: Kv, options: CallOptions): Promise<Counter[]> {
  const { entries } = await kv.range({ ...allBucketCounts, limit: counterCount }, options);
  return Array.from({ length: counterCount }, (_, at) => {
    const key = bucketCountKey(at);
    const value = entries.find((entry) => equalBytes(entry.key, key))?.value;
    return { key, value, buckets: value === undefined ? 0 : bucketCountCodec.decode(value).buckets };
  });
}

/** The id of the bucket is random, so it chooses the counter. */
function planChange(counters: readonly Counter[], id: BucketId, change: 1 | -1): CountUpdate {
  const { key, value, buckets } = present(counters[Number.parseInt(id.slice(-4), 16) % counters.length], 'a counter');
  return {
    expect: [value === undefined ? absent(key) : { kind: 'value', key, value }],
    put: buckets + change > 0 ? [{ key, value: bucketCountCodec.encode({ buckets: buckets + change }) }] : [],
    delete: buckets + change > 0 ? [] : [key],
  };
}
