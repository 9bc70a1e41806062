/** Fencing tokens for deletes; volume.ts describes the guarantee. Each open volume has one delete gate. */

import { systemRandom } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { newId } from '../../contracts/storage/ids.ts';

/** A token is valid only for the open volume that issued it, and only until that volume is closed. */
export type DeleteToken = {
  /** A random id for this opening of the volume, as 16 hex digits. */
  readonly opening: string;
  /** The number of puts since the volume was opened. */
  readonly puts: number;
};

/**
 * Blocks are hashed into 2^slotBits slots. A put of another block in the same slot can make a delete fail, which merely
 * leaves the garbage for the next collection.
 */
const slotBits = 14;

export class DeleteGate {
  /**
   * The id is only ever compared, so simulations stay repeatable. A seeded generator could repeat it after a restart.
   */
  readonly #opening = newId<string>(systemRandom);
  #puts = 0;
  /** For each slot, the sequence number of the last put of any block in that slot. */
  readonly #lastPut = new Float64Array(2 ** slotBits);

  issueToken(): DeleteToken {
    return { opening: this.#opening, puts: this.#puts };
  }

  /** Call this before a put checks whether the block exists, so that a copy that it finds cannot be deleted. */
  recordPut(address: BlockAddress): void {
    this.#puts += 1;
    this.#lastPut[slotOf(address)] = this.#puts;
  }

  /** Call this in the same event loop tick in which the delete takes effect or is queued. */
  allowsDelete(address: BlockAddress, token: DeleteToken): boolean {
    return token.opening === this.#opening && (this.#lastPut[slotOf(address)] as number) <= token.puts;
  }
}

/**
 * Skips the first digits of the name, because they are the same for all blocks of a partition. The fragments of a block
 * never share a slot. Otherwise keeping a volume's new fragment would always prevent the delete of its old one.
 */
function slotOf({ name, fragment }: BlockAddress): number {
  return (Number.parseInt(name.slice(8, 16), 16) >>> (32 - slotBits)) ^ fragment;
}
