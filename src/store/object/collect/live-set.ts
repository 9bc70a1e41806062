/** The set of referenced blocks that one pass of garbage collection has found in its slice. */
import { assert } from '../../../base/assert.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import { allBlocks, isInSlice, type Slice } from './slices.ts';

/** This gives a false positive rate of about 1 in 200. */
const bitsPerBlock = 12;
const probes = 5;

type LiveSetOptions = {
  /** The expected number of blocks in the slice. */
  readonly blocks: number;
  readonly pass: number;
  readonly slice?: Slice;
};

/**
 * A Bloom filter, which takes 75 MB for 50 million blocks. A marked block is never missed. A false positive survives
 * only until a later pass, because each pass uses a different filter size.
 */
export class LiveSet {
  readonly slice: Slice;
  readonly #bits: number;
  readonly #words: Uint32Array;

  constructor({ blocks, pass, slice = allBlocks }: LiveSetOptions) {
    this.slice = slice;
    this.#bits = bitsPerBlock * Math.ceil(blocks) + 2 ** 16 + (pass % 1000);
    this.#words = new Uint32Array(Math.ceil(this.#bits / 32));
  }

  /** Ignores a block outside the slice. */
  add(block: BlockLocation): void {
    if (!isInSlice(this.slice, block.name)) return;
    const { first, step } = hashesOf(block);
    for (let probe = 0; probe < probes; probe++) {
      const bit = (first + probe * step) % this.#bits;
      const word = Math.floor(bit / 32);
      this.#words[word] = (this.#words[word] as number) | (1 << (bit % 32));
    }
  }

  /** Every block outside the slice would look like garbage, so asking about one is a bug. */
  has(block: BlockLocation): boolean {
    assert(isInSlice(this.slice, block.name), 'a collector judges only the blocks of its slice');
    const { first, step } = hashesOf(block);
    for (let probe = 0; probe < probes; probe++) {
      const bit = (first + probe * step) % this.#bits;
      if (((this.#words[Math.floor(bit / 32)] as number) & (1 << (bit % 32))) === 0) return false;
    }
    return true;
  }
}

/**
 * Derives the filter's hash values from the block's name, which is already a hash. The class is mixed in because blocks
 * with the same name in different placement classes are different blocks.
 */
function hashesOf({ name, classId }: BlockLocation): { readonly first: number; readonly step: number } {
  return { first: Number.parseInt(name.slice(0, 12), 16) + classId, step: Number.parseInt(name.slice(12, 24), 16) };
}
