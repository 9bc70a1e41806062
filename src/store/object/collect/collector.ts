/**
 * Garbage collection deletes the blocks that no object version and no upload part refers to. It must never delete a
 * block that a running write needs, so each block goes through two passes:
 *
 * 1. A scan finds no reference to the block, and the block gets a record in the trash. From then on, any write that
 *    needs the block first deletes that record.
 * 2. The collector waits for all writes that were running when the record was added, and then scans again. If the
 *    record still exists and the block still has no reference, its copies are deleted.
 *
 * A pass covers one slice of the blocks (slices.ts). It reads all references (mark-phase.ts), and then lists the slice
 * and takes both steps (sweep.ts). See docs/design/garbage-collection.md for the proof and the alternatives.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { inBatches } from '../../../base/async/batches.ts';
import { allDone } from '../../../base/async/promises.ts';
import { type Clock, isMisdated } from '../../../base/clock.ts';
import { once } from '../../../base/collections/memoize.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BucketId, UploadId, VolumeId } from '../../../contracts/storage/ids.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { abortStrandedUploads } from '../../catalog/lifecycle/expire.ts';
import { dequeueRepair, type RepairRecord, repairCodec } from '../../catalog/repair-queue.ts';
import { Stamps } from '../../catalog/stamps.ts';
import { absenceCheck, absent, beginReads, type Stored, scanRecords } from '../../catalog/stored.ts';
import { type ConfirmCatalog, readTrash, type TrashEntry } from '../../catalog/trash.ts';
import {
  allParts,
  allUploads,
  expireFinishedUploads,
  lifetimeOfEarlyPart,
  type PartRecord,
  partCodec,
  removeParts,
  removeUploadsOf,
  uploadCodec,
  uploadKey,
} from '../../catalog/uploads.ts';
import type { Kv, Revision } from '../../kv/kv.ts';
import { untilAnswered, withRepeatedCommits, withRetriedReads } from '../../kv/retried-reads.ts';
import type { BlockStore } from '../../replica/block-store.ts';
import type { BlockInventory } from '../../replica/inventory.ts';
import type { RaiseBarrier, RunningWrites, WriteBarrier } from '../running-writes.ts';
import { type FindGarbage, KnownReferences, type Marks, repairsDroppedAtOnce } from './known-references.ts';
import { LiveSet } from './live-set.ts';
import { type BucketUsage, Marking } from './mark-phase.ts';
import { allBlocks, keysOf, type Slice, shareOf } from './slices.ts';
import { Sweep, type SweepRules } from './sweep.ts';

/** Keeps a catalog that was restored from an old copy from deleting the blocks of newer objects. */
export type HistoryGuard = {
  /** Whether the catalog was old at the last check. */
  readonly isOld: boolean;
  /** Increases with each check that finds the catalog old, or finds that its database may have restarted. */
  readonly possibleLosses: number;
  /** Rejects if the catalog is old. The returned function checks again, and rejects if it has been old since. */
  guardPass(options: CallOptions): Promise<(options: CallOptions) => Promise<void>>;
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

type CollectOptions = CallOptions & {
  /** By default, the pass covers all blocks. */
  readonly slice?: Slice;
  readonly isSpaceNeeded?: () => boolean;
  /** Called at the end of the pass for each volume that stopped answering, and so may have kept some garbage. */
  readonly onLeftOut?: (id: VolumeId, error: CopysetError) => void;
  /** The pass calls this function regularly, with the number of further records and blocks that it has seen. */
  readonly onProgress?: (records: number) => void;
};

export type CollectionReport = { readonly trashed: number; readonly purged: number; readonly rescued: number };

/** The size of one copy of all referenced blocks in each placement class, at a time of the monotonic clock. */
export type ReferencedBytes = {
  readonly byClass: ReadonlyMap<number, number>;
  readonly atMs: number;
  /** The part of the blocks that was measured. The sizes are extrapolated from it. */
  readonly share: number;
  /** The volumes that took part in the whole sweep. A block that none of them stores may not have been measured. */
  readonly listed: ReadonlySet<VolumeId>;
};

/**
 * `readSince` is the revision from before the barrier was raised. A pass confirms its reads from then on, because a
 * damaged member of etcd can give the barrier a revision that is too high, and so make newer trash look older than it.
 */
type RaisedBarrier = { readonly barrier: WriteBarrier; readonly readSince: Revision };

/** How long a finished upload is remembered, so that a repeated completion request gets the same answer. */
const finishedUploadsMs = 24 * 60 * 60 * 1000;
const maxOrphansPerPass = 100_000;

export class Collector {
  readonly #catalog: CollectorOptions['kv'];
  /** Each pass puts its own view of the catalog here. */
  #options: CollectorOptions;
  #passes = 0;
  /**
   * Blocks that were in the trash at this barrier may be purged once it is passed, if a later scan finds no reference.
   * That holds in any slice.
   */
  #barrier: RaisedBarrier | undefined;
  /** The value of `history.possibleLosses` when the last pass began. */
  #possibleLosses: number | undefined;
  #waitsFor: Pick<WriteBarrier, 'waitingFor'> | undefined;

  #usage: ReadonlyMap<BucketId, BucketUsage> | undefined;
  #referenced: ReferencedBytes | undefined;
  #knownReferences: KnownReferences | undefined;
  #blocks = 0;

  constructor(options: CollectorOptions) {
    this.#catalog = options.kv;
    this.#options = options;
  }

  /** The size of a bucket as of the last pass. Undefined before the first pass, or if the bucket had no objects. */
  usageOf(bucket: BucketId): BucketUsage | undefined {
    return this.#usage?.get(bucket);
  }

  /** The sizes that the last complete pass over the first slice measured. Undefined until such a pass has ended. */
  get referenced(): ReferencedBytes | undefined {
    return this.#referenced;
  }

  /** The marks of the last pass over the first slice that found garbage; undefined before such a pass. */
  get knownReferences(): KnownReferences | undefined {
    return this.#knownReferences;
  }

  /** Asks `knownReferences`. Without them, no block counts as garbage. */
  readonly findGarbage: FindGarbage = async (blocks, call) =>
    (await this.#knownReferences?.findGarbage(blocks, call)) ?? [];

  /** Roughly how many blocks all slices had when the last pass began; 0 before the first one. */
  get blocks(): number {
    return this.#blocks;
  }

  /** While a pass is waiting, describes the running writes that must end, or the manifest that it cannot read. */
  waitingFor(): string | undefined {
    return this.#waitsFor?.waitingFor();
  }

  /**
   * Runs one pass. If `isSpaceNeeded` returns true, the grace period is skipped: blocks are deleted as soon as that is
   * safe for writes, even if a running download then fails.
   */
  async collect(options: CollectOptions = {}): Promise<CollectionReport> {
    const { signal, slice = allBlocks, isSpaceNeeded = () => false, onLeftOut, onProgress } = options;
    const { inventory, clock, writes, history } = this.#options;
    const kv = withRetriedReads(this.#catalog, clock);
    this.#options = { ...this.#options, kv };
    const call = { signal };
    const confirmCatalog = history && (await this.#guardPass(history, call));
    // The two phases commit only cursors, and changes of the trash that have expectations.
    const deps = { ...this.#options, kv: withRepeatedCommits(kv, clock), onProgress, confirmCatalog };
    const { barrier, readSince } = this.#barrier ?? (await this.#barrierForPass(call));
    // If this pass fails, the next one needs a barrier that covers what this one has put into the trash.
    this.#barrier = undefined;
    const upTo = barrier.revision;
    const hasOldRepairs = (await this.#oldRepairs(slice, upTo, call).next()).done !== true;
    const hasTrash = (await readTrash(kv, { ...keysOf('trash', slice), limit: 1 }, call)).length > 0;
    const passed = () => barrier.passed(call);
    if (hasTrash || hasOldRepairs) await this.#waitFor(barrier, untilAnswered(passed, clock, call));
    if (slice.from === 0) await this.#cleanUpUploads(isSpaceNeeded, call);
    const beganMs = clock.wallMs();
    const blocks = await inventory.estimateBlocks(slice, call);
    this.#blocks = blocks / shareOf(slice);
    const liveSet = new LiveSet({ slice, blocks, pass: this.#passes++ });
    const marking = new Marking(deps, liveSet, call);
    const { usage, ...marked } = await this.#waitFor(marking, marking.run());
    this.#usage = usage;
    const confirmMarks = once(() => this.#confirmAndKeep({ ...marked, liveSet, readSince, confirmCatalog }, call));
    const markedMs = clock.monotonicMs();
    const deletedBeforeMs = isSpaceNeeded() ? Number.POSITIVE_INFINITY : beganMs - this.#options.graceMs;
    const isOld = (sinceMs: number) => sinceMs <= deletedBeforeMs || isMisdated(sinceMs, clock);
    // Only the wait reveals a barrier that the database has lost, so a pass that has not waited purges nothing.
    const isDue = ({ revision, record }: TrashEntry) => revision <= upTo && hasTrash && isOld(record.sinceMs);
    const writtenBeforeMs = Math.min(beganMs, writes.snapshot().running()?.oldestSinceMs ?? beganMs);
    const rules = { liveSet, isDue, writtenBeforeMs, confirmCatalog, confirmMarks };
    const sweep = new Sweep(deps, rules, call);
    const answering = inventory.answering();
    await sweep.run();
    for (const [id, error] of sweep.leftOut) onLeftOut?.(id, error);
    if (slice.from === 0) {
      const share = shareOf(slice);
      const byClass = new Map([...sweep.referencedBytes].map(([classId, bytes]) => [classId, bytes / share]));
      this.#referenced = { byClass, atMs: markedMs, share, listed: answering.difference(sweep.leftOut) };
    }
    if (hasOldRepairs) await this.#dropStaleRepairs(upTo, rules, call);
    this.#barrier = await this.#barrierForPass(call);
    return sweep.counts;
  }

  /**
   * A database that loses commits can return blocks to the trash that running writes have protected, and gives the lost
   * revisions to other changes. Neither a barrier nor marks may outlast that. The returned function rejects if it may
   * have happened since this call.
   */
  async #guardPass(history: HistoryGuard, call: CallOptions): Promise<ConfirmCatalog> {
    const refuseOld = await history.guardPass(call);
    const { possibleLosses } = history;
    if (possibleLosses !== this.#possibleLosses) this.#barrier = undefined;
    this.#possibleLosses = possibleLosses;
    return async (options) => {
      await refuseOld(options);
      if (history.possibleLosses === possibleLosses) return;
      throw new CopysetError('conflict', "the catalog's database may have restarted, so the pass ends as a precaution");
    };
  }

  /** The sweep calls this before its first delete, so the marks are there before anybody meets half-deleted garbage. */
  async #confirmAndKeep(marks: Marks, call: CallOptions): Promise<void> {
    await this.#options.kv.confirmReads(marks.readSince, call);
    if (marks.liveSet.slice.from !== 0) return;
    const raiseBarrier: RaiseBarrier = (options = {}) => this.#newBarrier(options);
    this.#knownReferences = new KnownReferences({ ...this.#options, kv: this.#catalog, raiseBarrier }, marks);
  }

  async #waitFor<T>(awaited: Pick<WriteBarrier, 'waitingFor'>, work: Promise<T>): Promise<T> {
    this.#waitsFor = awaited;
    try {
      return await work;
    } finally {
      this.#waitsFor = undefined;
    }
  }

  async #barrierForPass(call: CallOptions): Promise<RaisedBarrier> {
    const { revision: readSince } = await this.#options.kv.status(call);
    return { barrier: await this.#newBarrier(call), readSince };
  }

  #newBarrier(call: CallOptions): Promise<WriteBarrier> {
    const { kv, writes, raiseBarrier, clock } = this.#options;
    if (raiseBarrier === undefined) return writes.raiseBarrier(kv, call);
    return untilAnswered(() => raiseBarrier(call), clock, call);
  }

  /** Uploads belong to no slice, so only the collector of the first one does this. */
  async #cleanUpUploads(isSpaceNeeded: () => boolean, call: CallOptions): Promise<void> {
    const { kv, clock } = this.#options;
    await removeOrphanUploads(kv, call);
    await abortStrandedUploads(kv, new Stamps(clock), call);
    await this.#removeOrphanParts(isSpaceNeeded(), call);
    await expireFinishedUploads(kv, clock.wallMs() - finishedUploadsMs, call);
  }

  /**
   * Removes unreferenced blocks from the repair queue. Their write failed, their object was deleted, or a scrub saw
   * them half collected. These entries get no grace, because `status` reports a risk for as long as they exist.
   */
  async #dropStaleRepairs(upTo: Revision, rules: SweepRules, call: CallOptions): Promise<void> {
    const { kv, clock } = this.#options;
    const { liveSet, confirmMarks, confirmCatalog } = rules;
    for await (const stale of inBatches(this.#staleRepairs(liveSet, upTo, call), repairsDroppedAtOnce)) {
      await confirmMarks();
      await confirmCatalog?.(call);
      await allDone(stale.map((repair) => untilAnswered(() => dequeueRepair(kv, repair, call), clock, call)));
    }
  }

  async *#staleRepairs(liveSet: LiveSet, upTo: Revision, call: CallOptions): AsyncGenerator<Stored<RepairRecord>> {
    for await (const repair of this.#oldRepairs(liveSet.slice, upTo, call)) {
      if (!liveSet.has(repair.record)) yield repair;
    }
  }

  /** An entry that is newer than the barrier may belong to a write that has not committed yet. */
  async *#oldRepairs(slice: Slice, upTo: Revision, call: CallOptions): AsyncGenerator<Stored<RepairRecord>> {
    for await (const repair of scanRecords(this.#options.kv, repairCodec, keysOf('repair', slice), call)) {
      if (repair.revision <= upTo) yield repair;
    }
  }

  /** Deletes the parts that an upload left behind when it ended, and the early parts that no link has used. */
  async #removeOrphanParts(isSpaceNeeded: boolean, call: CallOptions): Promise<void> {
    const { kv, clock, graceMs } = this.#options;
    const confirm = await beginReads(kv, call);
    const isOlder = ({ modifiedAtMs }: PartRecord, ms: number) =>
      clock.wallMs() - modifiedAtMs >= ms || isMisdated(modifiedAtMs, clock);
    const buckets = once(async () => new Map((await listBuckets(kv, call)).map((bucket) => [bucket.id, bucket])));
    const orphans: { readonly id: UploadId; readonly key: Uint8Array }[] = [];
    const expired: Uint8Array[] = [];
    // Parts are sorted by upload, so each upload needs to be checked only once.
    let checked: UploadId | undefined;
    for await (const { key, record } of scanRecords(kv, partCodec, allParts, call)) {
      if (record.isEarly === true) {
        const site = { isSpaceNeeded, bucket: (await buckets()).get(record.bucketId) };
        const lifetimeMs = lifetimeOfEarlyPart(record, site);
        // The clock of the node that has written the part may be ahead.
        if (lifetimeMs === 0 || isOlder(record, lifetimeMs)) expired.push(key);
        if (expired.length === kv.limits.maxOpsPerCommit) await kv.commit({ delete: expired.splice(0) }, call);
        continue;
      }
      if (record.uploadId === checked || !isOlder(record, graceMs)) continue;
      checked = record.uploadId;
      const upload = { id: record.uploadId, key: uploadKey(record.bucketId, record.key, record.uploadId) };
      if ((await kv.get(upload.key, call)) !== undefined) continue;
      if (orphans.push(upload) === maxOrphansPerPass) break;
    }
    if (expired.length > 0) await kv.commit({ delete: expired }, call);
    if (orphans.length > 0) await confirm();
    // A standby can get an upload again that it has dropped.
    for (const { id, key } of orphans) await removeParts(kv, id, { ...call, expect: [absent(key)] });
  }
}

/** Deletes the uploads of deleted buckets. Such uploads remain only if the deletion of the bucket was interrupted. */
async function removeOrphanUploads(kv: Kv, call: CallOptions): Promise<void> {
  const known = new Set<BucketId>();
  const isDeleted = absenceCheck(kv, () => listBuckets(kv, call), call);
  for await (const { record } of scanRecords(kv, uploadCodec, allUploads, call)) {
    if (known.has(record.bucketId)) continue;
    // The buckets are read after the upload, so a missing bucket must have been deleted; it cannot be a new bucket.
    for (const { id } of await listBuckets(kv, call)) known.add(id);
    if (!known.has(record.bucketId) && (await isDeleted(record.bucketId)))
      await removeUploadsOf(kv, record.bucketId, call);
    known.add(record.bucketId);
  }
}
