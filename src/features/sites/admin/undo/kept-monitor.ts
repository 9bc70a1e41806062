/** Gives up kept versions and deleted buckets when their time is over, and reports mass deletions. */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { equalBytes } from '../../../../base/bytes.ts';
import { dayMs } from '../../../../base/units.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import { findBucket, listBuckets } from '../../../../store/catalog/buckets.ts';
import {
  allTallies,
  isOfDeletedBucket,
  keptBucketKey,
  keptIn,
  recordBytesOf,
  type Tally,
  tallyCodec,
  tallyKey,
} from '../../../../store/catalog/kept.ts';
import { type BucketRecord, isPartialFork } from '../../../../store/catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../../../store/catalog/records/version.ts';
import { readLink } from '../../../../store/catalog/replicated.ts';
import {
  absenceCheck,
  collectRecords,
  emptyRange,
  maxAttempts,
  readRecord,
  type Stored,
  scanRecords,
  unchanged,
} from '../../../../store/catalog/stored.ts';
import type { Commit } from '../../../../store/kv/kv.ts';
import { withRetriedReads } from '../../../../store/kv/retried-reads.ts';
import { tooManyConflicts } from '../../link/link-run.ts';
import { largestBeyond } from '../../protocol/core/largest.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { notableLoss, recentLosses } from '../../protocol/losses.ts';

const deletesPerCommit = 64;
/**
 * Finding the expired versions reads all kept versions, so it waits until one is overdue by this part of the window.
 */
const overdueRatio = 1 / 24;
/** A count of a bucket's objects is trusted for this long. */
const countLastsMs = 10 * 60_000;

const keptDecoder = versionCodec.only('bytes', 'removedAtMs');
const visibleDecoder = versionCodec.only('key', 'isDeleteMarker');

export class KeptVersionsMonitor {
  readonly #deps: SiteDependencies;
  /** For each bucket that was counted recently, the number of lost objects below which no new count is needed. */
  readonly #harmless = new Map<BucketId, { readonly objects: number; readonly untilMs: number }>();

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
  }

  /** Resolves with false if no bucket has kept versions or losses. */
  async round(options: CallOptions): Promise<boolean> {
    const { kv, clock, stamps } = this.#deps.context;
    for (const [id, { untilMs }] of this.#harmless) if (untilMs < clock.monotonicMs()) this.#harmless.delete(id);
    const tallies = await collectRecords(kv, tallyCodec, allTallies, options);
    if (tallies.length === 0) return false;
    // The buckets are read after the tallies, so a missing bucket was deleted.
    const buckets = await this.#deps.context.buckets.byId(options);
    const sizes = tallies.map((tally) => [tally, tally.recordBytes] as const);
    const tooLarge = largestBeyond(sizes, this.#deps.limits.maxLogBytes);
    const isDeleted = absenceCheck(kv, () => listBuckets(kv, options), options);
    const surplus = this.#surplusBuckets(tallies);
    for (const tally of tallies) {
      const bucket = buckets.get(tally.bucketId);
      if (tally.deleted !== undefined) {
        const isOver = tally.deleted.atMs + this.#deps.limits.undoWindowMs <= stamps.passedMs();
        // A home that was restored from an old copy can offer the deleted bucket again.
        if (isOver || surplus.has(tally) || bucket !== undefined)
          await giveUpBucket(this.#deps, tally.bucketId, options);
        else await this.#expire(tally, { isOrphan: false, isTooLarge: tooLarge.includes(tally) }, options);
        continue;
      }
      if (bucket === undefined && !(await isDeleted(tally.bucketId))) continue;
      // The bucket may have been deleted after its tally was read, and is then kept.
      if (bucket === undefined && (await kv.get(keptBucketKey(tally.bucketId), options)) !== undefined) continue;
      const blockedAtMs = bucket && (await this.#noteFirstCopy(tally, bucket, options));
      await this.#expire(
        { ...tally, blockedAtMs },
        { isOrphan: bucket === undefined, isTooLarge: tooLarge.includes(tally) },
        options,
      );
      if (bucket !== undefined) await this.#judge(tally, bucket, options);
      if (tally.oldestMs === undefined) await this.#dropIfUnused(tally.bucketId, bucket === undefined, options);
    }
    return true;
  }

  /** The smallest deleted buckets go first, so that a flood of temporary ones cannot push out a valuable one. */
  #surplusBuckets(tallies: readonly Tally[]): ReadonlySet<Tally> {
    const deleted = tallies.filter(isOfDeletedBucket);
    deleted.sort((a, b) => b.bytes - a.bytes || b.versions - a.versions || b.deleted.atMs - a.deleted.atMs);
    return new Set(deleted.slice(this.#deps.limits.maxBuckets));
  }

  /** An undo waits for the end of a first copy. Resolves with the last time at which such a copy was running. */
  async #noteFirstCopy({ blockedAtMs = 0 }: Tally, { id, sites }: BucketRecord, options: CallOptions) {
    const { context, limits } = this.#deps;
    const nowMs = context.stamps.nowMs();
    const isRecent = nowMs - blockedAtMs < limits.undoWindowMs * overdueRatio;
    if (sites?.isIncomplete !== true || limits.undoWindowMs === 0 || isRecent) return blockedAtMs;
    if ((await readLink(context.kv, id, sites.home, options))?.scan?.isFirst !== true) return blockedAtMs;
    await changeTally(this.#deps, id, { update: (tally) => ({ ...tally, blockedAtMs: nowMs }) }, options);
    return nowMs;
  }

  /** A bucket that keeps too much gives up at most a quarter in each round, from the older half of its time. */
  async #expire(
    { bucketId, oldestMs, recordBytes, blockedAtMs = 0 }: Tally,
    { isOrphan, isTooLarge }: { readonly isOrphan: boolean; readonly isTooLarge: boolean },
    options: CallOptions,
  ): Promise<void> {
    if (oldestMs === undefined) return;
    const { context, limits, wallMs, isSpaceNeeded, log } = this.#deps;
    const nowMs = Math.floor(wallMs());
    const expiredMs = context.stamps.passedMs() - limits.undoWindowMs;
    const needsSpace = isSpaceNeeded();
    const isOverdue = Math.max(oldestMs, blockedAtMs) <= expiredMs - limits.undoWindowMs * overdueRatio;
    const isDue = isOrphan || needsSpace || isOverdue;
    if (!isDue && !isTooLarge) return;
    const selection = isDue
      ? { upToMs: isOrphan || needsSpace ? Number.POSITIVE_INFINITY : expiredMs }
      : { upToMs: (oldestMs + context.stamps.nowMs()) / 2, maxRecordBytes: recordBytes / 4 };
    const { versions, bytes, oldestLeftMs } = await giveUp(this.#deps, { bucketId, ...selection }, options);
    const isEarly = (needsSpace || !isDue) && versions > 0;
    if (isEarly) log.warn('Deleted versions were given up early, because space is needed.', { versions, bytes });
    const { entries } = await context.kv.range({ ...keptIn(bucketId), limit: 1 }, options);
    const update = (tally: Tally) => ({
      ...tally,
      oldestMs: Math.min(context.stamps.nowMs(), oldestLeftMs),
      ...(isEarly && { givenUpAtMs: nowMs }),
    });
    await changeTally(this.#deps, bucketId, { update }, options);
    // A version that a rejoin brought back can be kept twice, so the sums are corrected when nothing is left.
    const reset = (tally: Tally) => ({ ...tally, versions: 0, bytes: 0, recordBytes: 0, oldestMs: undefined });
    if (entries.length === 0)
      await changeTally(this.#deps, bucketId, { update: reset, expect: [emptyRange(keptIn(bucketId))] }, options);
  }

  async #judge(tally: Tally, bucket: BucketRecord, options: CallOptions): Promise<void> {
    // The operator has confirmed the removal of this fork, and no undo works until it has ended.
    if (isPartialFork(bucket)) return;
    const { id, name } = bucket;
    const { limits, wallMs, log, context } = this.#deps;
    const nowMs = Math.floor(wallMs());
    const ratio = limits.massDeletePercent / 100;
    const lost = ratio === 0 ? 0 : (notableLoss(tally, nowMs)?.objects ?? 0);
    if (tally.alarm !== undefined) {
      const { atMs, objectsBefore } = tally.alarm;
      const isOld = context.stamps.passedMs() > atMs + Math.max(dayMs, limits.undoWindowMs);
      const isOver = isOld || lost === 0 || lost < ratio * objectsBefore;
      if (isOver) await changeTally(this.#deps, id, { update: (now) => ({ ...now, alarm: undefined }) }, options);
      return;
    }
    if (lost === 0 || lost < (this.#harmless.get(id)?.objects ?? 0)) return;
    // Counting twice as far as needed keeps a long series of deletes from causing many counts.
    const objectsBefore = lost + (await countObjects(this.#deps, { id, limit: (2 * lost) / ratio }, options));
    if (lost < ratio * objectsBefore) {
      this.#harmless.set(id, { objects: ratio * objectsBefore, untilMs: context.clock.monotonicMs() + countLastsMs });
      return;
    }
    const update = (now: Tally) => ({
      ...now,
      losses: recentLosses(now, nowMs),
      alarm: { atMs: context.stamps.nowMs(), objectsBefore },
    });
    await changeTally(this.#deps, id, { update }, options);
    log.warn('A large part of a bucket was deleted. `copyset status` says how to undo that.', { bucket: name });
  }

  async #dropIfUnused(id: BucketId, isOrphan: boolean, options: CallOptions): Promise<void> {
    const { context, limits, wallMs } = this.#deps;
    const stored = await readRecord(context.kv, tallyCodec, tallyKey(id), options);
    if (stored === undefined || stored.record.oldestMs !== undefined || stored.record.deleted !== undefined) return;
    const { givenUpAtMs = 0, alarm } = stored.record;
    const hasNews = recentLosses(stored.record, wallMs()).length > 0 || wallMs() < givenUpAtMs + limits.undoWindowMs;
    if (isOrphan || (!hasNews && alarm === undefined))
      await context.kv.commit({ expect: [unchanged(stored)], delete: [stored.key] }, options);
  }
}

async function countObjects(
  deps: SiteDependencies,
  { id, limit }: { id: BucketId; limit: number },
  options: CallOptions,
) {
  const kv = withRetriedReads(deps.context.kv, deps.context.clock);
  let count = 0;
  let lastKey = '';
  for await (const { record } of scanRecords(kv, visibleDecoder, versionsIn(id), options)) {
    if (record.key !== lastKey && !record.isDeleteMarker && ++count >= limit) break;
    lastKey = record.key;
  }
  return count;
}

type Selection = {
  readonly bucketId: BucketId;
  readonly prefix?: string;
  /** Only the versions that were removed up to this time are given up. */
  readonly upToMs: number;
  /** No further version is given up once this much space in the catalog has been freed. */
  readonly maxRecordBytes?: number;
  readonly dryRun?: boolean | undefined;
};

/** Deletes kept versions. Garbage collection then deletes their blocks. */
export async function giveUp(deps: SiteDependencies, selection: Selection, options: CallOptions) {
  const { bucketId, prefix, upToMs, dryRun, maxRecordBytes = Number.POSITIVE_INFINITY } = selection;
  const kv = withRetriedReads(deps.context.kv, deps.context.clock);
  let freedBytes = 0;
  const result = { versions: 0, bytes: 0, oldestLeftMs: Number.POSITIVE_INFINITY };
  const due: Stored<{ readonly bytes: number }>[] = [];
  const flush = async () => {
    const batch = due.splice(0);
    const bytes = batch.reduce((sum, { record }) => sum + record.bytes, 0);
    const recordBytes = batch.reduce((sum, each) => sum + recordBytesOf(each), 0);
    result.versions += batch.length;
    result.bytes += bytes;
    const update = (tally: Tally) => ({
      ...tally,
      versions: Math.max(0, tally.versions - batch.length),
      bytes: Math.max(0, tally.bytes - bytes),
      recordBytes: Math.max(0, tally.recordBytes - recordBytes),
    });
    if (batch.length > 0 && dryRun !== true)
      await changeTally(deps, bucketId, { update, delete: batch.map(({ key }) => key) }, options);
  };
  for await (const kept of scanRecords(kv, keptDecoder, keptIn(bucketId, prefix), options)) {
    const { removedAtMs = 0 } = kept.record;
    if (removedAtMs > upToMs || freedBytes > maxRecordBytes) {
      result.oldestLeftMs = Math.min(result.oldestLeftMs, removedAtMs);
      continue;
    }
    freedBytes += recordBytesOf(kept);
    if (due.push(kept) === deletesPerCommit) await flush();
  }
  await flush();
  return result;
}

type TallyChange = Pick<Commit, 'expect' | 'delete'> & { readonly update: (tally: Tally) => Tally };

/** Does nothing if the bucket has no tally, or if one of the given expectations fails. It also works on a full disk. */
export async function changeTally(deps: SiteDependencies, id: BucketId, change: TallyChange, options: CallOptions) {
  const { kv } = deps.context;
  for (let tries = 0; tries < maxAttempts; tries++) {
    const stored = await readRecord(kv, tallyCodec, tallyKey(id), options);
    if (stored === undefined) return;
    const value = tallyCodec.encode(change.update(stored.record));
    if (change.delete === undefined && equalBytes(value, stored.value)) return;
    const expect = [unchanged(stored), ...(change.expect ?? [])];
    const commit = { expect, put: [{ key: stored.key, value }], delete: change.delete ?? [], isEssential: true };
    const result = await kv.commit(commit, options);
    if (result.committed || result.failed > 0) return;
  }
  throw tooManyConflicts(id);
}

/** Forgets the losses of a bucket, and resolves with true if they were reported as a mass deletion. */
export async function acceptDeletion(deps: SiteDependencies, name: string, options: CallOptions): Promise<boolean> {
  const { id } = (await findBucket(deps.context.kv, name, options)).record;
  let wasReported = false;
  const update = (tally: Tally) => {
    wasReported = tally.alarm !== undefined;
    return { ...tally, losses: [], alarm: undefined };
  };
  await changeTally(deps, id, { update }, options);
  return wasReported;
}

/** Gives up the record of a deleted bucket. The monitor then gives up the versions that are left. */
export function giveUpBucket(deps: SiteDependencies, id: BucketId, options: CallOptions): Promise<void> {
  const update = (tally: Tally) => ({ ...tally, deleted: undefined });
  return changeTally(deps, id, { update, delete: [keptBucketKey(id)] }, options);
}
