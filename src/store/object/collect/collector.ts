/**
 * Garbage collection deletes the blocks that no object version and no upload part refers to. It must never delete a
 * block that a running write needs, so each block goes through two passes:
 *
 * 1. A scan finds no reference to the block, and the block gets a record in the trash. From then on, any write that
 *    needs the block first deletes that record.
 * 2. The collector waits for all writes that were running when the record was added, and then scans again. If the
 *    record still exists and the block still has no reference, its copies are deleted.
 *
 * See docs/decisions/garbage-collection.md for the proof and the alternatives.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { partitionCount } from '../../../base/block-name.ts';
import { successor } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { isMisdated } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { BucketId, UploadId } from '../../../base/ids.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { abortStrandedUploads } from '../../catalog/parts.ts';
import { allParts, partCodec } from '../../catalog/records/part.ts';
import type { RepairRecord } from '../../catalog/records/repair-entry.ts';
import { allTrash } from '../../catalog/records/trash.ts';
import { allUploads, uploadCodec, uploadKey } from '../../catalog/records/upload.ts';
import { dequeueRepair, scanRepairQueue } from '../../catalog/repair-queue.ts';
import { Stamps } from '../../catalog/stamps.ts';
import { type Stored, scanRecords } from '../../catalog/stored.ts';
import { forgetBlocks, readTrash, restoreBlocks, type TrashEntry, trashBlocks } from '../../catalog/trash.ts';
import { expireFinishedUploads, removeParts, removeUploadsOf } from '../../catalog/uploads.ts';
import type { Kv, Revision } from '../../kv/kv.ts';
import type { BlockLocation, BlockStore } from '../../replica/block-store.ts';
import type { BlockInventory } from '../../replica/inventory.ts';
import type { RaiseBarrier, RunningWrites, WriteBarrier } from '../running-writes.ts';
import { type BucketUsage, Marks, markReferences } from './mark.ts';

/** Keeps a catalog that was restored from an old copy from deleting the blocks of newer objects. */
export type HistoryGuard = {
  /** Whether the catalog was old at the last check. */
  readonly isOld: boolean;
  /** Rejects if the catalog is old. The returned function rejects if it has been old at any time since. */
  guardPass(options: CallOptions): Promise<(options: CallOptions) => Promise<void>>;
};

type PurgeRule = {
  readonly upTo: Revision;
  readonly deletedBeforeMs: number;
  readonly confirmCatalog: ((options: CallOptions) => Promise<void>) | undefined;
};

type CollectorOptions = {
  readonly kv: Kv;
  readonly blocks: BlockStore;
  readonly inventory: BlockInventory;
  readonly writes: RunningWrites;
  /** By default, the barrier covers only the writes of this process. */
  readonly raiseBarrier?: RaiseBarrier | undefined;
  readonly history?: HistoryGuard | undefined;
  readonly clock: Clock;
  /** How long deleted data stays readable for downloads that have begun, unless the space is needed. */
  readonly graceMs: number;
};

type CollectOptions = CallOptions & { readonly isSpaceNeeded?: () => boolean };

export type CollectionReport = { readonly trashed: number; readonly purged: number; readonly rescued: number };

/** The size of one copy of all referenced blocks in each placement class, at a time of the monotonic clock. */
export type ReferencedBytes = { readonly byClass: ReadonlyMap<number, number>; readonly atMs: number };

/** How long a finished upload is remembered, so that a repeated completion request gets the same answer. */
const finishedUploadsMs = 24 * 60 * 60 * 1000;
/** How long a standby keeps the data of a write that the home has not finished, unless the space is needed. */
const earlyPartsMs = 24 * 60 * 60 * 1000;
/** How long a block stays in the trash at most while an unresponsive cache tier may still have it. */
const tierTimeoutMs = 24 * 60 * 60 * 1000;
/** Pages are small, so that few puts happen between taking a page's delete tokens and deleting its blocks. */
const trashPage = 100;
const candidatesAtOnce = 1000;

export class Collector {
  readonly #options: CollectorOptions;
  #passes = 0;
  /**
   * Blocks that were in the trash at this barrier may be purged once it is passed, if a later scan finds no reference.
   */
  #barrier: WriteBarrier | undefined;
  #waitsFor: WriteBarrier | undefined;

  #usage: ReadonlyMap<BucketId, BucketUsage> | undefined;
  #referenced: ReferencedBytes | undefined;

  constructor(options: CollectorOptions) {
    this.#options = options;
  }

  /** The size of a bucket as of the last pass. Undefined before the first pass, or if the bucket had no objects. */
  usageOf(bucket: BucketId): BucketUsage | undefined {
    return this.#usage?.get(bucket);
  }

  /** What the last complete pass found. Undefined before the first one. */
  get referenced(): ReferencedBytes | undefined {
    return this.#referenced;
  }

  /** While a pass is waiting, describes the running writes that must end before the trash can be emptied. */
  waitingFor(): string | undefined {
    return this.#waitsFor?.waitingFor();
  }

  /**
   * Runs one pass. If `isSpaceNeeded` returns true, the grace period is skipped: blocks are deleted as soon as that is
   * safe for writes, even if a running download then fails.
   */
  async collect({ signal, isSpaceNeeded = () => false }: CollectOptions = {}): Promise<CollectionReport> {
    const call = { signal };
    const { kv, blocks, inventory, clock } = this.#options;
    const confirmCatalog = await this.#options.history?.guardPass(call);
    const barrier = this.#barrier ?? (await this.#newBarrier(call));
    const hasOldRepairs = (await this.#oldRepairs(barrier.revision, call).next()).done !== true;
    const hasTrash = (await readTrash(kv, { from: allTrash.from, limit: 1 }, call)).length > 0;
    if (hasTrash || hasOldRepairs) await this.#waitFor(barrier, call);
    await removeOrphanUploads(kv, call);
    await abortStrandedUploads(kv, new Stamps(clock), call);
    await this.#removeOrphanParts(isSpaceNeeded(), call);
    await expireFinishedUploads(kv, clock.wallMs() - finishedUploadsMs, call);
    const beganMs = clock.wallMs();
    const marks = new Marks({ copies: await inventory.countCopies(call), pass: this.#passes++ });
    this.#usage = await markReferences(kv, blocks, marks, call);
    const markedMs = clock.monotonicMs();
    const deletedBeforeMs = isSpaceNeeded() ? Number.POSITIVE_INFINITY : beganMs - this.#options.graceMs;
    const emptied = await this.#emptyTrash(marks, { upTo: barrier.revision, deletedBeforeMs, confirmCatalog }, call);
    const trashed = await this.#fillTrash(marks, { beganMs, markedMs }, call);
    if (hasOldRepairs) await this.#dropStaleRepairs(marks, barrier.revision, call);
    this.#barrier = await this.#newBarrier(call);
    return { trashed, ...emptied };
  }

  async #waitFor(barrier: WriteBarrier, call: CallOptions): Promise<void> {
    this.#waitsFor = barrier;
    try {
      await barrier.passed(call);
    } finally {
      this.#waitsFor = undefined;
    }
  }

  #newBarrier(call: CallOptions): Promise<WriteBarrier> {
    const { kv, writes, raiseBarrier } = this.#options;
    return raiseBarrier?.(call) ?? writes.raiseBarrier(kv, call);
  }

  async #emptyTrash(
    marks: Marks,
    { upTo, deletedBeforeMs, confirmCatalog }: PurgeRule,
    call: CallOptions,
  ): Promise<{ purged: number; rescued: number }> {
    const { kv, blocks, clock } = this.#options;
    const isOld = (sinceMs: number) => sinceMs <= deletedBeforeMs || isMisdated(sinceMs, clock);
    const isPurged = ({ revision, record }: TrashEntry) => revision <= upTo && isOld(record.sinceMs);
    let purged = 0;
    let rescued = 0;
    for (let from = allTrash.from; ; ) {
      throwIfAborted(call.signal);
      // The tokens are taken before the page is read. If a write claims a block after the page was read, its put is
      // newer than the tokens, and the volumes refuse the delete.
      const tokens = await blocks.deleteTokens(call);
      const page = await readTrash(kv, { from, limit: trashPage }, call);
      const last = page.at(-1);
      if (last === undefined) return { purged, rescued };
      await confirmCatalog?.(call);
      from = successor(last.key);
      const [referenced, garbage] = partition(page, ({ block }) => marks.has(block));
      rescued += await restoreBlocks(kv, referenced, call);
      const expired = garbage.filter(isPurged);
      const isGone = await Promise.all(expired.map(({ block }) => blocks.purge(block, tokens, call)));
      const givenUpMs = clock.wallMs() - tierTimeoutMs;
      const done = expired.filter(({ record }, at) => isGone[at] || record.sinceMs < givenUpMs);
      purged += await forgetBlocks(kv, done, call);
    }
  }

  /**
   * Adds unreferenced blocks to the trash, except those that a running write may have written. This exception is only
   * an optimization, because the second pass would restore such blocks anyway. The referenced blocks are
   * measured on the way.
   */
  async #fillTrash(
    marks: Marks,
    { beganMs, markedMs }: { readonly beganMs: number; readonly markedMs: number },
    call: CallOptions,
  ): Promise<number> {
    const { kv, inventory, clock, writes } = this.#options;
    const writtenBeforeMs = Math.min(beganMs, writes.snapshot().running()?.oldestSinceMs ?? beganMs);
    let trashed = 0;
    let candidates: BlockLocation[] = [];
    const byClass = new Map<number, number>();
    const add = async () => {
      trashed += await trashBlocks(kv, candidates, clock.wallMs(), call);
      candidates = [];
    };
    try {
      for await (const items of inventory.scanPages({ from: 0, to: partitionCount }, call)) {
        for (const { address, newestWriteMs, storedBytes } of items) {
          if (marks.has(address)) byClass.set(address.classId, (byClass.get(address.classId) ?? 0) + storedBytes);
          else if (newestWriteMs < writtenBeforeMs || isMisdated(newestWriteMs, clock)) candidates.push(address);
        }
        if (candidates.length >= candidatesAtOnce) await add();
      }
      this.#referenced = { byClass, atMs: markedMs };
      await add();
      return trashed;
    } catch (error) {
      if (!isCopysetError(error, 'disk.full')) throw error;
      // The reserved disk space is enough for a few trash records. Deleting their blocks makes room for the rest.
      const few = candidates.slice(0, candidatesAtOnce);
      return trashed + (await trashBlocks(kv, few, clock.wallMs(), { ...call, isEssential: true }));
    }
  }

  /** Removes unreferenced blocks from the repair queue. Their write failed, or their object was deleted. */
  async #dropStaleRepairs(marks: Marks, upTo: Revision, call: CallOptions): Promise<void> {
    for await (const repair of this.#oldRepairs(upTo, call)) {
      if (!marks.has(repair.record)) await dequeueRepair(this.#options.kv, repair, call);
    }
  }

  /** An entry that is newer than the barrier may belong to a write that has not committed yet. */
  async *#oldRepairs(upTo: Revision, call: CallOptions): AsyncGenerator<Stored<RepairRecord>> {
    for await (const repair of scanRepairQueue(this.#options.kv, call)) {
      if (repair.revision <= upTo && this.#isPastGrace(repair.record.sinceMs)) yield repair;
    }
  }

  #isPastGrace(sinceMs: number): boolean {
    const { clock, graceMs } = this.#options;
    return clock.wallMs() - sinceMs >= graceMs || isMisdated(sinceMs, clock);
  }

  /** Deletes the parts that an upload left behind when it ended. */
  async #removeOrphanParts(isSpaceNeeded: boolean, call: CallOptions): Promise<void> {
    const { kv, clock } = this.#options;
    // Parts are sorted by upload, so each upload needs to be checked only once.
    let checked: UploadId | undefined;
    for await (const { record } of scanRecords(kv, partCodec, allParts, call)) {
      if (record.uploadId === checked || !this.#isPastGrace(record.modifiedAtMs)) continue;
      const isRecent = clock.wallMs() - record.modifiedAtMs < earlyPartsMs && !isMisdated(record.modifiedAtMs, clock);
      if (record.isEarly === true && isRecent && !isSpaceNeeded) continue;
      checked = record.uploadId;
      if ((await kv.get(uploadKey(record.bucketId, record.key, record.uploadId), call)) === undefined)
        await removeParts(kv, record.uploadId, call);
    }
  }
}

/** Deletes the uploads of deleted buckets. Such uploads remain only if the deletion of the bucket was interrupted. */
async function removeOrphanUploads(kv: Kv, call: CallOptions): Promise<void> {
  const known = new Set<BucketId>();
  for await (const { record } of scanRecords(kv, uploadCodec, allUploads, call)) {
    if (known.has(record.bucketId)) continue;
    // The buckets are read after the upload, so a missing bucket must have been deleted; it cannot be a new bucket.
    for (const { id } of await listBuckets(kv, call)) known.add(id);
    if (!known.has(record.bucketId)) await removeUploadsOf(kv, record.bucketId, call);
    known.add(record.bucketId);
  }
}

function partition<T>(items: readonly T[], isFirst: (item: T) => boolean): [T[], T[]] {
  return [items.filter(isFirst), items.filter((item) => !isFirst(item))];
}
