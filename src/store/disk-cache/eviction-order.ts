/**
 * The blocks that a cache may evict, and which of them goes next. A member of a fleet keeps the blocks that it seeds
 * for all members, and copies of other blocks only for its own readers. Copies therefore go first while they take more
 * than their share. Within each kind, the block that was used least recently goes first. A single edge has no copies.
 */
import type { BlockName } from '../../contracts/storage/block-name.ts';

/** The part of a full cache that copies keep, not counting pinned blocks. */
export const shareOfCopies = 1 / 4;

type Evictable = { readonly bytes: number; readonly isCopy: boolean };

export class EvictionOrder<Block extends Evictable> {
  readonly #blocks = new Map<BlockName, Block>();
  readonly #seeded = { names: new Set<BlockName>(), bytes: 0 };
  readonly #copies = { names: new Set<BlockName>(), bytes: 0 };

  get size(): number {
    return this.#blocks.size;
  }

  get(name: BlockName): Block | undefined {
    return this.#blocks.get(name);
  }

  /** Yields the names of both kinds, with the most recently used one last. */
  keys(): Iterable<BlockName> {
    return this.#blocks.keys();
  }

  /** Adds or replaces the block, as the one that was used most recently. */
  set(name: BlockName, block: Block): void {
    this.delete(name);
    this.#blocks.set(name, block);
    const kind = this.#kindOf(block);
    kind.names.add(name);
    kind.bytes += block.bytes;
  }

  delete(name: BlockName): void {
    const block = this.#blocks.get(name);
    if (block === undefined) return;
    this.#blocks.delete(name);
    const kind = this.#kindOf(block);
    kind.names.delete(name);
    kind.bytes -= block.bytes;
  }

  /** Returns the block to evict, or undefined if there is none. */
  next(): BlockName | undefined {
    const hasManyCopies = this.#copies.bytes > shareOfCopies * (this.#copies.bytes + this.#seeded.bytes);
    const [oldest] = (hasManyCopies ? this.#copies : this.#seeded).names;
    return oldest;
  }

  #kindOf({ isCopy }: Block) {
    return isCopy ? this.#copies : this.#seeded;
  }
}
