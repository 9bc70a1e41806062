/**
 * Reads copies that are in the page cache, and loads copies into it. The kernel can send recently verified data
 * directly; other data is verified first. If no copy is in the page cache, the caller reads the block normally.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { BlockAddress } from '../../base/block-address.ts';
import type { ByteRange } from '../../base/byte-range.ts';
import type { Clock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import { toCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { Random } from '../../base/random.ts';
import type { Copyset } from '../layout/layout.ts';
import { isSameCopy, type OpenFileRange } from '../volume/page-cache.ts';
import { type BlockSource, loadBlockRange, type RecentChecksums, type ResidentReader } from '../volume/read-block.ts';
import { chunkRange, payloadSpan } from '../volume/stored-form.ts';
import type { CodingState } from './coded/coding-state.ts';
import type { VolumeRegistry } from './volume-registry.ts';

/** The chunks [first, end) of a block that has `of` chunks in total. */
export type ChunkRange = { readonly first: number; readonly end: number; readonly of: number };

export type VerifiedPlacesOptions = {
  readonly clock: Clock;
  /** How long a verification stays valid. With 0, verifications are not remembered. */
  readonly lifetimeMs: number;
  /** The maximum number of chunks to remember, at 8 bytes each. Beyond this limit, the oldest blocks are forgotten. */
  readonly maxChunks?: number;
};

/**
 * Remembers which chunks were verified recently, so that they can be sent without being verified again. A verification
 * expires, because another program could read an evicted chunk from the disk again. A verification also applies
 * to only one "place", which is the location of a copy on a volume. A copy that was moved or rewritten must therefore
 * be verified again.
 */
export class VerifiedPlaces {
  readonly #clock: Clock;
  readonly #lifetimeMs: number;
  readonly #maxChunks: number;
  /** The verification time of each chunk, by location. The most recently verified location comes last. */
  readonly #places = new Map<string, Float64Array>();
  #chunks = 0;

  constructor({ clock, lifetimeMs, maxChunks = 2 ** 18 }: VerifiedPlacesOptions) {
    this.#clock = clock;
    this.#lifetimeMs = lifetimeMs;
    this.#maxChunks = maxChunks;
  }

  /** Whether verifications are remembered at all. */
  get isEnabled(): boolean {
    return this.#lifetimeMs > 0;
  }

  mark(place: string, { first, end, of }: ChunkRange): void {
    if (!this.isEnabled) return;
    const times = this.#places.get(place) ?? new Float64Array(of).fill(Number.NEGATIVE_INFINITY);
    times.fill(this.#clock.monotonicMs(), first, end);
    this.forget(place);
    this.#places.set(place, times);
    this.#chunks += times.length;
    for (const oldest of this.#places.keys()) {
      if (this.#chunks <= this.#maxChunks || oldest === place) break;
      this.forget(oldest);
    }
  }

  /** Whether all these chunks have a valid verification. */
  covers(place: string, { first, end }: ChunkRange): boolean {
    const times = this.#places.get(place);
    if (times === undefined) return false;
    const oldestMs = this.#clock.monotonicMs() - this.#lifetimeMs;
    for (let chunk = first; chunk < end; chunk++)
      if ((times[chunk] ?? Number.NEGATIVE_INFINITY) < oldestMs) return false;
    return true;
  }

  forget(place: string): void {
    const times = this.#places.get(place);
    if (times === undefined) return;
    this.#places.delete(place);
    this.#chunks -= times.length;
  }
}

/**
 * Returns a function that marks a range of a copy as verified. Create the function before the read, and call it after
 * the read. It does nothing if the copy has moved in between, because either location may have been read.
 */
export function placeMarker(
  verified: VerifiedPlaces,
  volume: BlockSource,
  address: BlockAddress,
): (range: ByteRange) => void {
  const before = verified.isEnabled ? volume.pageCache?.placeOf(address) : undefined;
  return (range) => {
    if (before === undefined) return;
    const after = volume.pageCache?.placeOf(address);
    if (after !== undefined && isSameCopy(before, after)) verified.mark(volume.id + after, chunkRange(range));
  };
}

/**
 * Returns a file range that the kernel can send directly, or undefined if no volume has a recently verified copy in the
 * page cache.
 */
export function fileRangeOfCopy(
  { registry, verified }: ReadContext,
  address: BlockAddress,
  { holders, range }: { readonly holders: Copyset; readonly range: ByteRange },
): OpenFileRange | undefined {
  if (!verified.isEnabled) return undefined;
  const chunks = chunkRange(range);
  for (const id of holders) {
    const volume = registry.volume(id);
    const place = volume?.pageCache?.placeOf(address);
    if (place === undefined || !verified.covers(id + place, chunks)) continue;
    const fileRange = volume?.pageCache?.fileRange(address, payloadSpan(range));
    if (fileRange !== undefined) return fileRange;
  }
  return undefined;
}

/**
 * Loads a range of a copy into the page cache and verifies it there, so that `fileRangeOfCopy` finds it. Resolves with
 * false if that is not possible. Rejects with `block.damaged` or `format.unknown_version`.
 */
export async function loadCopy(
  { resident, verified }: ReadContext,
  volume: BlockSource,
  address: BlockAddress,
  { range, signal }: CallOptions & { readonly range: ByteRange },
): Promise<boolean> {
  if (!verified.isEnabled || !(await loadBlockRange(volume, address, range, { signal }))) return false;
  const mark = placeMarker(verified, volume, address);
  if (!resident.verify(volume, address, range)) return false;
  mark(range);
  return true;
}

type SyncReadRequest = { readonly holders: Copyset; readonly range: ByteRange };

/** Returns undefined if no volume has a valid copy in the page cache. */
export function readCopyNow(
  context: ReadContext,
  address: BlockAddress,
  request: SyncReadRequest,
): Uint8Array | undefined {
  return firstIntact(context, address, request, (volume) => context.resident.read(volume, address, request.range));
}

/** Verifies a copy in the page cache, so that `fileRangeOfCopy` finds it. Returns false if there is no valid one. */
export function verifyCopyNow(context: ReadContext, address: BlockAddress, request: SyncReadRequest): boolean {
  const verify = (volume: BlockSource) => context.resident.verify(volume, address, request.range) || undefined;
  return context.verified.isEnabled && firstIntact(context, address, request, verify) === true;
}

/** Returns the first result of `verify` that is defined, and marks that copy as verified. Reports damaged copies. */
function firstIntact<T>(
  context: ReadContext,
  address: BlockAddress,
  { holders, range }: SyncReadRequest,
  verify: (volume: BlockSource) => T | undefined,
): T | undefined {
  const { registry, verified } = context;
  for (const id of holders) {
    const volume = registry.volume(id);
    if (volume === undefined) continue;
    const mark = placeMarker(verified, volume, address);
    try {
      const result = verify(volume);
      if (result === undefined) continue;
      mark(range);
      return result;
    } catch (thrown) {
      const error = toCopysetError(thrown);
      if (error.code === 'block.damaged') context.onBadCopy(id, address, error);
      else if (error.code !== 'format.unknown_version') throw error; // the normal read reports a newer format
    }
  }
  return undefined;
}

/** The dependencies of all functions that read copies, whether from the page cache or from a volume. */
export type ReadContext = {
  readonly registry: VolumeRegistry;
  readonly clock: Clock;
  readonly random: Random;
  readonly hedge: { readonly minMs: number; readonly maxMs: number };
  readonly verified: VerifiedPlaces;
  readonly resident: ResidentReader;
  readonly checksums: RecentChecksums;
  readonly coding: CodingState;
  /** Called for a copy that is damaged, or missing although the layout expects it. */
  readonly onBadCopy: (id: VolumeId, address: BlockAddress, error: CopysetError) => void;
  readonly onFailure: (id: VolumeId, error: CopysetError) => void;
};
