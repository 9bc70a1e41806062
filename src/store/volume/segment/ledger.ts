/**
 * The in-memory state of a volume: the newest frame of each address, and the live bytes of each segment. The ledger
 * does no I/O. Changes are recorded here after they have become durable.
 *
 * A frame is live if it is the newest put of its address. The newest tombstone of an address is also live as long as
 * any segment has an older put of that address, because that put would otherwise reappear at the next start.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { decodeAddress, encodeAddress } from '../../../contracts/storage/block-address.ts';
import { indexBytesPerBlock } from '../../../contracts/storage/memory-needs.ts';
import type { BlockStat, ListQuery } from '../volume.ts';
import type { BlockIndex, IndexQuery } from './block-index.ts';
import { Contents } from './contents.ts';
import {
  type Frame,
  frameBytesOf,
  type IndexRecord,
  isPutAt,
  maxStale,
  readRecord,
  recordBytes,
  recordsIn,
  segmentAt,
  segmentHeaderBytes,
  sequenceAt,
  storedBytesAt,
} from './format.ts';
import { IndexBuilder } from './index-builder.ts';
import { IndexSteps, recordsPerCheck, visiting, type Work } from './index-steps.ts';

export type SegmentAccount = {
  readonly segment: number;
  /** Size of the file. */
  readonly bytes: number;
  readonly sidecarBytes: number;
  readonly sealed: boolean;
  /** Whether the file was found to be too short. It may be complete again by now. */
  readonly wasCut?: boolean;
  /** Size of the live frames. */
  readonly liveBytes: number;
};

type Account = { -readonly [Key in keyof SegmentAccount]: SegmentAccount[Key] };

export type LoadedSegment = { readonly account: Omit<SegmentAccount, 'liveBytes'>; readonly records: Buffer };

/** It is called often while a volume opens, with the number of records read so far. It may throw to end the opening. */
export type OnOpening = (records: number) => void;

/** A segment with less garbage than this fraction is not worth copying, even on a full volume. */
export const minReclaimedShare = 1 / 16;

/** Builds a ledger from segments that come in any order. It keeps none of their buffers. */
export class LedgerLoader {
  readonly #builder = new IndexBuilder();
  readonly #accounts: LoadedSegment['account'][] = [];
  readonly #steps: IndexSteps;
  readonly #onOpening: OnOpening | undefined;
  #records = 0;

  constructor(clock: Clock, onOpening?: OnOpening) {
    this.#steps = new IndexSteps(clock);
    this.#onOpening = onOpening;
  }

  async add({ account, records }: LoadedSegment): Promise<void> {
    this.#accounts.push(account);
    this.#records += records.byteLength / recordBytes;
    await this.run(this.#builder.add(records));
  }

  async finish(): Promise<Ledger> {
    await this.run(this.#builder.sort());
    const ledger = new Ledger(this.#builder.index(), this.#steps);
    await this.run(ledger.load(this.#accounts.sort((left, right) => left.segment - right.segment)));
    return ledger;
  }

  /** Runs a part of the opening in steps. */
  async run(work: Work): Promise<void> {
    const report = () => this.#onOpening?.(this.#records);
    report();
    await this.#steps.run(work, report);
  }
}

export class Ledger {
  readonly #steps: IndexSteps;
  readonly contents: Contents;
  readonly #index: BlockIndex;
  readonly #accounts = new Map<number, Account>();
  #blocks = 0;
  #liveFrames = 0;
  #storedBytes = 0;
  #segmentBytes = 0;
  #sidecarBytes = 0;
  #neededBytes = 0;
  #reclaimableBytes = 0;

  constructor(index: BlockIndex, steps: IndexSteps) {
    this.#index = index;
    this.#steps = steps;
    this.contents = new Contents(index, steps);
  }

  /** Counts what the index had when it was built. Only `LedgerLoader` calls this. */
  *load(accounts: readonly LoadedSegment['account'][]): Work {
    yield* visiting(accounts, ({ segment, bytes, sidecarBytes, sealed }) =>
      this.#open({ segment, bytes, sidecarBytes, sealed, liveBytes: 0 }),
    );
    for (const run of this.#index.runs()) {
      for (let at = 0; at < run.byteLength; at += recordBytes) {
        const kind = isPutAt(run, at) ? 'put' : 'tombstone';
        this.#count({ kind, segment: segmentAt(run, at), storedBytes: storedBytesAt(run, at) }, 1);
        if (kind === 'put') this.contents.found(sequenceAt(run, at));
      }
      yield run.byteLength / recordBytes;
    }
  }

  /** The number of deleted blocks that the index must remember, because their frames still exist. */
  get tombstones(): number {
    return this.#liveFrames - this.#blocks;
  }

  get blocks(): number {
    return this.#blocks;
  }

  get indexBytes(): number {
    return this.#liveFrames * indexBytesPerBlock;
  }

  /** Total size of the stored blocks. */
  get storedBytes(): number {
    return this.#storedBytes;
  }

  /** Total size of the segment files. */
  get usedBytes(): number {
    return this.#segmentBytes + this.#sidecarBytes;
  }

  /** Total size of the live frames. */
  get neededBytes(): number {
    return this.#neededBytes;
  }

  /** Size of garbage and padding. */
  get garbageBytes(): number {
    return this.#segmentBytes - this.#accounts.size * segmentHeaderBytes - this.#neededBytes;
  }

  /** The garbage of the segments that are worth copying. */
  get reclaimableBytes(): number {
    return this.#reclaimableBytes;
  }

  get segmentCount(): number {
    return this.#accounts.size;
  }

  /** All segments, sorted by number, so the newest segment comes last. */
  get segments(): readonly SegmentAccount[] {
    return [...this.#accounts.values()];
  }

  segment(number: number): SegmentAccount | undefined {
    return this.#accounts.get(number);
  }

  /** The current put of the address, if there is one. */
  find(address: Uint8Array): IndexRecord | undefined {
    const record = this.#index.get(address);
    return record?.kind === 'put' ? record : undefined;
  }

  /** Whether this frame is the newest of its address and live. */
  isNeeded(frame: Frame): boolean {
    const record = this.#index.get(frame.address);
    return record !== undefined && isAt(record, frame);
  }

  /** Implements `Volume.list`. */
  async list({ after, partition, limit }: ListQuery, { signal }: CallOptions = {}): Promise<BlockStat[]> {
    const found: BlockStat[] = [];
    const work = this.#scan({ after: after && encodeAddress(after), partition }, (run, at) => {
      if (found.length < limit && isPutAt(run, at)) found.push(statOf(readRecord(run, at)));
      return found.length < limit;
    });
    await this.#steps.run(work, () => throwIfAborted(signal));
    return found;
  }

  /** Visits the records in address order until `visit` returns false. */
  *#scan(query: IndexQuery, visit: (run: Buffer, at: number) => boolean): Work {
    for (const run of this.#index.runs(query)) {
      for (let at = 0; at < run.byteLength; at += recordBytes) if (!visit(run, at)) return;
      yield run.byteLength / recordBytes;
    }
  }

  segmentOpened(segment: number): void {
    assert(!this.#accounts.has(segment), `segment ${segment} is new`);
    this.#open({ segment, bytes: segmentHeaderBytes, sidecarBytes: 0, sealed: false, liveBytes: 0 });
  }

  /** Records the new size of the file. */
  segmentPadded(segment: number, bytes: number): void {
    const account = this.#account(segment);
    this.#segmentBytes += bytes - account.bytes;
    this.#reclaimableBytes -= reclaimableBytesOf(account);
    account.bytes = bytes;
    this.#reclaimableBytes += reclaimableBytesOf(account);
  }

  segmentSealed(segment: number): void {
    this.#account(segment).sealed = true;
  }

  sidecarWritten(segment: number, bytes: number): void {
    const account = this.#account(segment);
    this.#sidecarBytes += bytes - account.sidecarBytes;
    account.sidecarBytes = bytes;
  }

  /** Returns the frames among these records that are live. Some may be garbage by the time it returns. */
  async neededAmong(records: Buffer): Promise<readonly Frame[]> {
    const needed: Frame[] = [];
    const keepIfNeeded = (frame: Frame) => {
      if (this.isNeeded(frame)) needed.push(frame);
    };
    await this.#steps.run(visiting(recordsIn(records), keepIfNeeded));
    return needed;
  }

  /** Works like `neededAmong` for a sealed segment whose records are lost. This scans the whole index. */
  async neededIn(segment: number): Promise<readonly Frame[]> {
    if (!this.segment(segment)?.liveBytes) return [];
    const needed: Frame[] = [];
    const work = this.#scan({}, (run, at) => {
      if (segmentAt(run, at) === segment) needed.push(readRecord(run, at));
      return true;
    });
    await this.#steps.run(work);
    return needed.sort((left, right) => left.position - right.position);
  }

  /** Records a frame that has become durable. The frame must be newer than all other frames of its address. */
  appended(frame: Frame): void {
    this.#grow(frame);
    const before = this.#index.get(frame.address);
    if (before !== undefined) this.#count(before, -1);
    const superseded = before?.kind === 'put' ? before.sequence : undefined;
    this.contents.written(frame.sequence, { isPut: frame.kind === 'put', superseded });
    const stale = (before?.stale ?? 0) + (before?.kind === 'put' ? 1 : 0);
    if (frame.kind === 'put' || stale > 0) this.#remember({ ...frame, stale: Math.min(stale, maxStale) });
  }

  /** Records that the frame `from` was durably copied to `to`. The copy becomes live only if `from` is still live. */
  moved(from: Frame, to: Frame): void {
    this.#grow(to);
    const record = this.#index.get(to.address);
    if (record === undefined) return;
    const moves = isAt(record, from);
    if (moves) this.#count(record, -1);
    const one = to.kind === 'put' ? 1 : 0;
    const stale = record.stale === maxStale ? maxStale : record.stale + one;
    if (moves) this.#remember({ ...to, stale });
    else this.#index.set({ ...record, stale });
  }

  /** Calls `moved` for each frame and its copy, unless the copy's segment is lost meanwhile. */
  async allMoved(frames: readonly Frame[], copies: readonly Frame[]): Promise<void> {
    const work = visiting(copies.entries(), ([at, copy]) => {
      if (this.#accounts.has(copy.segment)) this.moved(frames[at] as Frame, copy);
    });
    await this.#steps.run(work);
  }

  /** Call this when a segment without live frames was deleted durably. */
  async segmentRemoved(segment: number, frames: Iterable<Frame>): Promise<void> {
    assert(!this.segment(segment)?.liveBytes, `segment ${segment} is not needed`);
    this.#close(segment);
    const work = visiting(frames, ({ kind, address }) => {
      if (kind === 'put') this.#decrementStale(address);
    });
    await this.#steps.run(work);
  }

  /** Call this when a segment disappeared with its content. */
  async segmentLost(segment: number): Promise<void> {
    // A merge may still be recording its copies in this segment.
    while (this.segment(segment)?.liveBytes) await this.segmentCut(segment, 0);
    this.#close(segment);
  }

  /** Call this when a segment has lost everything after its first `bytes`. */
  async segmentCut(segment: number, bytes: number): Promise<void> {
    this.#account(segment).wasCut = true;
    const needed = await this.neededIn(segment);
    await this.#steps.run(this.#lose(needed.filter((frame) => frame.position + frameBytesOf(frame) > bytes)));
    if (this.#accounts.has(segment)) this.segmentPadded(segment, Math.max(segmentHeaderBytes, bytes));
  }

  /** Each step counts as a loss, because a comparison that began after an earlier step misses its blocks. */
  *#lose(frames: readonly Frame[]): Work {
    for (let from = 0; from < frames.length; from += recordsPerCheck) {
      const part = frames.slice(from, from + recordsPerCheck);
      const lost = part.filter((frame) => this.isNeeded(frame));
      for (const { address } of lost) this.dropped(address);
      if (lost.some(({ kind }) => kind === 'put')) this.contents.losses += 1;
      yield part.length;
    }
  }

  /** Removes an address without a tombstone. */
  dropped(address: Uint8Array): void {
    const record = this.#index.get(address);
    if (record === undefined) return;
    this.#count(record, -1);
    this.#index.delete(address);
    if (record.kind === 'put') this.contents.dropped(record.sequence);
  }

  #decrementStale(address: Uint8Array): void {
    const record = this.#index.get(address);
    if (record === undefined || record.stale === 0 || record.stale === maxStale) return;
    const stale = record.stale - 1;
    if (record.kind === 'tombstone' && stale === 0) this.dropped(address);
    else this.#index.set({ ...record, stale });
  }

  #remember(record: IndexRecord): void {
    this.#count(record, 1);
    this.#index.set(record);
  }

  #count(frame: Pick<Frame, 'kind' | 'segment' | 'storedBytes'>, times: 1 | -1): void {
    const bytes = times * frameBytesOf(frame);
    const account = this.#account(frame.segment);
    this.#reclaimableBytes -= reclaimableBytesOf(account);
    account.liveBytes += bytes;
    this.#reclaimableBytes += reclaimableBytesOf(account);
    this.#neededBytes += bytes;
    this.#liveFrames += times;
    if (frame.kind !== 'put') return;
    this.#blocks += times;
    this.#storedBytes += times * frame.storedBytes;
  }

  #grow(frame: Frame): void {
    this.segmentPadded(frame.segment, frame.position + frameBytesOf(frame));
  }

  #open(account: Account): void {
    this.#accounts.set(account.segment, account);
    this.#segmentBytes += account.bytes;
    this.#reclaimableBytes += reclaimableBytesOf(account);
    this.#sidecarBytes += account.sidecarBytes;
  }

  #close(segment: number): void {
    const account = this.#accounts.get(segment);
    if (account === undefined) return;
    this.#segmentBytes -= account.bytes;
    this.#sidecarBytes -= account.sidecarBytes;
    this.#reclaimableBytes -= reclaimableBytesOf(account);
    this.#accounts.delete(segment);
  }

  #account(segment: number): Account {
    const account = this.#accounts.get(segment);
    if (account === undefined) throw new CopysetError('bug', `segment ${segment} has no account`);
    return account;
  }
}

function isAt(record: Frame, frame: Frame): boolean {
  return record.segment === frame.segment && record.position === frame.position;
}

export function statOf({ address, storedBytes, writtenAtMs }: Frame): BlockStat {
  return { address: decodeAddress(address), storedBytes, writtenAtMs };
}

export function reclaimableBytesOf(account: SegmentAccount | undefined): number {
  if (account === undefined) return 0;
  const garbageBytes = garbageBytesOf(account);
  return garbageBytes > account.bytes * minReclaimedShare ? garbageBytes : 0;
}

/** Garbage and padding in bytes. */
export function garbageBytesOf({ bytes, liveBytes }: SegmentAccount): number {
  return bytes - segmentHeaderBytes - liveBytes;
}
