/**
 * The in-memory state of a volume: the newest frame of each address, and the live bytes of each segment. The ledger
 * does no I/O. Changes are recorded here after they have become durable.
 *
 * A frame is live if it is the newest put of its address. The newest tombstone of an address is also live as long as
 * any segment has an older put of that address, because that put would otherwise reappear at the next start.
 */
import { assert } from '../../../base/assert.ts';
import { CopysetError } from '../../../base/errors.ts';
import { indexBytesPerBlock } from '../../../base/memory-needs.ts';
import { BlockIndex } from './block-index.ts';
import { Contents } from './contents.ts';
import {
  type Frame,
  frameBytesOf,
  type IndexRecord,
  isPutAt,
  maxStale,
  readRecord,
  segmentAt,
  segmentHeaderBytes,
  storedBytesAt,
} from './format.ts';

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

export class Ledger {
  readonly contents: Contents;
  readonly #index: BlockIndex;
  readonly #accounts = new Map<number, Account>();
  #blocks = 0;
  #liveFrames = 0;
  #storedBytes = 0;
  #segmentBytes = 0;
  #sidecarBytes = 0;
  #neededBytes = 0;

  /** Builds the ledger from all segments and their records, which may come in any order. */
  constructor(segments: readonly { readonly account: Omit<SegmentAccount, 'liveBytes'>; readonly records: Buffer }[]) {
    for (const { account } of segments) this.#open({ ...account, liveBytes: 0 });
    this.#index = new BlockIndex(segments.map(({ records }) => records));
    this.contents = new Contents(this.#index);
    this.#index.forEach((bytes, at) => {
      const kind = isPutAt(bytes, at) ? 'put' : 'tombstone';
      this.#count({ kind, segment: segmentAt(bytes, at), storedBytes: storedBytesAt(bytes, at) }, 1);
    });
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

  /** Yields the current puts in ascending address order. The ledger must not change during the iteration. */
  *ascending(query: Parameters<BlockIndex['ascending']>[0]): Iterable<IndexRecord> {
    for (const record of this.#index.ascending(query)) if (record.kind === 'put') yield record;
  }

  segmentOpened(segment: number): void {
    assert(!this.#accounts.has(segment), `segment ${segment} is new`);
    this.#open({ segment, bytes: segmentHeaderBytes, sidecarBytes: 0, sealed: false, liveBytes: 0 });
  }

  /** Records the new size of the file. */
  segmentPadded(segment: number, bytes: number): void {
    const account = this.#account(segment);
    this.#segmentBytes += bytes - account.bytes;
    account.bytes = bytes;
  }

  segmentSealed(segment: number): void {
    this.#account(segment).sealed = true;
  }

  sidecarWritten(segment: number, bytes: number): void {
    const account = this.#account(segment);
    this.#sidecarBytes += bytes - account.sidecarBytes;
    account.sidecarBytes = bytes;
  }

  /** Returns all live frames of a segment, sorted by position. This scans the whole index. */
  neededIn(segment: number): readonly Frame[] {
    const needed: Frame[] = [];
    this.#index.forEach((bytes, at) => {
      if (segmentAt(bytes, at) === segment) needed.push(readRecord(bytes, at));
    });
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

  /** Call this when a segment without live frames was deleted durably. */
  segmentRemoved(segment: number, frames: Iterable<Frame>): void {
    assert(this.#account(segment).liveBytes === 0, `segment ${segment} is not needed`);
    this.#close(segment);
    for (const frame of frames) if (frame.kind === 'put') this.#decrementStale(frame.address);
  }

  /** Call this when a segment disappeared with its content. */
  segmentLost(segment: number): void {
    this.segmentCut(segment, 0);
    this.#close(segment);
  }

  /** Call this when a segment has lost everything after its first `bytes`. */
  segmentCut(segment: number, bytes: number): void {
    const lost = this.neededIn(segment).filter((frame) => frame.position + frameBytesOf(frame) > bytes);
    for (const { address } of lost) this.dropped(address);
    if (lost.some(({ kind }) => kind === 'put')) this.contents.losses += 1;
    this.#account(segment).wasCut = true;
    this.segmentPadded(segment, Math.max(segmentHeaderBytes, bytes));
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
    this.#account(frame.segment).liveBytes += bytes;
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
    this.#sidecarBytes += account.sidecarBytes;
  }

  #close(segment: number): void {
    const { bytes, sidecarBytes } = this.#account(segment);
    this.#segmentBytes -= bytes;
    this.#sidecarBytes -= sidecarBytes;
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

/** Garbage and padding in bytes. */
export function garbageBytesOf({ bytes, liveBytes }: SegmentAccount): number {
  return bytes - segmentHeaderBytes - liveBytes;
}
