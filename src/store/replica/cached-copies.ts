/**
 * Describes copies that are in the page cache. The kernel can send recently verified data directly; other data is
 * verified by its reader. If no copy is in the page cache, the caller reads the block normally.
 */

import type { Clock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import { toCopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isSameCopy } from '../volume/page-cache.ts';
import { type BlockSource, damaged, type RecentChecksums, readTableNow } from '../volume/read-block.ts';
import { chunkBytes, chunkRange, chunkSpan, payloadSpan } from '../volume/stored-form.ts';
import type { FileRangeOptions } from './block-store.ts';
import type { CodingState } from './coded/coding-state.ts';
import type { FilePiece, Outcome } from './piece.ts';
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

  mark(place: string, { first, end, of }: ChunkRange, atMs = this.#clock.monotonicMs()): void {
    if (!this.isEnabled) return;
    const times = this.#places.get(place) ?? new Float64Array(of).fill(Number.NEGATIVE_INFINITY);
    times.fill(atMs, first, end);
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

type DescribeContext = Pick<ReadContext, 'clock' | 'verified' | 'onBadCopy'>;
export type CopyRange = { readonly address: BlockAddress; readonly range: ByteRange };

/** Describes a range on one of these volumes, preferably a verified one. See `BlockStore.fileRange`. */
export function describeCopy(
  context: DescribeContext,
  volumes: readonly BlockSource[],
  wanted: CopyRange,
  { sendsFiles = false, onlyVerified = false }: FileRangeOptions,
): FilePiece | undefined {
  const isDirect = sendsFiles && context.verified.isEnabled;
  for (const volume of isDirect ? volumes : []) {
    const piece = verifiedRange(context, volume, wanted);
    if (piece !== undefined) return piece;
  }
  for (const volume of onlyVerified ? [] : volumes) {
    const piece = unverifiedRange(context, volume, { ...wanted, isDirect });
    if (piece !== undefined) return piece;
  }
  return undefined;
}

function verifiedRange(
  { verified }: DescribeContext,
  { id, pageCache }: BlockSource,
  { address, range }: CopyRange,
): FilePiece | undefined {
  const place = pageCache?.placeOf(address);
  if (place === undefined || !verified.covers(id + place, chunkRange(range))) return undefined;
  const open = pageCache?.fileRange(address, payloadSpan(range));
  return open && { span: open.span, chunks: undefined, isDirect: true, release: () => open.release() };
}

function unverifiedRange(
  context: DescribeContext,
  volume: BlockSource,
  { address, range, isDirect }: CopyRange & { readonly isDirect: boolean },
): FilePiece | undefined {
  const table = tableOf(context, volume, { address, range });
  const { data } = chunkSpan(range.of, range.from, range.to);
  const open = table && volume.pageCache?.fileRange(address, data, { isCopied: !isDirect });
  if (table === undefined || open === undefined) return undefined;
  // The reader may take long. Its verification counts from now, and only for the present state of the file.
  const [place, nowMs] = [volume.pageCache?.placeOf(address), context.clock.monotonicMs()];
  const release = ({ end, fault }: Outcome = { end: 0 }) => {
    open.release();
    if (fault === 'damaged' && open.isObsolete?.() !== true)
      context.onBadCopy(volume.id, address, damaged(volume, address, 'a chunk does not match its checksum'));
    else if (fault === undefined && end > 0 && place !== undefined)
      context.verified.mark(volume.id + place, chunkRange({ ...range, to: range.from + end }), nowMs);
  };
  const span = { ...open.span, position: open.span.position + (range.from % chunkBytes), bytes: range.to - range.from };
  return { span, chunks: { span: open.span, chunkBytes, table }, isDirect, release };
}

/** Returns undefined if the checksums are not in the page cache, or if the header is wrong. */
function tableOf(context: DescribeContext, volume: BlockSource, { address, range }: CopyRange): Uint8Array | undefined {
  try {
    return readTableNow(volume, address, range);
  } catch (thrown) {
    const error = toCopysetError(thrown);
    if (error.code === 'block.damaged') context.onBadCopy(volume.id, address, error);
    else if (error.code !== 'format.unknown_version') throw error; // the normal read reports a newer format
    return undefined;
  }
}

/** The dependencies of all functions that read copies, whether from the page cache or from a volume. */
export type ReadContext = {
  readonly registry: VolumeRegistry;
  readonly clock: Clock;
  readonly random: Random;
  readonly hedge: { readonly minMs: number; readonly maxMs: number };
  readonly verified: VerifiedPlaces;
  readonly checksums: RecentChecksums;
  readonly coding: CodingState;
  /** Called for a copy that is damaged, or missing although the layout expects it. */
  readonly onBadCopy: (id: VolumeId, address: BlockAddress, error: CopysetError) => void;
  readonly onFailure: (id: VolumeId, error: CopysetError) => void;
};
