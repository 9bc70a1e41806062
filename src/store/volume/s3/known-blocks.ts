/**
 * A Bloom filter with one hash function that says which blocks are certainly not on the volume, so that a put need not
 * ask the endpoint first. This is safe because only the volume's owner writes to it, and the owner lists all blocks
 * when it opens the volume.
 */
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';

/** The filter takes 4 MiB. With a million blocks stored, 3% of new blocks cause an unnecessary request. */
const slotBits = 25;

export class KnownBlocks {
  readonly #bits = new Uint8Array(2 ** (slotBits - 3));

  add(address: BlockAddress): void {
    const slot = slotOf(address);
    this.#bits[slot >>> 3] = (this.#bits[slot >>> 3] as number) | (1 << (slot & 7));
  }

  mayHave(address: BlockAddress): boolean {
    const slot = slotOf(address);
    return ((this.#bits[slot >>> 3] as number) & (1 << (slot & 7))) !== 0;
  }
}

/** Block names are hashes, so any part of a name is uniformly distributed. */
function slotOf({ name }: BlockAddress): number {
  return Number.parseInt(name.slice(16, 24), 16) >>> (32 - slotBits);
}
