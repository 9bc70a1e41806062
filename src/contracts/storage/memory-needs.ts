/**
 * How much memory a server needs. `plan`, `doctor` and `status` all use this model, whose unit costs come from
 * `npm run bench -- large-store`. The page cache is not counted, because the kernel takes it back.
 */
import { MiB } from '../../base/units.ts';

/** The memory that the index of a volume takes for each block: a record of 64 bytes, and room to grow. */
export const indexBytesPerBlock = 80;
/** The space that a small object takes in etcd's file. */
export const etcdFileBytesPerObject = 300;
/** The peak of etcd's heap, for each byte that is in use in its file. */
export const etcdMemoryPerFileByte = 3;
/** The program with its heap and the caches of the catalog. */
const programBytes = 512 * MiB;
/** Each data thread has its own heap. `programBytes` includes the first two. */
const threadMemory = { bytes: 96 * MiB, included: 2 };
/** One main thread cannot keep more data threads busy. */
export const maxDefaultThreads = 16;
/** The repair queue and the moves of partitions each take this share of the budget on top of it, or their minimum. */
export const repairMemory = { share: 0.25, minQueueBytes: 64 * MiB, minMoveBytes: 128 * MiB };
/** Memory is enough while the store can still grow by this factor. */
const growthFactor = 1.5;
/** Below this size, the store is not the reason why memory is short. */
const negligibleBytes = 64 * MiB;
/** A smaller budget would admit only a few large requests at a time. */
const minAdvisedBudgetBytes = 128 * MiB;

export type MemoryNeeds = {
  /** The option `memory-bytes`. */
  readonly budgetBytes: number;
  /** The number of data threads, if it is known. */
  readonly threads?: number;
  /** The indexes of the server's volumes. */
  readonly indexBytes: number;
  /** A member of managed etcd. Every node counts one, because any node can be chosen to run it. */
  readonly etcdBytes: number;
};

/** `availableBytes` is the memory of the machine, or the limit of the container if that is lower. */
export type ServerMemory = MemoryNeeds & { readonly node?: string | undefined; readonly availableBytes: number };

/** The memory that does not depend on the size of the store. */
export function fixedBytes({ budgetBytes, threads = 0 }: Pick<MemoryNeeds, 'budgetBytes' | 'threads'>): number {
  const { share, minQueueBytes, minMoveBytes } = repairMemory;
  const shareBytes = Math.floor(share * budgetBytes);
  const repairBytes = Math.max(minQueueBytes, shareBytes) + Math.max(minMoveBytes, shareBytes);
  return programBytes + Math.max(0, threads - threadMemory.included) * threadMemory.bytes + budgetBytes + repairBytes;
}

export function neededBytes({ indexBytes, etcdBytes, ...fixed }: MemoryNeeds): number {
  return fixedBytes(fixed) + indexBytes + etcdBytes;
}

/** Includes room to grow while the operator gets more memory or moves the catalog. */
export function advisedBytes({ indexBytes, etcdBytes, ...fixed }: MemoryNeeds): number {
  return fixedBytes(fixed) + growthFactor * (indexBytes + etcdBytes);
}

export function isOutgrowingMemory(memory: ServerMemory): boolean {
  return memory.indexBytes + memory.etcdBytes >= negligibleBytes && advisedBytes(memory) > memory.availableBytes;
}

/** Returns the largest lower budget that is a power of two and leaves room to grow, or undefined if none does. */
export function fittingBudgetBytes(memory: ServerMemory): number | undefined {
  let fitting: number | undefined;
  for (let budgetBytes = minAdvisedBudgetBytes; budgetBytes < memory.budgetBytes; budgetBytes *= 2)
    if (advisedBytes({ ...memory, budgetBytes }) <= memory.availableBytes) fitting = budgetBytes;
  return fitting;
}
