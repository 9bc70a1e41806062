/**
 * Reclaims space. The live frames of the segment with the most garbage are verified and appended to the log, and the
 * segment is deleted only when these copies are durable. After a crash, a frame may exist in both segments; the next
 * start uses one of the two.
 *
 * A busy volume tolerates much garbage, because waiting makes compaction cheaper. An idle one gives most of it back to
 * the file system, so that a large delete or a conversion shows there. As the disk fills, segments with ever less
 * garbage are compacted, ever faster, and in the end puts wait. See docs/design/garbage-collection.md.
 *
 * A block that fails verification twice is reported, and copied as it is, with its checksums: its intact chunks may be
 * needed to restore it. If a frame is unreadable, its segment stays until repair has replaced the block.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { alignUp, emptyBytes, equalBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { freeIfWhole } from '../../../base/memory/block-memory.ts';
import { type BlockAddress, decodeAddress } from '../../../contracts/storage/block-address.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import type { VolumeIdentity } from '../identity.ts';
import {
  alignBytes,
  type Frame,
  frameBytesOf,
  frameHeaderBytes,
  recordBytes,
  recordsIn,
  segmentHeaderBytes,
  sequenceAt,
} from '../segment/format.ts';
import {
  garbageBytesOf,
  type Ledger,
  minReclaimedShare,
  reclaimableBytesOf,
  type SegmentAccount,
} from '../segment/ledger.ts';
import { reportOnce } from '../segment/report-once.ts';
import { WaitingPuts } from '../segment/waiting-puts.ts';
import { findDamage } from '../stored-form.ts';
import type { AppendLog } from './append-log.ts';
import type { ReserveLimits } from './group.ts';
import type { GroupWriter } from './group-writer.ts';
import type { VolumeGuard } from './guard.ts';
import type { OpenSegments } from './open-segments.ts';
import { segmentPath, segmentsPath, sidecarPath } from './paths.ts';
import type { PositionFile } from './position-file.ts';
import { readSealed } from './read-frames.ts';

export type CompactionLimits = CompactionBounds & {
  /** How many bytes are copied between two pauses. */
  readonly batchBytes: number;
  /** More tombstones than this, and than half the blocks, start a compaction, because they take memory. */
  readonly minTombstones: number;
  /** The further the space for puts falls below this, the more eager and the faster compaction becomes. */
  readonly lowBytes: number;
  /** If less than this is left for puts, all garbage that is worth it is reclaimed, without pauses. */
  readonly tightBytes: number;
  /** The extra space that a compaction needs for the sidecars of the segments that are sealed while it runs. */
  readonly spareBytes: number;
  /** The maximum copy rate while space is not low. */
  readonly bytesPerSecond: number;
};

export type CompactorDependencies = {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly identity: VolumeIdentity;
  readonly ledger: Ledger;
  readonly guard: VolumeGuard;
  readonly segments: OpenSegments;
  readonly log: AppendLog;
  readonly positionFile: PositionFile;
  readonly writer: GroupWriter;
  readonly limits: CompactionLimits & ReserveLimits;
  readonly onDamage: (address: BlockAddress) => void;
  readonly onProblem: (error: CopysetError) => void;
};

type ReadFrame = { readonly stored: Uint8Array; readonly isWhole: boolean };

/** The maximum number of frames in a batch. It matters for tombstones, which are too small to reach `batchBytes`. */
const maxBatchFrames = 2048;

/** A batch shares its sync with the puts, so only larger batches give compaction a larger part of a busy disk. */
const maxBatchGrowth = 8;
/** A search for a victim visits all segments. On average, a group of writes pays for visiting only this many. */
const segmentsPerGroup = 256;

/** A volume is idle if no block has been put or deleted for this long. */
export const idleAfterMs = 15_000;

/** The pause after a failure is long, because reading a bad sector can block a disk for seconds. */
export const retryAfterMs = 10 * 60_000;

export class Compactor {
  readonly #deps: CompactorDependencies;
  readonly #reportDamage: (frame: Frame) => void;
  readonly #closing = new AbortController();
  /** The segments whose compaction failed, with their live bytes at the time of the failure. */
  readonly #failed = new Map<number, number>();
  readonly #waiting = new WaitingPuts();
  /** The space that was left for puts after the last group. */
  #availableBytes = Number.POSITIVE_INFINITY;
  #groupsSinceSearch = Number.POSITIVE_INFINITY;
  /** The free space at which the last search found no segment whose copies would fit. */
  #stuckAtBytes = 0;
  /** Whether a damaged block was copied since the position was last saved. */
  #hasCopiedDamage = false;
  /** The size of all blocks, and since when it has been the same. A compaction does not change it. */
  #content = { bytes: -1, sinceMs: 0, isIdle: false };
  #removals = 0;
  #running: Promise<void> | undefined;
  #failure: CopysetError | undefined;
  #retryAtMs: number | undefined;

  constructor(deps: CompactorDependencies) {
    this.#deps = deps;
    this.#reportDamage = reportOnce(deps.onDamage);
  }

  /** Why the last compaction has failed, as long as the volume has too much garbage. */
  get failure(): CopysetError | undefined {
    const { guard, ledger, limits } = this.#deps;
    return guard.retired === undefined && (this.#isLow || needsCompaction(ledger, limits)) ? this.#failure : undefined;
  }

  /** The garbage that compaction can remove if the disk has this much free space for its copies. */
  reclaimableBytes(freeBytes: number): number {
    const { guard, limits } = this.#deps;
    const lacksSpace =
      freeBytes < limits.spareBytes || (this.#running === undefined && freeBytes <= this.#stuckAtBytes);
    return lacksSpace || guard.retired !== undefined ? 0 : this.#workLeftBytes;
  }

  get #workLeftBytes(): number {
    const { ledger } = this.#deps;
    if (this.#closing.signal.aborted) return 0;
    const failedBytes = this.#failed
      .keys()
      .reduce((sum, segment) => sum + reclaimableBytesOf(ledger.segment(segment)), 0);
    return ledger.reclaimableBytes - failedBytes;
  }

  /** The number of non-empty segments that were removed since the volume was opened. */
  get removals(): number {
    return this.#removals;
  }

  /** Resolves with true when there have been more removals than `seen`, and with false if none is possible. */
  async reclaimSpace(seen: number, options: CallOptions): Promise<boolean> {
    if (this.#removals > seen) return true;
    if (this.#workLeftBytes === 0) return false;
    const waiting = this.#waiting.wait(options);
    this.#start();
    return await waiting;
  }

  /**
   * Starts a background compaction if needed, and returns quickly. `availableBytes` is the space left for puts, if
   * known.
   */
  wake(availableBytes?: number): void {
    this.#availableBytes = availableBytes ?? this.#availableBytes;
    const isSearchDue = ++this.#groupsSinceSearch * segmentsPerGroup >= this.#deps.ledger.segmentCount;
    if (isSearchDue && this.#isNeeded()) this.#start();
  }

  /** Call this regularly. It starts a compaction once the volume has become idle. */
  noticeIdleness(): void {
    const { clock, ledger } = this.#deps;
    const nowMs = clock.monotonicMs();
    if (ledger.storedBytes !== this.#content.bytes)
      this.#content = { bytes: ledger.storedBytes, sinceMs: nowMs, isIdle: false };
    if (this.#content.isIdle || nowMs - this.#content.sinceMs < idleAfterMs) return;
    this.#content.isIdle = true;
    this.#start();
  }

  /** Call this regularly. It repeats the compactions that have failed, once their pause is over. */
  retryIfDue(): void {
    if (this.#retryAtMs === undefined || this.#deps.clock.monotonicMs() < this.#retryAtMs) return;
    // A running compaction must get past the failing segments first.
    if (this.#running !== undefined) return;
    this.#retryAtMs = undefined;
    this.#failed.clear();
    this.#start();
  }

  get #isIdle(): boolean {
    return this.#content.isIdle && this.#content.bytes === this.#deps.ledger.storedBytes;
  }

  get #isTight(): boolean {
    return this.#availableBytes < this.#deps.limits.tightBytes || !this.#waiting.isEmpty;
  }

  get #isLow(): boolean {
    const { ledger, limits } = this.#deps;
    return this.#availableBytes < limits.lowBytes && ledger.reclaimableBytes > limits.minGarbageBytes;
  }

  /** This falls from 1, where space becomes low, to 0, where it is tight. */
  get #slack(): number {
    if (this.#isTight) return 0;
    return this.#isLow ? Math.max(0, this.#availableBytes / this.#deps.limits.lowBytes) : 1;
  }

  #start(): void {
    if (this.#running !== undefined || this.#closing.signal.aborted) return;
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
      // These puts have arrived after the last search.
      if (this.#closing.signal.aborted) this.#waiting.release(false);
      else if (!this.#waiting.isEmpty) this.#start();
    });
  }

  /** Resolves when no compaction is necessary. */
  async settle(options: CallOptions = {}): Promise<void> {
    if (this.#isNeeded()) this.#start();
    await raceAbort(this.#running ?? Promise.resolve(), options.signal);
  }

  /** Stops after the current frame. */
  async close(): Promise<void> {
    this.#closing.abort(new CopysetError('closed', `${this.#deps.disk.root}: the volume is closed`));
    await this.#running;
  }

  #isNeeded(): boolean {
    return this.#minShare() < 1;
  }

  /** A segment is compacted now if more than this fraction of it is garbage. */
  #minShare(): number {
    const { guard, ledger, limits } = this.#deps;
    if (guard.retired !== undefined) return 1;
    if (needsCompaction(ledger, limits) || ledger.tombstones > Math.max(limits.minTombstones, ledger.blocks / 2))
      return 0;
    const hasIdleWork = this.#isIdle && ledger.garbageBytes > limits.minGarbageBytes / 4;
    const forSpace = this.#slack < 1 ? Math.max(minReclaimedShare, this.#slack * minShareWhenLow) : 1;
    return Math.min(forSpace, hasIdleWork ? minShareWhenIdle : 1);
  }

  /** Compacts segments until none is worth compacting. A bug stops the compactor for good, because it would recur. */
  async #run(): Promise<void> {
    try {
      for (let victim = await this.#victim(); victim !== undefined; victim = await this.#victim()) {
        await this.#tryRewrite(victim.segment);
      }
      this.#waiting.release(false);
      if (this.#failed.size === 0) this.#failure = undefined;
    } catch (cause) {
      const error = toCopysetError(cause);
      this.#waiting.release(false);
      if (error.kind === 'bug') this.#closing.abort(error);
      if (error.kind === 'bug' || !this.#mustStop(error)) this.#noteFailure(error);
    }
  }

  async #tryRewrite(segment: number): Promise<void> {
    try {
      await this.#rewrite(segment);
      this.#failed.delete(segment);
      this.#failure = undefined;
    } catch (cause) {
      const error = toCopysetError(cause);
      if (error.kind === 'bug' || this.#mustStop(error)) throw error;
      this.#failed.set(segment, this.#deps.ledger.segment(segment)?.liveBytes ?? 0);
      this.#noteFailure(error);
    }
  }

  #noteFailure(error: CopysetError): void {
    this.#failure = error;
    this.#retryAtMs = this.#deps.clock.monotonicMs() + retryAfterMs;
    this.#deps.onProblem(error);
  }

  /** Whether the error means that compaction must stop. Such errors are reported elsewhere. */
  #mustStop(error: CopysetError): boolean {
    return this.#closing.signal.aborted || isCopysetError(error, 'volume.gone', 'volume.retired', 'closed');
  }

  /**
   * Chooses the next segment to compact. A segment whose compaction failed is skipped until its live data changes or
   * a retry is due. A segment is also skipped while there is no space to copy its live data.
   */
  async #victim(): Promise<SegmentAccount | undefined> {
    const { disk, ledger, limits, writer } = this.#deps;
    if (this.#closing.signal.aborted || !this.#isNeeded()) return undefined;
    const { freeBytes } = await disk.space();
    const avoided = ({ segment, liveBytes }: SegmentAccount) =>
      this.#failed.get(segment) === liveBytes || (liveBytes > 0 && liveBytes + limits.spareBytes > freeBytes);
    const groupBytes = Math.min(limits.batchBytes, maxBatchFrames * alignBytes);
    const paddingOf = paddingOfRewrite({ groupBytes, maxPaddingBytes: writer.alignBytes - alignBytes });
    const victim = pickVictim(ledger.segments, { minShare: this.#minShare(), avoided, paddingOf });
    this.#groupsSinceSearch = 0;
    this.#stuckAtBytes = victim === undefined && freeBytes < limits.headroomBytes ? freeBytes : 0;
    return victim;
  }

  async #rewrite(segment: number): Promise<void> {
    const { disk, identity, ledger, log, writer } = this.#deps;
    await log.seal(segment);
    const segmentBytes = ledger.segment(segment)?.bytes ?? 0;
    const { records } = await readSealed(disk, identity, { segment, segmentBytes });
    if (ledger.segment(segment)?.liveBytes !== 0) await this.#copyNeeded(segment, await ledger.neededAmong(records));
    const unlisted = await ledger.neededIn(segment);
    if (unlisted.length > 0) await this.#copyNeeded(segment, unlisted);
    if (ledger.segment(segment) === undefined) return; // The segment was lost in the meantime.
    assert(ledger.segment(segment)?.liveBytes === 0, `segment ${segment} is not needed`);
    if (this.#hasCopiedDamage || holdsSequence(records, log.position)) await this.#savePosition();
    if (await this.#mayHaveUnknownFrames(segment)) return await this.#leaveForNextStart(segment);
    await this.#remove(segment);
    // A refused put can leave an empty segment. If its removal counted as freed space, the put would be repeated
    // forever.
    if (segmentBytes > alignUp(segmentHeaderBytes, writer.alignBytes)) {
      this.#removals += 1;
      this.#waiting.release(true);
    }
    await ledger.segmentRemoved(segment, recordsIn(records));
  }

  /** A truncated file that was put back has blocks that the ledger lacks, and they may be the only copies. */
  async #mayHaveUnknownFrames(segment: number): Promise<boolean> {
    const entry = await this.#deps.disk.stat(segmentPath(segment));
    const account = this.#deps.ledger.segment(segment);
    return account === undefined || account.wasCut === true || (entry !== undefined && entry.bytes > account.bytes);
  }

  async #leaveForNextStart(segment: number): Promise<void> {
    const { log, segments, guard } = this.#deps;
    await log.segmentLost(segment);
    segments.drop(segment);
    guard.forget(segment);
  }

  async #savePosition(): Promise<void> {
    const { positionFile, ledger, log } = this.#deps;
    const { segment = 0, bytes = 0 } = ledger.segments.findLast(({ liveBytes }) => liveBytes > 0) ?? {};
    try {
      await positionFile.save({ sequence: log.position, segment, syncedBytes: bytes });
      this.#hasCopiedDamage = false;
    } catch (error) {
      // A full disk must not prevent the deletion of a segment.
      if (!isCopysetError(error, 'disk.full')) throw error;
    }
  }

  async #copyNeeded(segment: number, frames: Iterable<Frame>): Promise<void> {
    const file = await this.#deps.disk.open(segmentPath(segment), 'read');
    try {
      for (const batch of this.#batches(frames)) {
        throwIfAborted(this.#closing.signal);
        await this.#copyBatch(file, batch);
        await this.#pause(totalFrameBytes(batch));
      }
    } finally {
      await file.close();
    }
  }

  *#batches(frames: Iterable<Frame>): Iterable<readonly Frame[]> {
    let [batch, bytes]: [Frame[], number] = [[], 0];
    for (const frame of frames) {
      if (!this.#deps.ledger.isNeeded(frame)) continue;
      batch.push(frame);
      bytes += frameBytesOf(frame);
      const growth = Math.min(maxBatchGrowth, 1 / this.#slack ** 2);
      if (batch.length < maxBatchFrames && bytes < this.#deps.limits.batchBytes * growth) continue;
      yield batch;
      batch = [];
      bytes = 0;
    }
    if (batch.length > 0) yield batch;
  }

  /** Reads everything before appending, so that the copies form one group with little padding. */
  async #copyBatch(file: DiskFile, batch: readonly Frame[]): Promise<void> {
    const reads = await Promise.allSettled(batch.map((frame) => this.#readVerified(file, frame)));
    const copies = batch.map((frame, at) => {
      const read = reads[at];
      return read?.status === 'fulfilled' ? this.#copy(frame, read.value) : Promise.reject(read?.reason);
    });
    for (const copy of await Promise.allSettled(copies)) if (copy.status === 'rejected') throw copy.reason;
  }

  async #copy(frame: Frame, { stored, isWhole }: ReadFrame): Promise<void> {
    if (!isWhole) {
      this.#hasCopiedDamage = true;
      if (this.#deps.ledger.isNeeded(frame)) this.#reportDamage(frame);
    }
    await this.#deps.log.move(frame, stored);
    // The buffer has lived through a sync, so only a full collection would free it.
    freeIfWhole(stored);
  }

  /** Damage counts only if two reads agree on it, because the copy of a bad read would replace an intact block. */
  async #readVerified(file: DiskFile, frame: Frame): Promise<ReadFrame> {
    if (frame.kind === 'tombstone') return { stored: emptyBytes, isWhole: true };
    const { disk, identity } = this.#deps;
    const expected = { address: decodeAddress(frame.address), volumeId: identity.volumeId };
    const first = await this.#read(file, frame);
    if (findDamage(first, expected) === undefined) return { stored: first, isWhole: true };
    const stored = await this.#read(file, frame);
    const isWhole = findDamage(stored, expected) === undefined;
    if (isWhole || equalBytes(first, stored)) return { stored, isWhole };
    this.#reportDamage(frame);
    throw new CopysetError('disk.io', `two reads of ${disk.root}/${segmentPath(frame.segment)} differ; check the disk`);
  }

  async #read(file: DiskFile, frame: Frame): Promise<Uint8Array> {
    const stored = new Uint8Array(frame.storedBytes);
    try {
      // If the file was cut short, the rest of the block is zeros and fails verification.
      await file.read(stored, frame.position + frameHeaderBytes);
      return stored;
    } catch (error) {
      this.#reportDamage(frame);
      throw error;
    }
  }

  /** The sidecar is deleted first, because a crash in between is then harmless: the next start scans the segment. */
  async #remove(segment: number): Promise<void> {
    const { disk, guard, segments } = this.#deps;
    await guard.check(disk);
    await disk.remove(sidecarPath(segment));
    await disk.remove(segmentPath(segment));
    await disk.syncDirectory(segmentsPath).catch(guard.syncFailed);
    segments.drop(segment);
    guard.forget(segment);
  }

  async #pause(bytes: number): Promise<void> {
    const ms = (bytes / this.#deps.limits.bytesPerSecond) * 1000 * this.#slack ** 2;
    if (ms > 0) await this.#deps.clock.sleep(ms, { signal: this.#closing.signal });
  }
}

function holdsSequence(records: Buffer, sequence: number): boolean {
  for (let at = 0; at < records.byteLength; at += recordBytes) if (sequenceAt(records, at) === sequence) return true;
  return false;
}

function totalFrameBytes(frames: readonly Frame[]): number {
  return frames.reduce((sum, frame) => sum + frameBytesOf(frame), 0);
}

export type CompactionBounds = {
  /** Compaction starts when garbage exceeds both this fraction of the live data and `minGarbageBytes`. */
  readonly maxGarbageShare: number;
  /** Less garbage than this is ignored, so that a small volume is not compacted all the time. */
  readonly minGarbageBytes: number;
};

export type CompactionNeed = {
  /** Segments in which garbage makes up less than this fraction are skipped. */
  readonly minShare: number;
  /** Whether a segment cannot be compacted now. */
  readonly avoided: (account: SegmentAccount) => boolean;
  /** The padding that copying this much live data would add. A segment with less garbage is not worth compacting. */
  readonly paddingOf: (liveBytes: number) => number;
};

/**
 * Returns a function that estimates the padding that a compaction adds. Every group is padded. Three more paddings
 * allow for a short last group, a group that is split at the end of a segment, and the header of a new segment.
 */
export function paddingOfRewrite(group: { readonly groupBytes: number; readonly maxPaddingBytes: number }) {
  return (liveBytes: number): number =>
    liveBytes === 0 ? 0 : group.maxPaddingBytes * (3 + Math.ceil(liveBytes / group.groupBytes));
}

/** When space has just become low, a volume copies at most one byte to free one. */
const minShareWhenLow = 1 / 2;
/** An idle volume copies at most three bytes to free one. */
const minShareWhenIdle = 1 / 4;

/** Whether compaction is necessary. This check must be fast, because it runs after every group. */
export function needsCompaction(
  bytes: { garbageBytes: number; neededBytes: number },
  bounds: CompactionBounds,
): boolean {
  return bytes.garbageBytes > Math.max(bounds.minGarbageBytes, bytes.neededBytes * bounds.maxGarbageShare);
}

/** Returns the segment with the most garbage among those that are worth compacting. */
export function pickVictim(segments: readonly SegmentAccount[], need: CompactionNeed): SegmentAccount | undefined {
  return segments
    .filter((account) => isWorthIt(account, need) && !need.avoided(account))
    .reduce<SegmentAccount | undefined>(withMoreGarbage, undefined);
}

function isWorthIt(account: SegmentAccount, { minShare, paddingOf }: CompactionNeed): boolean {
  return garbageBytesOf(account) > Math.max(account.bytes * minShare, paddingOf(account.liveBytes));
}

function withMoreGarbage(best: SegmentAccount | undefined, next: SegmentAccount): SegmentAccount {
  return best === undefined || garbageBytesOf(next) > garbageBytesOf(best) ? next : best;
}
