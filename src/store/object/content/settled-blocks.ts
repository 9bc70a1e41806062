/**
 * Sums up where the earlier blocks of a long write were stored, so that its memory does not grow with the object. The
 * layout moves whole partitions, so one block can stand for all others of its partition.
 */
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { BlockPlace, BlockStore } from '../../replica/block-store.ts';

type Partition = {
  /** This is undefined if the blocks may have been stored under different layouts. */
  readonly example: BlockPlace | undefined;
  /** All volumes to which the blocks were written. */
  readonly volumes: readonly VolumeId[];
};

export class SettledBlocks {
  readonly #blocks: BlockStore;
  readonly #partitions: Map<number, Partition>;

  constructor(blocks: BlockStore, original?: SettledBlocks) {
    this.#blocks = blocks;
    this.#partitions = new Map(original === undefined ? [] : original.#partitions);
  }

  add({ ref, classId, copyset, slots }: BlockPlace): void {
    const example = { ref, classId, copyset, slots };
    const number = partitionOf(ref.name);
    const known = this.#partitions.get(number);
    if (known === undefined) this.#partitions.set(number, { example, volumes: copyset });
    else if (!this.#isPlaced(known.example) || !this.#isPlaced(example))
      this.#partitions.set(number, { example: undefined, volumes: [...new Set([...known.volumes, ...copyset])] });
  }

  /** Removes all partitions, or those that have moved, and returns their former volumes. Add their blocks again. */
  take(which: 'all' | 'moved'): ReadonlyMap<number, readonly VolumeId[]> {
    const taken = [...this.#partitions].filter(([, { example }]) => which === 'all' || !this.#isPlaced(example));
    for (const [number] of taken) this.#partitions.delete(number);
    return new Map(taken.map(([number, { volumes }]) => [number, volumes]));
  }

  #isPlaced(block: BlockPlace | undefined): boolean {
    return block !== undefined && this.#blocks.isPlaced(block);
  }
}
