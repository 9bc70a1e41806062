/** Fencing tokens for deletes. The promise is in volume.ts; drivers keep one fence for each open volume. */
import type { BlockAddress } from '../base/block-address.ts';

/** Valid for the open volume that issued it, until that volume is closed. */
export type DeleteToken = { readonly issuer: DeleteFence; readonly puts: number };

/** Blocks share slots. A delete that is refused because of another block leaves garbage for the next collection. */
const slotBits = 14;

export class DeleteFence {
  #puts = 0;
  /** The number of the last put of any block in the slot. */
  readonly #lastPut = new Float64Array(2 ** slotBits);

  issueToken(): DeleteToken {
    return { issuer: this, puts: this.#puts };
  }

  /** Call this before a put looks for the block: the copy it finds must stay. */
  recordPut(address: BlockAddress): void {
    this.#puts += 1;
    this.#lastPut[slotOf(address)] = this.#puts;
  }

  /** Call this in the same turn of the event loop in which the delete takes effect or gets its place in the queue. */
  allowsDelete(address: BlockAddress, token: DeleteToken): boolean {
    return token.issuer === this && (this.#lastPut[slotOf(address)] as number) <= token.puts;
  }
}

/** Not the first digits of the name: blocks of one partition share those. */
function slotOf({ name }: BlockAddress): number {
  return Number.parseInt(name.slice(8, 16), 16) >>> (32 - slotBits);
}
