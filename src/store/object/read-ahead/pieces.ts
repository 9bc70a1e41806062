/**
 * Holds prefetched data until it is read, and counts how much was used and how much was wasted. Blocks are fetched in
 * pieces, so that a reader waits only for the part that it needs. If the kernel can send a piece from the page cache,
 * the piece is only recorded here, without its bytes. The bytes of other pieces are held here rather than in the memory
 * cache, where a scan would evict frequently used data. When the limit is reached, the oldest pieces are dropped.
 */

import { copyInto } from '../../../base/bytes.ts';
import { give } from '../../../base/memory/block-memory.ts';
import type { Counter } from '../../../base/observe/metrics/metrics.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../../contracts/storage/byte-range.ts';
import type { BlockLocation } from '../../replica/block-store.ts';

export const pieceBytes = 1024 * 1024;

/** A byte range of a block's payload. */
export type BlockPart = { readonly block: BlockLocation; readonly range: ByteRange };

export type Piece = {
  readonly part: BlockPart;
  /** Resolves when the fetch has ended, even if it failed. The field is undefined once the piece has arrived. */
  arriving: Promise<void> | undefined;
  /** The fetched bytes, or undefined if they are in the page cache. */
  bytes: Uint8Array | undefined;
  /** The offset in the block up to which readers have consumed this piece. */
  usedTo: number;
};

/** Counters for the prefetched bytes that were used and wasted. */
type PieceCounts = { readonly used: Counter; readonly wasted: Counter };

export class Pieces {
  readonly #capacityBytes: number;
  readonly #counts: PieceCounts;
  readonly #pieces = new Map<string, Piece>();
  #bytes = 0;
  #usedBytes = 0;
  #wastedBytes = 0;

  constructor(capacityBytes: number, counts: PieceCounts) {
    this.#capacityBytes = capacityBytes;
    this.#counts = counts;
  }

  get heldBytes(): number {
    return this.#bytes;
  }

  /** The fraction of prefetched data that was used. It is 1 until any data has been used or wasted. */
  get usedRatio(): number {
    const ended = this.#usedBytes + this.#wastedBytes;
    return ended === 0 ? 1 : this.#usedBytes / ended;
  }

  has(part: BlockPart): boolean {
    return this.#pieces.has(keyOf(part.block.name, indexOf(part)));
  }

  /** Adds a piece, evicting the oldest fetched pieces if necessary. Returns false if the piece still does not fit. */
  add(piece: Piece): boolean {
    const bytes = lengthOf(piece.part);
    for (const oldest of this.#pieces.values()) {
      if (this.#bytes + bytes <= this.#capacityBytes) break;
      if (oldest.arriving === undefined) this.remove(oldest);
    }
    if (this.#bytes + bytes > this.#capacityBytes) return false;
    this.#pieces.set(keyOf(piece.part.block.name, indexOf(piece.part)), piece);
    this.#bytes += bytes;
    return true;
  }

  /** Removes a piece and counts its unread bytes as wasted. */
  remove(piece: Piece): void {
    const key = keyOf(piece.part.block.name, indexOf(piece.part));
    if (this.#pieces.get(key) !== piece) return;
    this.#pieces.delete(key);
    if (piece.bytes !== undefined) give(piece.bytes);
    this.#bytes -= lengthOf(piece.part);
    if (piece.arriving === undefined) this.#count(0, piece.part.range.to - piece.usedTo);
  }

  /** The pieces that overlap with the part, in order. */
  across({ block, range }: BlockPart): Piece[] {
    if (this.#pieces.size === 0) return [];
    const found: Piece[] = [];
    for (let index = Math.floor(range.from / pieceBytes); index * pieceBytes < range.to; index++) {
      const piece = this.#pieces.get(keyOf(block.name, index));
      if (piece !== undefined && piece.part.range.from < range.to) found.push(piece);
    }
    return found;
  }

  /** Returns the bytes of the part, or undefined unless all of them are held here. */
  bytesOf(part: BlockPart): Uint8Array | undefined {
    const { from, to } = part.range;
    let at = from;
    const parts: Uint8Array[] = [];
    for (const { part: held, bytes } of this.across(part)) {
      if (bytes === undefined || held.range.from > at) return undefined;
      parts.push(bytes.subarray(at - held.range.from, to - held.range.from));
      at = Math.min(held.range.to, to);
    }
    if (at < to) return undefined;
    if (parts.length === 1) return parts[0];
    const joined = Buffer.allocUnsafe(to - from);
    let filled = 0;
    for (const bytes of parts) {
      copyInto(joined, bytes, filled);
      filled += bytes.byteLength;
    }
    return joined;
  }

  /** Records that a reader has received the part, and removes the pieces that have been read to their end. */
  use(part: BlockPart): void {
    for (const piece of this.across(part)) {
      const to = Math.min(part.range.to, piece.part.range.to);
      if (piece.arriving !== undefined || to <= piece.usedTo) continue;
      const skipped = Math.max(part.range.from - piece.usedTo, 0);
      this.#count(to - piece.usedTo - skipped, skipped);
      piece.usedTo = to;
      if (to === piece.part.range.to) this.remove(piece);
    }
  }

  #count(used: number, wasted: number): void {
    this.#usedBytes += used;
    this.#wastedBytes += wasted;
    this.#counts.used.add(used);
    this.#counts.wasted.add(wasted);
  }

  clear(): void {
    for (const piece of this.#pieces.values()) this.remove(piece);
  }
}

function lengthOf({ range }: BlockPart): number {
  return range.to - range.from;
}

function indexOf({ range }: BlockPart): number {
  return Math.floor(range.from / pieceBytes);
}

function keyOf(name: BlockName, index: number): string {
  return `${name}:${index}`;
}
