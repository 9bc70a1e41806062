/**
 * Sets and enforces the quotas of buckets, which limit the bytes of all versions and of unfinished uploads; charges.ts
 * says how much each counts. The data of versions with the same content id counts once (shared-content.ts).
 *
 * The free space of a quota is divided among several counters, called shares (records/quota-share.ts). Every commit
 * that changes the usage also updates the shares that it uses, on the condition that they have not changed since they
 * were read. No race can therefore exceed the quota. quota-pages.ts chooses the shares.
 *
 * The usage of buckets without a quota is not tracked. So a first quota is *pending* until quota-count.ts has counted
 * the versions. While the shares are written, the bucket refuses writes with `busy`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, maxNodeSkewMs } from '../../base/clock.ts';
import { becauseOf } from '../../base/error-subcodes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Commit, Expectation, Kv, Put } from '../kv/kv.ts';
import { changeBucket, findBucket } from './buckets.ts';
import { counted } from './charges.ts';
import { objectsIn, planNote, QuotaCount, removeNotes } from './quota-count.ts';
import {
  addPages,
  chooseShares,
  excessBytesOf,
  findShares,
  freeBytesOf,
  mergePages,
  readAllShares,
  type Shares,
  sharePut,
  wantedPages,
} from './quota-pages.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import { quotaCountKey } from './records/quota-count.ts';
import { type QuotaShare, quotaShareCount, quotaShareKeys } from './records/quota-share.ts';
import type { VersionRecord } from './records/version.ts';
import { requireHome } from './replicated.ts';
import { planCharge, removeContentCounts } from './shared-content.ts';
import type { Stamps } from './stamps.ts';
import { type Stored, scanRecords, transact, unchanged } from './stored.ts';
import { chargeWithParts, uploadCodec, uploadsIn } from './uploads.ts';

export type Usage = { readonly bytes: number; readonly objects: number };

type QuotaUpdate = {
  readonly expect: readonly Expectation[];
  readonly put: readonly Put[];
  readonly delete: readonly Uint8Array[];
};
const noUpdate: QuotaUpdate = { expect: [], put: [], delete: [] };

type UsageChange = {
  readonly added?: readonly VersionRecord[];
  readonly removed?: readonly VersionRecord[];
  /** The change is counted, but never refused. */
  readonly mayExceed?: boolean;
  /** The change in what unfinished uploads and their parts count. It is negative if they are removed. */
  readonly uploadBytes?: number;
  /**
   * They choose shares that other writers are unlikely to use. Without them, the change begins with the first share.
   */
  readonly stamps?: Stamps;
};

/** Returns the operations that update the quota for this change. Throws if the quota would be exceeded. */
export async function planUsage(
  kv: Kv,
  bucket: BucketRecord,
  { added = [], removed = [], uploadBytes = 0, stamps, mayExceed = false }: UsageChange,
  options: CallOptions = {},
): Promise<QuotaUpdate> {
  if (bucket.pendingQuotaBytes !== undefined && added.length + removed.length > 0)
    return planNote(kv, bucket, { added, removed, stamps }, options);
  if (bucket.quotaBytes === undefined) return noUpdate;
  const versions = { added: added.map(counted), removed: removed.map(counted) };
  const { bytes, ...counts } = await planCharge(kv, bucket.id, versions, options);
  const change = { bytes: bytes + uploadBytes, objects: objectsIn(added) - objectsIn(removed) };
  if (change.bytes === 0 && change.objects === 0) return counts;
  const refuseIfFull = (all: Shares) => {
    if (!mayExceed && change.bytes > unusedBytesOf(all)) throw quotaExceeded(bucket);
  };
  const shares = await chooseShares(kv, { bucket: bucket.id, bytes: change.bytes, stamps }, refuseIfFull, options);
  // The quota was removed after the bucket was read. A commit that expects the old record of the bucket will fail.
  if (shares.length === 0) return noUpdate;
  const first = (stamps?.nextIndex(quotaShareCount) ?? 0) % shares.length;
  const records = shares.map(({ record }) => record);
  const changed = applyChange(records, change, first) ?? (mayExceed ? exceed(records, change) : undefined);
  if (changed === undefined) throw new CopysetError('bug', 'the chosen shares of a quota lack the needed space');
  const stored = [...changed].map(([at, record]) => ({ before: shares[at] as Stored<QuotaShare>, record }));
  return {
    expect: [...stored.map(({ before }) => unchanged(before)), ...counts.expect],
    put: [...stored.map(({ before, record }) => sharePut(before, record)), ...counts.put],
    delete: counts.delete,
  };
}

function unusedBytesOf(all: Shares): number {
  return Math.max(0, freeBytesOf(all) - excessBytesOf(all));
}

/** Applies a change that does not fit into the quota: it takes all free space, and the rest is recorded as excess. */
function exceed(shares: readonly QuotaShare[], { bytes, objects }: Usage): ReadonlyMap<number, QuotaShare> {
  const freeBytes = shares.reduce((sum, share) => sum + share.freeBytes, 0);
  const changed = new Map(applyChange(shares, { bytes: freeBytes, objects }, 0));
  const first = changed.get(0) ?? (shares[0] as QuotaShare);
  return changed.set(0, { ...first, excessBytes: (first.excessBytes ?? 0) + bytes - freeBytes });
}

/**
 * Applies a change of usage to the shares, starting with the share at index `first`. Returns the changed shares by
 * index, or undefined if there is not enough free space.
 */
function applyChange(
  shares: readonly QuotaShare[],
  { bytes, objects }: Usage,
  first: number,
): ReadonlyMap<number, QuotaShare> | undefined {
  const order = shares.map((_, at) => (first + at) % shares.length);
  const excessBytes = shares[0]?.excessBytes ?? 0;
  const main = excessBytes > 0 ? 0 : (order.find((at) => (shares[at] as QuotaShare).freeBytes >= bytes) ?? first);
  const { added, removed, ...share } = shares[main] as QuotaShare;
  const counted = {
    ...share,
    added: added + Math.max(0, objects),
    removed: removed + Math.max(0, -objects),
  };
  if (bytes <= 0) {
    const repaid = Math.min(excessBytes, -bytes);
    const freeBytes = share.freeBytes - bytes - repaid;
    return new Map([[main, { ...counted, freeBytes, excessBytes: excessBytes - repaid }]]);
  }
  const changed = new Map<number, QuotaShare>([[main, counted]]);
  let left = bytes;
  for (const at of new Set([main, ...order])) {
    const each = changed.get(at) ?? (shares[at] as QuotaShare);
    const taken = Math.min(left, each.freeBytes);
    if (taken > 0) changed.set(at, { ...each, freeBytes: each.freeBytes - taken });
    left -= taken;
    if (left === 0) return changed;
  }
  return undefined;
}

/** Returns the usage that counts against the quota, or undefined if the bucket has no quota. */
export async function quotaUsage(kv: Kv, bucket: BucketRecord, options: CallOptions = {}): Promise<Usage | undefined> {
  if (bucket.quotaBytes === undefined) return undefined;
  return usageIn(await readAllShares(kv, bucket.id, options), bucket);
}

function usageIn(all: Shares, { quotaBytes }: BucketRecord): Usage | undefined {
  if (quotaBytes === undefined || all.length === 0) return undefined;
  return {
    bytes: quotaBytes + excessBytesOf(all) - freeBytesOf(all),
    objects: all.reduce((sum, { record }) => sum + record.added - record.removed, 0),
  };
}

/** Returns the bytes that the quota has left, or undefined if the bucket has no quota. */
export async function freeQuota(kv: Kv, bucket: BucketRecord, options: CallOptions = {}): Promise<number | undefined> {
  const usage = await quotaUsage(kv, bucket, options);
  return usage && Math.max(0, (bucket.quotaBytes ?? 0) - usage.bytes);
}

/** `bytes` is the size of the body, if it is known. The body replaces `replacedBytes`. */
type PlannedBody = { readonly bytes: number | undefined; readonly replacedBytes: number; readonly stamps: Stamps };

/**
 * Throws if the body cannot fit into the quota. Otherwise it may return the limit that applies to the bytes
 * that have arrived. This rejects oversized writes before they fill the disks; only the commit enforces the quota
 * exactly.
 */
export async function quotaCheck(
  kv: Kv,
  bucket: BucketRecord,
  { bytes, replacedBytes, stamps }: PlannedBody,
  options: CallOptions,
): Promise<SizeLimit | undefined> {
  if (bucket.quotaBytes === undefined) return undefined;
  const { shares, isAll } =
    bytes === undefined
      ? { shares: await readAllShares(kv, bucket.id, options), isAll: true }
      : await findShares(kv, { bucket: bucket.id, bytes: bytes - replacedBytes, stamps }, options);
  if (!isAll || shares.length === 0) return undefined;
  const maxBytes = replacedBytes + unusedBytesOf(shares);
  const check = (size: number) => {
    if (size > maxBytes) throw quotaExceeded(bucket);
  };
  check(bytes ?? 0);
  return { maxBytes, check };
}

/** `check` throws for more than `maxBytes`. */
export type SizeLimit = { readonly maxBytes: number; check(bytes: number): void };

function quotaExceeded({ name, quotaBytes }: BucketRecord): CopysetError {
  return new CopysetError(
    'request.too_large',
    `The quota of bucket ${name} is ${quotaBytes} bytes, and each object counts at least 1 KiB; ` +
      'delete objects or abort unfinished uploads',
    {
      details: { reason: 'quota' },
    },
  );
}

export function isQuotaError(error: unknown): boolean {
  return isCopysetError(error, 'request.too_large') && error.details.reason === 'quota';
}

/**
 * If counting makes no progress for this long, it is considered interrupted, and writes resume without the new quota.
 */
const pauseMs = 10_000;

export function refuseIfPaused({ name, pausedUntilMs }: BucketRecord, nowMs: number): void {
  const leftMs = (pausedUntilMs ?? nowMs) - nowMs;
  // A longer pause was begun by a clock that was ahead.
  if (leftMs > 0 && leftMs <= pauseMs + maxNodeSkewMs)
    throw new CopysetError('busy', `The objects of bucket ${name} are being counted for its new quota`, {
      details: becauseOf('bucket.counting'),
    });
}

export async function endPause(kv: Kv, bucket: BucketRecord, nowMs: number, options: CallOptions): Promise<void> {
  refuseIfPaused(bucket, nowMs);
  const { name, pausedUntilMs } = bucket;
  const change = (now: BucketRecord) => (now.pausedUntilMs === pausedUntilMs ? resumed(now) : now);
  await changeBucket(kv, name, change, options);
}

function resumed(bucket: BucketRecord): BucketRecord {
  return { ...bucket, pausedUntilMs: undefined };
}

/** `clock` must have the date that writes pass to `endPause`. */
type QuotaOptions = CallOptions & { readonly clock: Pick<Clock, 'wallMs'> };

/** Sets or removes the quota. The new quota may be lower than the current usage. */
export async function setQuota(
  kv: Kv,
  name: string,
  quotaBytes: number | undefined,
  options: QuotaOptions,
): Promise<void> {
  if ((await requestQuota(kv, name, quotaBytes, options)) === 'pending') await finishPendingQuota(kv, name, options);
}

/** Whether this site is the home or the standby of a bucket with automatic failover. Those two have one quota. */
export function sharesQuota({ sites }: BucketRecord): boolean {
  return sites?.failsOverAutomatically === true && [sites.home, sites.standby?.site].includes(sites.self);
}

/** Works like `setQuota`, but leaves a first quota pending. Only the home may change a quota that sites share. */
export async function requestQuota(
  kv: Kv,
  name: string,
  quotaBytes: number | undefined,
  options: QuotaOptions,
): Promise<'set' | 'pending'> {
  const { signal } = options;
  const attempt = async () => {
    const stored = await findBucket(kv, name, { signal });
    const isShared = sharesQuota(stored.record);
    if (isShared) requireHome(stored.record);
    const before = isShared ? { ...stored.record, isQuotaShared: true } : stored.record;
    const { bucket, ...plan } = await planQuotaRequest(kv, before, quotaBytes, options);
    const put = [{ key: stored.key, value: bucketCodec.encode(bucket) }];
    return { commit: { ...plan, expect: [unchanged(stored)], put }, value: bucket };
  };
  return await completeQuotaRequest(kv, await transact(kv, attempt, { signal }), quotaBytes, options);
}

/** Plans the first commit of a request, which must expect the record `before` and replace it with `bucket`. */
export async function planQuotaRequest(
  kv: Kv,
  before: BucketRecord,
  quotaBytes: number | undefined,
  { clock, signal }: QuotaOptions,
): Promise<{ readonly bucket: BucketRecord; readonly delete: readonly Uint8Array[] }> {
  const isPending = quotaBytes !== undefined && (await quotaUsage(kv, before, { signal })) === undefined;
  const bucket = isPending
    ? { ...before, quotaBytes: undefined, pendingQuotaBytes: quotaBytes }
    : paused({ ...before, pendingQuotaBytes: undefined }, clock);
  // A subtotal is valid only if the writers have left notes ever since.
  return { bucket, delete: isPending && before.pendingQuotaBytes !== undefined ? [] : [quotaCountKey(bucket.id)] };
}

/** Does the rest of a request, after its first commit has stored `record`. */
export async function completeQuotaRequest(
  kv: Kv,
  record: BucketRecord,
  quotaBytes: number | undefined,
  options: QuotaOptions,
): Promise<'set' | 'pending'> {
  if (record.pendingQuotaBytes !== undefined) return 'pending';
  await writeShares(kv, asStored(record), { quotaBytes }, options);
  return 'set';
}

function asStored(record: BucketRecord): Stored<BucketRecord> {
  return { key: bucketKey(record.name), value: bucketCodec.encode(record), record };
}

/** Counts the bucket and puts its pending quota into force, if it has one. It continues an interrupted count. */
export async function finishPendingQuota(
  kv: Kv,
  name: string,
  { clock, signal, onProgress }: QuotaOptions & { readonly onProgress?: (versions: number) => void },
): Promise<void> {
  const count = await QuotaCount.takeOver(kv, name, { signal });
  if (count === undefined) return;
  await count.scan(onProgress);
  // This leaves only a moment of the log to be read during the pause.
  await count.catchUp();
  const pause = (now: BucketRecord) => {
    if (now.pendingQuotaBytes === undefined) throw changedDuringCount(name);
    return paused(now, clock);
  };
  const record = await changeBucket(kv, name, pause, { signal });
  await writeShares(kv, asStored(record), { quotaBytes: record.pendingQuotaBytes, count }, { clock, signal });
}

function paused(bucket: BucketRecord, clock: QuotaOptions['clock']): BucketRecord {
  return { ...bucket, pausedUntilMs: Math.floor(clock.wallMs()) + pauseMs };
}

/** Ends the pause of the bucket's writes when all pages are written. */
async function writeShares(
  kv: Kv,
  pausedBucket: Stored<BucketRecord>,
  { quotaBytes, count }: { readonly quotaBytes: number | undefined; readonly count?: QuotaCount },
  { clock, signal }: QuotaOptions,
): Promise<void> {
  let bucket = pausedBucket;
  const { id, name } = bucket.record;
  const onPage = async () => {
    if ((bucket.record.pausedUntilMs ?? 0) - clock.wallMs() > pauseMs / 2) return;
    bucket = await replaceBucket(kv, bucket, { record: paused(bucket.record, clock) }, { signal });
  };
  const commit = async (change: Commit) => {
    await onPage();
    if (!(await commitWhileUnchanged(kv, bucket, change, { signal }))) throw changedDuringCount(name);
    return true;
  };
  const before = bucket.record.quotaBytes === undefined ? [] : await mergePages(kv, id, { commit, signal });
  let usage = usageIn(before, bucket.record);
  if (count !== undefined) {
    usage = await count.catchUp();
    usage = { ...usage, bytes: usage.bytes + (await countUploads(kv, bucket.record, onPage, { signal })) };
  }
  const keys = quotaShareKeys(id);
  const shares = quotaBytes === undefined || usage === undefined ? [] : divide(quotaBytes, usage);
  const put = shares.map((share, at) => sharePut({ key: keys[at] as Uint8Array }, share));
  const pages = quotaBytes === undefined ? 1 : await wantedPages(kv, { signal });
  const record = {
    ...(pages === 1 ? resumed(bucket.record) : bucket.record),
    quotaBytes,
    pendingQuotaBytes: undefined,
  };
  const expect = count === undefined ? before.map(unchanged) : [count.expectation];
  const replacement = { record, expect, put, delete: [...keys.slice(shares.length), quotaCountKey(id)] };
  bucket = await replaceBucket(kv, bucket, replacement, { signal });
  if (pages > 1) {
    await addPages(kv, id, pages, { commit, signal });
    await replaceBucket(kv, bucket, { record: resumed(bucket.record) }, { signal });
  }
  if (before.length === 0) await removeNotes(kv, record, { signal });
  // Counts that stay are not used, and the next quota removes them.
  if (quotaBytes === undefined)
    await removeContentCounts(kv, id, (change) => commitWhileUnchanged(kv, bucket, change, { signal }), { signal });
}

async function commitWhileUnchanged(kv: Kv, bucket: Stored<BucketRecord>, change: Commit, options: CallOptions) {
  return (await kv.commit({ ...change, expect: [unchanged(bucket), ...(change.expect ?? [])] }, options)).committed;
}

async function countUploads(
  kv: Kv,
  { id }: BucketRecord,
  onPage: () => Promise<void>,
  options: CallOptions,
): Promise<number> {
  let bytes = 0;
  for await (const { record } of scanRecords(kv, uploadCodec, uploadsIn(id), options)) {
    bytes += await chargeWithParts(kv, record, options);
    await onPage();
  }
  return bytes;
}

type BucketCommit = Commit & { readonly record: BucketRecord };

/**
 * Replaces the record of the bucket. Fails if the record has changed, because writes may then have resumed during the
 * count.
 */
async function replaceBucket(
  kv: Kv,
  { key, value }: Stored<BucketRecord>,
  { record, put = [], ...commit }: BucketCommit,
  options: CallOptions,
): Promise<Stored<BucketRecord>> {
  const changed = { key, value: bucketCodec.encode(record) };
  const expect = [{ kind: 'value', key, value } as const, ...(commit.expect ?? [])];
  const { committed } = await kv.commit({ ...commit, expect, put: [changed, ...put] }, options);
  if (committed) return { ...changed, record };
  throw changedDuringCount(record.name);
}

function changedDuringCount(name: string): CopysetError {
  return new CopysetError('conflict', `Bucket ${name} was changed while its objects were counted; try again`);
}

function divide(quotaBytes: number, { bytes, objects }: Usage): QuotaShare[] {
  const free = Math.max(0, quotaBytes - bytes);
  return Array.from({ length: quotaShareCount }, (_, at) => ({
    freeBytes: Math.floor(free / quotaShareCount) + (at < free % quotaShareCount ? 1 : 0),
    ...(at === 0 && bytes > quotaBytes ? { excessBytes: bytes - quotaBytes } : {}),
    added: at === 0 ? objects : 0,
    removed: 0,
  }));
}
