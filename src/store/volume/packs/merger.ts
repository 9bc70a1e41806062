/**
 * Merges many packs into one in the background, and deletes packs that have no live data. A pack is deleted only when
 * its live frames are durable in the new pack. After a crash, a frame may exist in both packs; the next start uses one
 * of the two.
 *
 * A merge costs the storage engine as much work as the original writes. While clients are using the volume, merging is
 * therefore put off until there are many packs.
 *
 * Every block is verified before it is copied. A damaged or unreadable block is reported, and its pack stays until
 * repair has replaced the block.
 */

import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { type BlockAddress, decodeAddress } from '../../../contracts/storage/block-address.ts';
import type { Capacity } from '../capacity.ts';
import type { VolumeIdentity } from '../identity.ts';
import { type Frame, frameBytesOf, frameHeaderBytes, recordBytes, recordsIn } from '../segment/format.ts';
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
import { recordPack } from './pack-writer.ts';
import type { Packs } from './packs.ts';

export type MergerDependencies = {
  readonly packs: Packs;
  readonly ledger: Ledger;
  readonly identity: VolumeIdentity;
  readonly clock: Clock;
  readonly capacity: Pick<Capacity, 'isShort'>;
  /** Called when the file of a pack is missing. */
  readonly packMissing: (segment: number, options: CallOptions) => Promise<void>;
  readonly onDamage: (address: BlockAddress) => void;
  readonly onProblem: (error: CopysetError) => void;
};

type Source = { readonly pack: SegmentAccount; readonly records: Buffer; readonly needed: readonly Frame[] };

const readsAtOnce = 8;
/** The maximum size of one read, unless a single block is larger. */
const maxReadBytes = 8 * 2 ** 20;
/** The frames of one read are verified in one step. */
const maxReadFrames = 2048;
/** A search visits all packs. With more than this, it follows a pause, so that many writes share it. */
const manyPacks = 1024;
const pauseAfterFailureMs = 10_000;
const avoidUnreadableMs = 10 * 60_000;
/** The volume counts as idle if no client call has begun for this long. */
const quietMs = 1000;

export class Merger {
  readonly #deps: MergerDependencies;
  readonly #reportDamage: (frame: Frame) => void;
  readonly #closing = new AbortController();
  /** The packs that could not be copied, with their live bytes at the time of the failure. */
  readonly #unreadable = new Map<number, number>();
  readonly #waiting = new WaitingPuts();
  #running: Promise<void> | undefined;
  #failure: CopysetError | undefined;
  /** Whether merging pauses after a failure that no single pack has caused. */
  #isPausing = false;
  #lastCallMs = 0;

  constructor(deps: MergerDependencies) {
    this.#deps = deps;
    this.#reportDamage = reportOnce(deps.onDamage);
  }

  /** Why the last merge has failed, as long as there are packs to merge. */
  get failure(): CopysetError | undefined {
    if (this.#failure === undefined) return undefined;
    const { ledger, capacity } = this.#deps;
    const due = choosePacks(ledger.segments, { isQuiet: true, isShort: capacity.isShort });
    return due.length > 0 ? this.#failure : undefined;
  }

  /** The garbage that merges can remove. */
  get reclaimableBytes(): number {
    const { ledger } = this.#deps;
    if (this.#closing.signal.aborted || this.#isPausing) return 0;
    const stuckBytes = this.#unreadable.keys().reduce((sum, pack) => sum + reclaimableBytesOf(ledger.segment(pack)), 0);
    return ledger.reclaimableBytes - stuckBytes;
  }

  /** Resolves with true when a merge has ended, and with false if none is possible. */
  async reclaimSpace(): Promise<boolean> {
    if (this.reclaimableBytes === 0) return false;
    const waiting = this.#waiting.wait();
    this.wake();
    if (this.#running === undefined) this.#waiting.release(false);
    return await waiting;
  }

  /** Call this whenever a client reads or writes, so that merges can wait until the volume is idle. */
  recordCall(): void {
    this.#lastCallMs = this.#deps.clock.monotonicMs();
  }

  /** Starts merging if there is anything to merge. The merge may first wait until the volume is idle. */
  wake(): void {
    if (this.#running !== undefined || this.#closing.signal.aborted) return;
    if (this.#deps.ledger.segmentCount <= manyPacks && this.#choose({ isQuiet: true }).length === 0) return;
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
      this.#waiting.release(false);
    });
  }

  async close(): Promise<void> {
    this.#closing.abort(new CopysetError('closed', 'the volume is closed'));
    await this.#running;
  }

  #choose(
    moment = { isQuiet: this.#deps.clock.monotonicMs() - this.#lastCallMs > quietMs },
  ): readonly SegmentAccount[] {
    const { ledger } = this.#deps;
    const readable = ledger.segments.filter(({ segment, liveBytes }) => this.#unreadable.get(segment) !== liveBytes);
    return choosePacks(readable, { ...moment, isShort: this.#deps.capacity.isShort || !this.#waiting.isEmpty });
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    if (this.#deps.ledger.segmentCount > manyPacks) await this.#deps.clock.sleep(quietMs, { signal }).catch(throwIfBug);
    while (!signal.aborted && this.#choose({ isQuiet: true }).length > 0) {
      const chosen = this.#choose();
      const step = chosen.length > 0 ? this.#merge(chosen, { signal }) : this.#deps.clock.sleep(quietMs, { signal });
      await step.catch((error: unknown) => this.#failed(toCopysetError(error), { signal }));
    }
  }

  async #failed(error: CopysetError, { signal }: { readonly signal: AbortSignal }): Promise<void> {
    if (signal.aborted) return;
    if (error.kind === 'bug') this.#closing.abort(error);
    this.#failure = error;
    this.#deps.onProblem(error);
    this.#isPausing = this.#unreadable.size === 0;
    this.#waiting.release(false);
    // The sleep rejects only if the volume is closed in the meantime.
    await this.#deps.clock.sleep(pauseAfterFailureMs, { signal }).catch(() => undefined);
    this.#isPausing = false;
  }

  async #merge(chosen: readonly SegmentAccount[], options: CallOptions): Promise<void> {
    const { packs, ledger } = this.#deps;
    const read = (pack: SegmentAccount) => this.#source(pack, options);
    const sources = (await mapBounded(chosen, readsAtOnce, read)).filter((source) => source !== undefined);
    await this.#copy(sources, options);
    for (const { pack, records } of sources) {
      if (ledger.segment(pack.segment) === undefined) continue; // The pack was lost in the meantime.
      assert(ledger.segment(pack.segment)?.liveBytes === 0, `pack ${pack.segment} is not needed`);
      await packs.remove(pack.segment, options);
      await ledger.segmentRemoved(pack.segment, recordsIn(records));
    }
    this.#waiting.release(true);
    this.#failure = undefined;
  }

  async #source(pack: SegmentAccount, options: CallOptions): Promise<Source | undefined> {
    const { packs, ledger, packMissing } = this.#deps;
    try {
      const records = await packs.records(pack, options).catch(unlessUnreadable);
      if (records === undefined) return { pack, records: Buffer.alloc(0), needed: await ledger.neededIn(pack.segment) };
      return { pack, records, needed: await ledger.neededAmong(records) };
    } catch (error) {
      if (!isCopysetError(error, 'not_found')) throw error;
      await packMissing(pack.segment, options);
      return undefined;
    }
  }

  async #copy(sources: readonly Source[], options: CallOptions): Promise<void> {
    const { packs, ledger } = this.#deps;
    const needed = sources.flatMap((source) => source.needed);
    if (needed.length === 0) return;
    const copies = await packs.write(needed, () => this.#read(sources, options), options);
    recordPack(ledger, copies);
    await ledger.allMoved(needed, copies);
    const merged = ledger.segment((copies[0] as Frame).segment);
    if (merged === undefined || merged.wasCut) throw new CopysetError('disk.io', 'a merged pack has disappeared');
  }

  async *#read(sources: readonly Source[], options: CallOptions): AsyncGenerator<readonly Uint8Array[]> {
    for (const { pack, needed } of sources) {
      try {
        for (const batch of batchesOf(needed)) yield* await this.#readBatch(batch, options);
      } catch (error) {
        if (isCopysetError(error, 'block.damaged', 'disk.io')) this.#avoid(pack);
        throw error;
      }
    }
  }

  /** Leaves a pack out until its live data changes, or until the storage engine has had time to recover. */
  #avoid({ segment, liveBytes }: SegmentAccount): void {
    this.#unreadable.set(segment, liveBytes);
    const retry = () => {
      if (this.#unreadable.get(segment) === liveBytes) this.#unreadable.delete(segment);
      this.wake();
    };
    void this.#deps.clock.sleep(avoidUnreadableMs, { signal: this.#closing.signal }).then(retry, throwIfBug);
  }

  async #readBatch(batch: readonly Frame[], options: CallOptions): Promise<(readonly Uint8Array[])[]> {
    const { packs, identity } = this.#deps;
    const [first, last] = [batch[0] as Frame, batch.at(-1) as Frame];
    const from = first.position;
    const bytes = await packs.read(first.segment, { from, to: last.position + frameBytesOf(last) }, options);
    return batch.map((frame) => {
      if (frame.kind === 'tombstone') return [];
      const start = frame.position - from + frameHeaderBytes;
      const stored = bytes.subarray(start, start + frame.storedBytes);
      const address = decodeAddress(frame.address);
      if (findDamage(stored, { address, volumeId: identity.volumeId }) === undefined) return [stored];
      this.#reportDamage(frame);
      throw new CopysetError('block.damaged', `block ${address.name} is corrupt and was not copied`);
    });
  }
}

function unlessUnreadable(error: unknown): undefined {
  if (!isCopysetError(error, 'disk.io')) throw error;
}

/** Groups frames that are close together in a pack, so that each group can be fetched with one read. */
function* batchesOf(frames: readonly Frame[]): Iterable<readonly Frame[]> {
  let batch: Frame[] = [];
  for (const frame of frames) {
    const from = batch[0]?.position ?? frame.position;
    const isFull = batch.length >= maxReadFrames || frame.position + frameBytesOf(frame) - from > maxReadBytes;
    if (batch.length > 0 && isFull) {
      yield batch;
      batch = [];
    }
    batch.push(frame);
  }
  if (batch.length > 0) yield batch;
}

type Rule = {
  /** On an idle volume, a merge starts when there are this many small packs. A busy volume uses `packsWhileBusy`. */
  readonly packs: number;
  readonly packsWhileBusy: number;
  /** A pack counts as small if it is smaller than this. */
  readonly bytes: number;
};

const smallBytes = 4 * MiB;
/** The rules that limit the number of files. Merging copies data, so medium-sized packs wait until there are many. */
const rules: readonly Rule[] = [
  { packs: 50, packsWhileBusy: 500, bytes: smallBytes },
  { packs: 1000, packsWhileBusy: 2000, bytes: 64 * MiB },
];
/**
 * A pack is rewritten when more than this fraction is garbage. Small packs are exempt, because they are merged soon.
 */
const maxGarbageShare = 0.5;
/** The maximum size of a merged pack, unless a single source pack is larger. */
const maxMergedBytes = 256 * MiB;
/** A merge has its frames in memory, so their number is limited too. A pack with half as many is not small. */
const maxMergedSidecarBytes = 2 ** 17 * recordBytes;

/**
 * Returns the packs to merge next, if any. Packs without live data come first, because they only need to be deleted.
 */
export function choosePacks(
  packs: readonly SegmentAccount[],
  { isQuiet, isShort = false }: { readonly isQuiet: boolean; readonly isShort?: boolean },
): readonly SegmentAccount[] {
  const empty = packs.filter(({ liveBytes }) => liveBytes === 0);
  if (empty.length > 0) return takeSmallest(empty);
  const wasteful = packs.filter(
    (pack) =>
      (isShort || pack.bytes >= smallBytes) &&
      garbageBytesOf(pack) > pack.bytes * (isShort ? minReclaimedShare : maxGarbageShare),
  );
  if (wasteful.length > 0) return takeSmallest(wasteful);
  for (const { packs: count, packsWhileBusy, bytes: limit } of rules) {
    const small = packs.filter(({ bytes, sidecarBytes }) => bytes < limit && sidecarBytes <= maxMergedSidecarBytes / 2);
    if (small.length >= (isQuiet ? count : packsWhileBusy)) return takeSmallest(small);
  }
  return [];
}

/** Takes as many packs as fit into one merge, smallest first, so that many files are removed with little copying. */
function takeSmallest(packs: readonly SegmentAccount[]): readonly SegmentAccount[] {
  const sorted = packs.toSorted((left, right) => left.liveBytes - right.liveBytes);
  let [count, bytes, sidecarBytes] = [0, 0, 0];
  for (const pack of sorted) {
    bytes += pack.liveBytes;
    sidecarBytes += pack.sidecarBytes;
    if (count > 0 && (bytes > maxMergedBytes || sidecarBytes > maxMergedSidecarBytes)) break;
    count += 1;
  }
  return sorted.slice(0, count);
}
