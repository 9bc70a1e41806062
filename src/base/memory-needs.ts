/**
 * How much memory a server needs. `plan`, `doctor` and `status` all use this model, whose unit costs come from
 * `npm run bench -- large-store`. The page cache is not counted, because the kernel takes it back.
 */
import { MiB } from './units.ts';

/** The memory that the index of a volume takes for each block: a record of 64 bytes, and room to grow. */
export const indexBytesPerBlock = 80;
/** The space that a small object takes in etcd's file. */
export const etcdFileBytesPerObject = 300;
/** The peak of etcd's heap, for each byte that is in use in its file. */
export const etcdMemoryPerFileByte = 2;
/** The program with its heap and the caches of the catalog. */
const programBytes = 512 * MiB;
/** Memory is enough while the store can still grow by this factor. */
const growthFactor = 1.5;
/** Below this size, the store is not the reason why memory is short. */
const negligibleBytes = 64 * MiB;

export type MemoryNeeds = {
  /** The option `memory-bytes`. */
  readonly budgetBytes: number;
  /** The indexes of the server's volumes. */
  readonly indexBytes: number;
  /** A member of managed etcd. Every node counts one, because any node can be chosen to run it. */
  readonly etcdBytes: number;
};

/** `availableBytes` is the memory of the machine, or the limit of the container if that is lower. */
export type ServerMemory = MemoryNeeds & { readonly node?: string | undefined; readonly availableBytes: number };

export function neededBytes({ budgetBytes, indexBytes, etcdBytes }: MemoryNeeds): number {
  return programBytes + budgetBytes + indexBytes + etcdBytes;
}

/** Includes room to grow while the operator gets more memory or moves the catalog. */
export function advisedBytes({ budgetBytes, indexBytes, etcdBytes }: MemoryNeeds): number {
  return programBytes + budgetBytes + growthFactor * (indexBytes + etcdBytes);
}

export function isOutgrowingMemory(memory: ServerMemory): boolean {
  return memory.indexBytes + memory.etcdBytes >= negligibleBytes && advisedBytes(memory) > memory.availableBytes;
}
