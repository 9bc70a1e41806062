/**
 * Appends all writes of a volume to its newest segment with group commit: one write and one sync cover all jobs that
 * arrived during the previous group. A job is done when its frame and the segment's name are durable and the segment's
 * path still leads to the same file. A failed group is truncated away and leaves nothing behind.
 *
 * A frame is never overwritten, and a segment's file is never reused, because a socket may hold its pages for any time
 * (docs/design/reads.md).
 *
 * The methods take no abort signal. If a caller stops waiting, its job continues, as the volume contract allows.
 */

import { CallTable } from '../../../base/async/call-table.ts';
import type { Gather } from '../../../base/async/gather.ts';
import { allDone } from '../../../base/async/promises.ts';
import { alignUp } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { addressKey, type BlockAddress } from '../../../contracts/storage/block-address.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import type { VolumeIdentity } from '../identity.ts';
import { encodeSegmentHeader, type Frame, RecordList, segmentHeaderBytes, segmentSeed } from '../segment/format.ts';
import type { Ledger } from '../segment/ledger.ts';
import type { SealedBlock } from '../stored-form.ts';
import { DecoyFile } from './decoy-file.ts';
import {
  type AdmittedJobs,
  admitJobs,
  encodeGroup,
  FreeSpace,
  groupBytes,
  type Job,
  type JobContent,
  largeFrameBytes,
  newJob,
  placeGroup,
  type ReserveLimits,
  takeGroup,
} from './group.ts';
import type { GroupWriter } from './group-writer.ts';
import { type VolumeGuard, volumeGone } from './guard.ts';
import { segmentPath, segmentsPath } from './paths.ts';
import type { PositionFile } from './position-file.ts';
import { writeSidecar } from './read-frames.ts';

export type AppendLimits = ReserveLimits & {
  /** Maximum size of a segment, except if a single block is larger. */
  readonly segmentBytes: number;
  readonly maxGroupBytes: number;
  /** The sidecar is rewritten whenever this many bytes were appended, so that little is scanned after a crash. */
  readonly checkpointBytes: number;
  readonly maxQueuedJobs: number;
  readonly maxQueuedBytes: number;
};

/** The segment that is being written. It was either created by this process or left by the previous process. */
export type ActiveSegment = {
  readonly segment: number;
  /** The initial value of the segment's checksums. */
  readonly seed: number;
  readonly file: DiskFile;
  readonly records: RecordList;
  /** The offset at which the last durable group ends and the next group starts. */
  end: number;
  /** The offset up to which the sidecar lists the frames. */
  listedEnd: number;
  nameIsDurable: boolean;
  /** The file's `changeMarker` after the last group. */
  change?: string | undefined;
};

export type AppendLogDependencies = {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly identity: VolumeIdentity;
  readonly ledger: Ledger;
  readonly guard: VolumeGuard;
  readonly writer: GroupWriter;
  readonly positionFile: PositionFile;
  readonly limits: AppendLimits;
  readonly active: ActiveSegment | undefined;
  readonly nextSegment: number;
  readonly nextSequence: number;
  /** Called after each group with the space that is left for puts, if that is known. */
  readonly onGroup: (availableBytes: number | undefined) => void;
  readonly gather: Gather | undefined;
};

/**
 * With this much free space beyond the reserve, an estimate is safe: no device fills it before the estimate expires.
 */
const plentyBytes = 16 * 1024 ** 3;
const spaceMaxAgeMs = 1000;
/** A sidecar up to this size is cheap enough to be written every few seconds. */
const smallSidecarBytes = 2 ** 20;
/** A segment of tiny frames is sealed early, because its sidecar is checksummed and searched in one piece. */
const maxSidecarBytes = 2 ** 23;

export class AppendLog {
  readonly #deps: AppendLogDependencies;
  readonly #queue: Job[] = [];
  /** The last unfinished put or delete of each address. */
  readonly #pending = new CallTable<Job, string>();
  readonly #firstEnd: number;
  readonly #space: FreeSpace;
  readonly #decoyFile: DecoyFile;
  #queuedBytes = 0;
  #active: ActiveSegment | undefined;
  #nextSegment: number;
  #nextSequence: number;
  #position: number;
  #lastTask: Promise<void> = Promise.resolve();
  /** The sidecar that is being written while further groups are appended. */
  #sidecarWrite: Promise<void> | undefined;
  #scheduled = false;
  #closed = false;

  constructor(deps: AppendLogDependencies) {
    this.#deps = deps;
    this.#firstEnd = alignUp(segmentHeaderBytes, deps.writer.alignBytes);
    const { disk, clock, limits } = deps;
    this.#space = new FreeSpace({
      disk,
      clock,
      plentyBytes: limits.reserveBytes + plentyBytes,
      maxAgeMs: spaceMaxAgeMs,
    });
    this.#decoyFile = new DecoyFile(disk, deps.writer);
    this.#active = deps.active;
    this.#nextSegment = deps.nextSegment;
    this.#nextSequence = deps.nextSequence;
    this.#position = deps.nextSequence - 1;
  }

  /** The sequence number of the last durable put or delete. */
  get position(): number {
    return this.#position;
  }

  /** The last unfinished put or delete of this address. */
  pendingOf(address: BlockAddress): { readonly kind: JobContent['kind']; readonly done: Promise<void> } | undefined {
    const job = this.#pending.get(addressKey(address));
    return job === undefined ? undefined : { kind: job.content.kind, done: job.done.promise };
  }

  /** Throws `busy` if too many writes are waiting. */
  put(block: SealedBlock): Promise<void> {
    return this.#write(block.address, this.#admit(newJob({ kind: 'put', block })));
  }

  /** Waits in the same queue as `put`, and writes and syncs as much, but stores nothing. */
  async imitatePut(block: SealedBlock): Promise<void> {
    const job = this.#admit({ ...newJob({ kind: 'put', block }), isDecoy: true });
    this.#enqueue(job);
    await job.done.promise;
  }

  /** Rejects with `busy` if too many writes are waiting. */
  async delete(address: BlockAddress): Promise<void> {
    await this.#write(address, this.#admit(newJob({ kind: 'delete', address })));
  }

  /** Copies a frame to the end of the log, unless it is no longer needed by then. */
  async move(from: Frame, stored: Uint8Array): Promise<void> {
    const job = newJob({ kind: 'move', from, stored });
    this.#enqueue(job);
    await job.done.promise;
  }

  /** Seals the segment if it is the active segment, which is the default. */
  seal(segment = this.#active?.segment): Promise<void> {
    return this.#runExclusive(async () => {
      if (this.#active !== undefined && this.#active.segment === segment) await this.#seal(this.#active);
    });
  }

  /** Call this if a segment was deleted by another program. Its content is lost. */
  segmentLost(segment: number): Promise<void> {
    return this.#runExclusive(() => this.#lose(segment));
  }

  /** Call this if another program has truncated a segment. Nothing more is appended to it. */
  segmentCut(segment: number, bytes: number): Promise<void> {
    return this.#runExclusive(async () => {
      // Many callers may notice the same cut, and each would scan the whole index.
      if (bytes < (this.#deps.ledger.segment(segment)?.bytes ?? 0)) await this.#lose(segment, bytes);
    });
  }

  /** Call this regularly. After a crash, a damaged block is kept only if it is known to have been complete. */
  async recordRecentFrames(): Promise<void> {
    if ((this.#active?.records.bytes.byteLength ?? 0) <= smallSidecarBytes) this.#writeSidecarIfDue(1);
    await this.#saveSyncedEnd();
  }

  /** The sidecar cannot vouch for this, because it is not synced. A failure leaves an older record, which is valid. */
  async #saveSyncedEnd(): Promise<void> {
    const { ledger, positionFile } = this.#deps;
    const newest = ledger.segment(this.#active?.segment ?? this.#nextSegment - 1);
    const synced = newest && { segment: newest.segment, syncedBytes: newest.bytes };
    await positionFile.save(synced ?? {}).catch(throwIfBug);
  }

  async close(): Promise<void> {
    this.#closed = true;
    while (this.#queue.length > 0) await this.#lastTask;
    await this.#runExclusive(async () => {
      await this.#decoyFile.close();
      await this.#saveSyncedEnd();
      const active = this.#active;
      if (active === undefined) return;
      await Promise.allSettled([this.#sidecarWrite]);
      await this.#writeSidecar(active);
      await active.file.close();
      this.#active = undefined;
    });
  }

  #admit(job: Job): Job {
    const { maxQueuedJobs, maxQueuedBytes } = this.#deps.limits;
    const fits = this.#queue.length < maxQueuedJobs && this.#queuedBytes + job.frameBytes <= maxQueuedBytes;
    if (fits || this.#queue.length === 0) return job;
    throw new CopysetError('busy', `${this.#deps.disk.root}: too many writes are waiting`);
  }

  async #write(address: BlockAddress, job: Job): Promise<void> {
    this.#enqueue(job);
    const key = addressKey(address);
    this.#pending.set(key, job);
    try {
      await job.done.promise;
    } finally {
      if (this.#pending.get(key) === job) this.#pending.delete(key);
    }
  }

  #enqueue(job: Job): void {
    if (this.#closed) throw new CopysetError('closed', `${this.#deps.disk.root}: the volume is closed`);
    this.#queue.push(job);
    this.#queuedBytes += job.frameBytes;
    if (!this.#scheduled) this.#schedule();
  }

  /** Writes one group after the other; other work can run between them. */
  #schedule(): void {
    this.#scheduled = true;
    void this.#runExclusive(async () => {
      const { gather } = this.#deps;
      if (gather !== undefined && this.#queuedBytes < largeFrameBytes) await gather(() => this.#queue.length);
      this.#scheduled = false;
      await this.#appendGroup(this.#nextGroup());
      if (this.#queue.length > 0 && !this.#scheduled) this.#schedule();
    });
  }

  #runExclusive(work: () => Promise<void>): Promise<void> {
    const done = this.#lastTask.then(work);
    this.#lastTask = done.catch(() => undefined); // The caller gets the error through `done`.
    return done;
  }

  /** Takes the jobs that the next write and sync will cover. */
  #nextGroup(): Job[] {
    const { limits, writer } = this.#deps;
    const { alignBytes } = writer;
    const wholeBytes = limits.segmentBytes - (limits.segmentBytes % alignBytes);
    const group = takeGroup(this.#queue, {
      leftBytes: wholeBytes - (this.#active?.end ?? this.#firstEnd),
      emptyBytes: wholeBytes - this.#firstEnd,
      maxGroupBytes: limits.maxGroupBytes,
      alignBytes,
    });
    for (const { frameBytes } of group) this.#queuedBytes -= frameBytes;
    return group;
  }

  async #appendGroup(group: readonly Job[]): Promise<void> {
    const [jobs, decoys] = [group.filter(({ isDecoy }) => !isDecoy), group.filter(({ isDecoy }) => isDecoy)];
    const { guard, disk, limits, onGroup } = this.#deps;
    let availableBytes: number | undefined;
    try {
      if (guard.retired !== undefined) throw guard.retired;
      const admitted = admitJobs(jobs, this.#space.estimatedBytes ?? (await this.#space.ask()), limits);
      if (decoys.length > 0) await this.#appendWithDecoys(admitted, decoys);
      else if (admitted.written.length > 0) await this.#append(admitted.written);
      for (const { done } of admitted.written) done.resolve();
      availableBytes = admitted.availableBytes;
      if (admitted.surplus.length > 0) this.#refuse(admitted.surplus, full(disk));
      this.#writeSidecarIfDue();
    } catch (error) {
      this.#space.forget();
      if (isCopysetError(error, 'disk.full')) availableBytes = 0;
      this.#refuse(jobs, isCopysetError(error, 'disk.not_found') ? volumeGone(disk.root, error) : error);
    }
    for (const { done } of decoys) done.resolve();
    onGroup(availableBytes);
    if (this.#decoyFile.end > 0) await this.#decoyFile.trim(availableBytes ?? 0);
  }

  /** Both files are synced at the same time, so that a group with decoys takes no longer than one without. */
  async #appendWithDecoys({ written, availableBytes }: AdmittedJobs, decoys: readonly Job[]): Promise<void> {
    const { identity, writer } = this.#deps;
    if (groupBytes(decoys, writer.alignBytes) <= availableBytes) {
      const position = this.#decoyFile.end;
      const frames = placeGroup(decoys, { segment: 0, position, sequence: 0, writtenAtMs: 0 }, writer.alignBytes);
      await this.#decoyFile.write(encodeGroup(decoys, frames, { position, seed: 0, volumeId: identity.volumeId }));
    }
    await allDone([this.#decoyFile.sync(), ...(written.length > 0 ? [this.#append(written)] : [])]);
  }

  /** Fails the jobs. On a full disk, deletes succeed instead, but only in memory and thus only until the next start. */
  #refuse(jobs: readonly Job[], error: unknown): void {
    for (const { content, address, done } of jobs) {
      if (content.kind === 'delete' && isCopysetError(error, 'disk.full')) {
        this.#deps.ledger.dropped(address);
        done.resolve();
      } else done.reject(error);
    }
  }

  async #append(jobs: readonly Job[]): Promise<void> {
    const { clock, identity, ledger, writer } = this.#deps;
    const { alignBytes } = writer;
    if (this.#active !== undefined && this.#active.file.changeMarker?.() !== this.#active.change)
      await this.#checkLength(this.#active);
    const active = this.#segmentFor(groupBytes(jobs, alignBytes)) ?? (await this.#newSegment());
    const { segment, seed, end: position } = active;
    const at = { segment, position, sequence: this.#nextSequence, writtenAtMs: Math.floor(clock.wallMs()) };
    const frames = placeGroup(jobs, at, alignBytes);
    this.#nextSequence += jobs.length;
    try {
      await this.#writeDurably(active, encodeGroup(jobs, frames, { position, seed, volumeId: identity.volumeId }));
    } catch (error) {
      await this.#cutOff(active);
      throw error;
    }
    const last = frames.at(-1) as Frame;
    active.end = alignUp(last.position + (jobs.at(-1) as Job).frameBytes, alignBytes);
    for (const [index, frame] of frames.entries()) this.#account(jobs[index] as Job, frame, active);
    ledger.segmentPadded(segment, active.end);
    this.#space.wrote(active.end - position);
    active.change = active.file.changeMarker?.();
  }

  /** Appending to a file that another program has truncated would restore its size, and thereby hide the loss. */
  async #checkLength({ file, segment, end }: ActiveSegment): Promise<void> {
    const bytes = await file.size();
    if (bytes < end) await this.#lose(segment, bytes);
  }

  #account({ content }: Job, frame: Frame, { records }: ActiveSegment): void {
    records.add(frame);
    if (content.kind === 'move') this.#deps.ledger.moved(content.from, frame);
    else {
      const replaced = content.kind === 'put' ? this.#deps.ledger.find(frame.address) : undefined;
      if (replaced !== undefined) this.#deps.positionFile.noteReplaced(replaced);
      this.#deps.ledger.appended(frame);
      this.#position = frame.sequence;
    }
  }

  async #writeDurably(active: ActiveSegment, pieces: readonly Uint8Array[]): Promise<void> {
    const { disk, guard, writer } = this.#deps;
    await writer.write(active.file, pieces, active.end);
    await active.file.sync().catch(guard.syncFailed);
    if (!active.nameIsDurable) await disk.syncDirectory(segmentsPath).catch(guard.syncFailed);
    active.nameIsDurable = true;
    if (await guard.leadsTo(active.segment, disk)) return;
    await this.#lose(active.segment);
    throw new CopysetError('disk.io', `${disk.root}/${segmentPath(active.segment)} was removed or replaced`);
  }

  /** Truncates a failed group, because its frames, especially tombstones, must not reappear at the next start. */
  async #cutOff(active: ActiveSegment): Promise<void> {
    if (this.#deps.guard.retired !== undefined || this.#active !== active) return;
    try {
      await active.file.truncate(active.end);
      await active.file.sync();
    } catch (error) {
      throw await this.#deps.guard.retire(error);
    }
  }

  /** Returns the active segment if the group fits into it. An empty segment accepts a group of any size. */
  #segmentFor(bytes: number): ActiveSegment | undefined {
    if (this.#active === undefined || this.#active.records.bytes.byteLength >= maxSidecarBytes) return undefined;
    const { end } = this.#active;
    return end + bytes <= this.#deps.limits.segmentBytes || end === this.#firstEnd ? this.#active : undefined;
  }

  async #newSegment(): Promise<ActiveSegment> {
    if (this.#active !== undefined) await this.#seal(this.#active);
    const { identity, ledger } = this.#deps;
    const segment = this.#nextSegment++;
    const file = await this.#createFile(segment);
    ledger.segmentOpened(segment);
    ledger.segmentPadded(segment, this.#firstEnd);
    const seed = segmentSeed(identity.incarnation, segment);
    const [end, listedEnd] = [this.#firstEnd, this.#firstEnd];
    this.#active = { segment, seed, file, records: new RecordList(), end, listedEnd, nameIsDurable: false };
    return this.#active;
  }

  /**
   * Creates a segment's file with its header. A file that a failure leaves is harmless, because it has no frames.
   */
  async #createFile(segment: number): Promise<DiskFile> {
    const { disk, clock, identity, guard, writer } = this.#deps;
    const path = segmentPath(segment);
    await guard.check(disk);
    const file = await disk.open(path, 'create-new', { direct: writer.direct });
    try {
      const createdAtMs = Math.floor(clock.wallMs());
      await writer.write(file, [encodeSegmentHeader({ ...identity, segment, createdAtMs })], 0);
      guard.expect(segment, (await disk.stat(path))?.identity ?? '');
    } catch (error) {
      await Promise.allSettled([file.close(), disk.remove(path)]);
      throw error;
    }
    return file;
  }

  async #seal(active: ActiveSegment): Promise<void> {
    this.#active = undefined;
    // Errors do not matter, because all data is durable.
    await Promise.allSettled([this.#sidecarWrite, active.file.close()]);
    await this.#writeSidecar(active);
    this.#deps.ledger.segmentSealed(active.segment);
  }

  /** Starts writing the sidecar if it is due. The next group does not wait for it, because the device would be idle. */
  #writeSidecarIfDue(afterBytes = this.#deps.limits.checkpointBytes): void {
    const active = this.#active;
    if (active === undefined || active.end - active.listedEnd < afterBytes) return;
    this.#sidecarWrite ??= this.#writeSidecar(active).finally(() => {
      this.#sidecarWrite = undefined;
    });
  }

  /** Writes the sidecar of a segment. A missing sidecar loses no data; it only makes the next start slower. */
  async #writeSidecar(active: ActiveSegment): Promise<void> {
    const { disk, identity, ledger, guard } = this.#deps;
    const { segment, end, listedEnd } = active;
    const records = active.records.bytes; // This is a snapshot; later groups add more records.
    if (end === listedEnd || guard.retired !== undefined) return;
    const [isOurs] = await Promise.allSettled([guard.leadsTo(segment, disk)]);
    if (isOurs.status === 'rejected' || !isOurs.value) return;
    const sidecarBytes = await writeSidecar(disk, identity, { segment, segmentBytes: end, records });
    ledger.sidecarWritten(segment, sidecarBytes);
    active.listedEnd = end;
  }

  /** Gives up a whole segment, or everything after its first `keptBytes`. */
  async #lose(segment: number, keptBytes?: number): Promise<void> {
    const { ledger } = this.#deps;
    const active = this.#active?.segment === segment ? this.#active : undefined;
    if (active !== undefined) this.#active = undefined;
    await Promise.allSettled([this.#sidecarWrite, active?.file.close()]);
    if (ledger.segment(segment) === undefined) return;
    ledger.segmentSealed(segment);
    if (keptBytes === undefined) await ledger.segmentLost(segment);
    else await ledger.segmentCut(segment, keptBytes);
  }
}

function full({ root }: Disk): CopysetError {
  return new CopysetError('disk.full', `${root}: the disk is full except for the reserved space`);
}
