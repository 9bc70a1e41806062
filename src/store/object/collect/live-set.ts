/** The set of referenced blocks that one pass of garbage collection has found in its slice. */
import { assert } from '../../../base/assert.ts';
import { MiB } from '../../../base/units.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import { allBlocks, isInSlice, type Slice } from './slices.ts';

/**
 * The false positive rate is about 1 in 300 for the smaller size, and 1 in 200,000 for the larger one. A false positive
 * can cost a search for lost objects (known-references.ts), so the larger size is used while it is affordable.
 */
const bitsPerBlock = { min: 12, max: 32 };
const affordableBits = 8 * 128 * MiB;
const probes = 8;

type LiveSetOptions = {
  /** The expected number of blocks in the slice. */
  readonly blocks: number;
  readonly pass: number;
  readonly slice?: Slice;
};

/**
 * A Bloom filter, which takes 4 MB for a million blocks. A marked block is never missed. A false positive survives
 * only until a later pass, because each pass uses a different filter size.
 */
export class LiveSet {
  readonly slice: Slice;
  readonly #bits: number;
  readonly #words: Uint32Array;

  constructor({ blocks, pass, slice = allBlocks }: LiveSetOptions) {
    this.slice = slice;
    const count = Math.ceil(blocks);
    const bits = Math.max(bitsPerBlock.min * count, Math.min(bitsPerBlock.max * count, affordableBits));
    this.#bits = bits + 2 ** 16 + (pass % 1000);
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
