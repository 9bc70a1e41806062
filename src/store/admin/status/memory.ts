/** The part of `status` that compares the memory of each server with what its share of the store needs. */

import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { describeMemory, memoryRemedy } from '../../../contracts/admin/describe-memory.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import {
  etcdMemoryPerFileByte,
  isOutgrowingMemory,
  type ServerMemory,
} from '../../../contracts/storage/memory-needs.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';

export function memoryOfServers(
  reports: readonly NodeReport[],
  { volumes, catalog: { space } }: Pick<StoreStatus, 'volumes' | 'catalog'>,
): ServerMemory[] {
  const etcdBytes = space?.isManaged === true ? Math.round(space.usedBytes * etcdMemoryPerFileByte) : 0;
  const byNode = Map.groupBy(volumes, ({ node }) => node);
  return reports.flatMap(({ memory }) => {
    if (memory === undefined) return [];
    const own = memory.node === undefined ? volumes : (byNode.get(memory.node) ?? []);
    return { ...memory, etcdBytes, indexBytes: own.reduce((sum, { indexBytes = 0 }) => sum + indexBytes, 0) };
  });
}

export function memoryIssues(servers: readonly ServerMemory[]): Issue[] {
  return servers
    .filter(isOutgrowingMemory)
    .map((memory) =>
      issue(
        'node.memory_low',
        { node: memory.node },
        (offer) => `${describeMemory(memory)} ${memoryRemedy(memory, offer)}`,
      ),
    );
}
