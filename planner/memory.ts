/** The memory of each server in a design. */
import {
  advisedBytes,
  etcdFileBytesPerObject,
  etcdMemoryPerFileByte,
  indexBytesPerBlock,
  type MemoryNeeds,
  maxDefaultThreads,
} from '../src/contracts/storage/memory-needs.ts';
import { type Site, serversOf } from './capacity.ts';
import { blockBytes } from './failures.ts';
import { type Redundancy, slotsOf } from './redundancy.ts';

export type PlannedMemory = MemoryNeeds & { readonly advisedBytes: number };

/** Returns the memory in which each server remembers where its copies or fragments are. `data` is in bytes. */
export function indexBytesOf(site: Site, redundancy: Redundancy, data: number): number {
  const { objectSize } = site.values;
  const blocks = (data / objectSize) * Math.ceil(objectSize / blockBytes);
  return (blocks * slotsOf(redundancy) * indexBytesPerBlock) / serversOf(site);
}

/** If the sites differ, the result is for the one whose servers hold the most. */
export function memoryOf(
  sites: readonly Site[],
  redundancy: Redundancy,
  data: number,
  hasEtcd: boolean,
): PlannedMemory {
  const objects = data / Math.min(...sites.map(({ values }) => values.objectSize));
  const needs = {
    budgetBytes: Math.max(...sites.map(({ values }) => values.memoryBytes)),
    // The number of cores is unknown.
    threads: maxDefaultThreads,
    indexBytes: Math.max(...sites.map((site) => indexBytesOf(site, redundancy, data))),
    etcdBytes: hasEtcd ? objects * etcdFileBytesPerObject * etcdMemoryPerFileByte : 0,
  };
  return { ...needs, advisedBytes: advisedBytes(needs) };
}
