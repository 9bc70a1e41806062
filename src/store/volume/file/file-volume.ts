/**
 * A volume that stores blocks in append-only segment files in a directory. It implements volume.ts by combining the
 * ledger (current state), the append log (writes), the open segments (reads) and the compactor (reclaiming space).
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { alignUp, equalBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { directAlignBytes } from '../../../base/memory/aligned-memory.ts';
import { type BlockMemory, give, holdDuring } from '../../../base/memory/block-memory.ts';
import { libc } from '../../../base/os/libc.ts';
import { KiB } from '../../../base/units.ts';
import { type BlockAddress, encodeAddress } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { LimitedDisk } from '../../disk/calls.ts';
import type { DiskFile, DiskLock, DiskSpace } from '../../disk/disk.ts';
import { DeleteGate, type DeleteToken } from '../delete-gate.ts';
import type { VolumeIdentity } from '../identity.ts';
import type { BlockPlace, OpenFileRange, PageCache } from '../page-cache.ts';
import { decodeFrameHeader, type Frame, frameHeaderBytes, segmentSeed } from '../segment/format.ts';
import { type Ledger, statOf } from '../segment/ledger.ts';
import type { SealedBlock, StoredRange } from '../stored-form.ts';
import type {
  BlockStat,
  DeleteOptions,
  ListQuery,
  PutOptions,
  ReadOptions,
  StatOptions,
  Volume,
  VolumeContents,
  VolumeUsage,
} from '../volume.ts';
import type { AppendLog } from './append-log.ts';
import type { Compactor } from './compactor.ts';
import { type VolumeGuard, volumeGone } from './guard.ts';
import type { OpenSegments } from './open-segments.ts';
import { segmentPath, segmentsPath } from './paths.ts';
import type { SegmentWatch } from './segment-watch.ts';

export type FileVolumeDependencies = {
  /** The disk for reads and checks. The log and the compactor use the same device with their own concurrency limits. */
  readonly disk: LimitedDisk;
  readonly identity: VolumeIdentity;
  readonly ledger: Ledger;
  readonly guard: VolumeGuard;
  readonly segments: OpenSegments;
  readonly log: AppendLog;
  readonly compactor: Compactor;
  readonly watch: SegmentWatch;
  readonly memory: BlockMemory;
  readonly lock: DiskLock;
  readonly reserveBytes: number;
  /** Whether the disk supports direct I/O. */
  readonly canDirect: boolean;
};

/** For a smaller block, opening its segment again costs more than the copy from the page cache. */
const minDirectReadBytes = 512 * KiB;

export class FileVolume implements Volume, PageCache {
  readonly pageCache: PageCache = this;
  readonly identity: VolumeIdentity;
  readonly #deps: FileVolumeDependencies;
  readonly #deleteGate = new DeleteGate();
  #closing: Promise<void> | undefined;

  constructor(deps: FileVolumeDependencies) {
    this.#deps = deps;
    this.identity = deps.identity;
  }

  get id(): VolumeId {
    return this.identity.volumeId;
  }

  get blocks(): number {
    return this.#deps.ledger.blocks;
  }

  get contents(): VolumeContents {
    return this.#deps.ledger.contents;
  }

  compactionFailure(): CopysetError | undefined {
    return this.#deps.compactor.failure;
  }

  get position(): number {
    return this.#deps.log.position;
  }

  /** Whether the volume has the block, according to the index in memory. */
  has(address: BlockAddress): boolean {
    return this.#find(address) !== undefined;
  }

  async put(block: SealedBlock, options: PutOptions = {}): Promise<'stored' | 'present'> {
    const { compactor, log } = this.#deps;
    if (options.isDecoy === true) {
      this.#admit(options);
      await raceAbort(
        holdDuring(block.payload, () => log.imitatePut(block)),
        options.signal,
      );
      return 'present';
    }
    for (;;) {
      const { removals } = compactor;
      try {
        return await this.#put(block, options);
      } catch (error) {
        if (!isCopysetError(error, 'disk.full') || !(await compactor.reclaimSpace(removals, options))) throw error;
      }
    }
  }

  async #put(block: SealedBlock, options: PutOptions): Promise<'stored' | 'present'> {
    this.#admit(options);
    const { ledger, log, guard } = this.#deps;
    const { address } = block;
    if (guard.retired !== undefined) throw guard.retired;
    this.#deleteGate.recordPut(address);
    for (;;) {
      const pending = options.replace === true ? undefined : log.pendingOf(address);
      if (pending?.kind === 'put') {
        await raceAbort(pending.done, options.signal);
        return 'present';
      }
      const isWritten = options.replace === true || pending !== undefined;
      const frame = isWritten ? undefined : ledger.find(block.encodedAddress);
      if (frame === undefined) {
        await raceAbort(
          holdDuring(block.payload, () => log.put(block)),
          options.signal,
        );
        return 'stored';
      }
      if (await this.#confirm(frame, options)) return 'present';
    }
  }

  async read(address: BlockAddress, range?: StoredRange, options: ReadOptions = {}): Promise<Uint8Array> {
    this.#admit(options);
    assert(range === undefined || (0 <= range.from && range.from <= range.to), 'a range from its start to its end');
    for (;;) {
      const frame = this.#find(address);
      if (frame === undefined) {
        throw new CopysetError('block.missing', `block ${address.name} is not on volume ${this.id}`);
      }
      const read = await this.#readFrame(frame, range, options);
      if (read !== undefined) return read;
    }
  }

  placeOf(address: BlockAddress): BlockPlace | undefined {
    const frame = this.#find(address);
    return frame === undefined ? undefined : this.#placeOf(frame);
  }

  async load(address: BlockAddress, { from, to }: StoredRange, options: CallOptions = {}): Promise<boolean> {
    this.#admit(options);
    const frame = this.#find(address);
    if (frame === undefined || to > frame.storedBytes) return false;
    const position = frame.position + frameHeaderBytes + from;
    const load = async (file: DiskFile) => (await file.load?.(position, to - from, options)) === true;
    try {
      return await this.#deps.segments.use(frame.segment, load, options);
    } catch (error) {
      if (isCopysetError(error, 'disk.not_found', 'disk.io')) return false;
      throw error;
    }
  }

  fileRange(address: BlockAddress, { from, to }: StoredRange): OpenFileRange | undefined {
    const frame = this.#closing === undefined ? this.#find(address) : undefined;
    if (frame === undefined || to > frame.storedBytes) return undefined;
    const open = this.#deps.segments.fileRange(frame.segment, frame.position + frameHeaderBytes + from, to - from);
    // A compaction keeps the sequence number, and any damage.
    return open && { ...open, isObsolete: () => this.#find(address)?.sequence !== frame.sequence };
  }

  readNow(address: BlockAddress, from: number, into: Uint8Array): boolean {
    const frame = this.#closing === undefined ? this.#find(address) : undefined;
    if (frame === undefined || from + into.byteLength > frame.storedBytes) return false;
    return this.#deps.segments.readNow(frame.segment, into, frame.position + frameHeaderBytes + from);
  }

  async stat(address: BlockAddress, options: StatOptions = {}): Promise<BlockStat | undefined> {
    this.#admit(options);
    const { guard, disk } = this.#deps;
    if (options.keep === true) await this.#keep(address, options);
    for (let frame = this.#find(address); frame !== undefined; frame = this.#find(address)) {
      if (await this.#confirm(frame, options)) return statOf(frame);
    }
    await guard.check(disk, options);
    return undefined;
  }

  /** Works like `stat`, but checks the volume's directory once, instead of once for each missing block. */
  async hasCopies(addresses: readonly BlockAddress[], options: CallOptions): Promise<readonly boolean[]> {
    this.#admit(options);
    const answers: boolean[] = [];
    for (const address of addresses)
      answers.push(this.has(address) && (await this.stat(address, options)) !== undefined);
    if (answers.includes(false)) await this.#deps.guard.checkQuickly(this.#deps.disk, options);
    return answers;
  }

  /**
   * Fences later deletes and waits for the writes of the block that are queued, so that the ledger shows their result.
   */
  async #keep(address: BlockAddress, { signal }: CallOptions): Promise<void> {
    const { log, guard } = this.#deps;
    this.#deleteGate.recordPut(address);
    const pending = log.pendingOf(address);
    if (pending !== undefined) await raceAbort(Promise.allSettled([pending.done]), signal);
    if (guard.retired !== undefined) throw guard.retired;
  }

  async deleteToken(options: CallOptions = {}): Promise<DeleteToken> {
    this.#admit(options);
    return this.#deleteGate.issueToken();
  }

  /** On a retired volume nothing is written: the block is only removed from memory until the next start. */
  async delete(address: BlockAddress, options: DeleteOptions): Promise<boolean> {
    this.#admit(options);
    const { log, ledger, guard } = this.#deps;
    const pending = log.pendingOf(address);
    if (pending?.kind === 'delete') await raceAbort(pending.done, options.signal);
    const isThere = pending === undefined ? this.#find(address) !== undefined : pending.kind === 'put';
    if (!isThere || !this.#deleteGate.allowsDelete(address, options.token)) return false;
    if (guard.retired === undefined) await raceAbort(log.delete(address), options.signal);
    else ledger.dropped(encodeAddress(address));
    return true;
  }

  async list(query: ListQuery, options: CallOptions = {}): Promise<readonly BlockStat[]> {
    this.#admit(options);
    await this.#deps.guard.check(this.#deps.disk, options);
    return await this.#deps.ledger.list(query, options);
  }

  async usage(options: CallOptions = {}): Promise<VolumeUsage> {
    this.#admit(options);
    const { guard, disk, ledger, compactor, reserveBytes } = this.#deps;
    await guard.check(disk.urgent, options);
    const { freeBytes, totalBytes, device, disks } = await this.#space(options);
    const reclaimableBytes = compactor.reclaimableBytes(freeBytes);
    return {
      blocks: ledger.blocks,
      liveBytes: ledger.storedBytes,
      usedBytes: ledger.usedBytes,
      indexBytes: ledger.indexBytes,
      freeBytes: Math.max(0, freeBytes + reclaimableBytes - reserveBytes),
      reclaimableBytes,
      device,
      disks,
      totalBytes,
    };
  }

  /** Reads the disk's free space. The root directory may have disappeared since it was last checked. */
  async #space(options: CallOptions): Promise<DiskSpace> {
    const { disk } = this.#deps;
    try {
      return await disk.urgent.space(options);
    } catch (error) {
      throw isCopysetError(error, 'disk.not_found') ? volumeGone(disk.root, error) : error;
    }
  }

  async check(options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    const { guard, disk, compactor } = this.#deps;
    // A disk with a long queue of reads is busy, and must not count as offline.
    await guard.check(disk.urgent, options);
    if ((await disk.urgent.stat(segmentsPath, options)) === undefined) throw volumeGone(disk.root);
    if (guard.retired !== undefined) throw guard.retired;
    compactor.retryIfDue();
    compactor.noticeIdleness();
    this.#deps.watch.startIfDue();
  }

  /** Compacts until the garbage is within the limits. */
  async compact(options: CallOptions = {}): Promise<void> {
    this.#admit(options);
    await this.#deps.compactor.settle(options);
  }

  close(options: CallOptions = {}): Promise<void> {
    this.#closing ??= this.#close();
    return raceAbort(this.#closing, options.signal);
  }

  async #close(): Promise<void> {
    const { compactor, log, segments, lock } = this.#deps;
    await compactor.close();
    await this.#deps.watch.close();
    await log.close();
    await segments.close();
    await lock.release();
  }

  /**
   * Identifies the stored bytes of a frame. The result changes when the block is written again, because every write has
   * a unique sequence number. It also changes on any write to the segment file, even by another program.
   */
  #placeOf({ segment, position, sequence }: Frame): BlockPlace | undefined {
    const change = this.#deps.segments.changeOf(segment);
    return change === undefined ? undefined : `${sequence}:${segment}:${position}:${change}`;
  }

  #admit({ signal }: CallOptions): void {
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', `volume ${this.id} is closed`);
  }

  #find(address: BlockAddress): Frame | undefined {
    return this.#deps.ledger.find(encodeAddress(address));
  }

  /**
   * Returns undefined if the segment is gone, because its content was moved or lost. A frame that the disk cannot read
   * counts as damaged, so that repair writes the block again.
   */
  async #readFrame(
    frame: Frame,
    range: StoredRange | undefined,
    options: ReadOptions,
  ): Promise<Uint8Array | undefined> {
    const { segments, guard, disk, memory } = this.#deps;
    const read = (file: DiskFile) =>
      range === undefined
        ? this.#readWhole(file, frame, options)
        : readSpan(file, frame, { range, memory, ...options });
    try {
      return await segments.use(frame.segment, read, options);
    } catch (error) {
      if (!isCopysetError(error, 'disk.not_found', 'disk.io')) throw error;
      await guard.check(disk, options);
      if (error.code === 'disk.io') throw new CopysetError('block.damaged', error.message, { cause: error });
      await this.#lose(frame, options);
      return undefined;
    }
  }

  /**
   * Reads a whole block and also verifies its frame header. With a damaged header, this process could still find the
   * block, but the next start could not.
   */
  async #readWhole(file: DiskFile, frame: Frame, { signal, isOnce }: ReadOptions): Promise<Uint8Array> {
    const { memory, canDirect } = this.#deps;
    const length = frameHeaderBytes + frame.storedBytes;
    // Block memory is aligned only with the C library.
    const mayBeDirect = isOnce === true && canDirect && libc !== undefined && length >= minDirectReadBytes;
    const isDirect = mayBeDirect && file.cachedRange?.(frame.position, length) === undefined;
    const direct = isDirect ? await this.#readDirectly(frame, length, { signal }) : undefined;
    const bytes = direct ?? (await readInto(file, memory.take(length), frame.position, { signal }));
    const seed = segmentSeed(this.identity.incarnation, frame.segment);
    const found = decodeFrameHeader(bytes, { ...frame, seed });
    if (found !== undefined && isSameFrame(found, frame)) return bytes.subarray(frameHeaderBytes);
    give(bytes);
    throw new CopysetError('block.damaged', `the frame at ${frame.position} of segment ${frame.segment} is damaged`);
  }

  /**
   * The device fills block memory itself, so nothing is copied, and nothing is evicted from the page cache. Returns
   * undefined if the segment cannot be opened again. That says nothing about the copy: the process may be out of files.
   */
  async #readDirectly({ segment, position }: Frame, length: number, options: CallOptions) {
    const { disk, memory } = this.#deps;
    const skipped = position % directAlignBytes;
    const file = await disk.open(segmentPath(segment), 'read', { ...options, direct: true }).catch(throwIfBug);
    if (!file) return undefined;
    try {
      const into = memory.take(alignUp(skipped + length, directAlignBytes));
      return (await readInto(file, into, position - skipped, options)).subarray(skipped, skipped + length);
    } finally {
      // Closing waits for a read that was aborted, and cannot lose data.
      void Promise.allSettled([file.close()]);
    }
  }

  /** Whether the frame's segment is in place and has its full length. If not, the ledger is corrected. */
  async #confirm({ segment }: Frame, options: CallOptions): Promise<boolean> {
    const { guard, disk, ledger, watch } = this.#deps;
    if (await guard.leadsTo(segment, disk, options, ledger.segment(segment)?.bytes)) return true;
    await raceAbort(watch.inspect(segment), options.signal);
    return false;
  }

  /** Marks the segment of a frame as lost, unless a compaction moved the frame meanwhile. */
  async #lose(frame: Frame, { signal }: CallOptions): Promise<void> {
    const { ledger, watch } = this.#deps;
    if (ledger.isNeeded(frame)) await raceAbort(watch.lose(frame.segment), signal);
  }
}

function isSameFrame(one: Frame, other: Frame): boolean {
  const isSameWrite = one.sequence === other.sequence && one.storedBytes === other.storedBytes;
  return isSameWrite && equalBytes(one.address, other.address);
}

type Span = CallOptions & { readonly range: StoredRange; readonly memory: BlockMemory };

function readSpan(file: DiskFile, frame: Frame, { range, memory, signal }: Span): Promise<Uint8Array> {
  const from = Math.min(range.from, frame.storedBytes);
  const to = Math.min(range.to, frame.storedBytes);
  return readInto(file, memory.take(to - from), frame.position + frameHeaderBytes + from, { signal });
}

/** Returns the part of the buffer that was read, or gives the buffer back and rejects. */
async function readInto(file: DiskFile, into: Uint8Array, position: number, options: CallOptions): Promise<Uint8Array> {
  try {
    return into.subarray(0, await file.read(into, position, options));
  } catch (error) {
    give(into);
    throw error;
  }
}
