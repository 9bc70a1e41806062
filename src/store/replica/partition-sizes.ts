/** How much data each partition has. */
import { partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import type { BlockInventory, SampleOptions } from './inventory.ts';

/** The size of one copy. */
export type PartitionSize = { readonly blocks: number; readonly bytes: number };

/** `isExact` is true if the partition was listed. */
export type PartitionSizes = (classId: number, partition: number) => PartitionSize & { readonly isExact: boolean };

const empty: PartitionSize = { blocks: 0, bytes: 0 };

/**
 * The sizes are exact for a small store. They include garbage, which moves like any other block. If the sample is
 * limited to some volumes, `partitions` must be limited to those whose holders are among them.
 */
export async function estimateSizes(
  inventory: BlockInventory,
  { partitions = Array(partitionCount).keys(), ...options }: SampleOptions & { partitions?: Iterable<number> } = {},
): Promise<PartitionSizes> {
  const found = new Map<string, { blocks: number; bytes: number }>();
  const { listed, extent } = await inventory.sample(
    partitions,
    ({ address: { classId, name }, storedBytes }) => {
      for (const key of [`${classId}`, `${classId} ${partitionOf(name)}`]) {
        const size = found.getOrInsertComputed(key, () => ({ ...empty }));
        size.blocks += 1;
        size.bytes += storedBytes;
      }
    },
    options,
  );
  return (classId, partition) => {
    if (listed.has(partition)) return { ...(found.get(`${classId} ${partition}`) ?? empty), isExact: true };
    const { blocks, bytes } = found.get(`${classId}`) ?? empty;
    return { blocks: blocks / extent, bytes: bytes / extent, isExact: false };
  };
}
