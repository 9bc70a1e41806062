/** The part of `status` that compares the memory of each server with what its share of the store needs. */

import { GiB, MiB } from '../../base/units.ts';
import type { StoreStatus } from '../../contracts/admin/contract.ts';
import { type Issue, issue, type Offer } from '../../contracts/admin/issues.ts';
import {
  advisedBytes,
  etcdMemoryPerFileByte,
  fittingBudgetBytes,
  isOutgrowingMemory,
  neededBytes,
  type ServerMemory,
} from '../../contracts/storage/memory-needs.ts';
import type { NodeReport } from '../../store/cluster/node-calls.ts';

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

export function printGiB(bytes: number): string {
  return `${(bytes / GiB).toFixed(1)} GiB`;
}

export function describeMemory(memory: ServerMemory): string {
  const { node, availableBytes, budgetBytes, indexBytes, etcdBytes } = memory;
  return (
    `${node === undefined ? 'The server' : `Node ${node}`} needs up to ${printGiB(neededBytes(memory))} of memory ` +
    `and has ${printGiB(availableBytes)}. That includes ${printGiB(indexBytes)} for the indexes of its volumes` +
    `${etcdBytes > 0 ? `, ${printGiB(etcdBytes)} for etcd` : ''} and ${printGiB(budgetBytes)} for memory-bytes.`
  );
}

export function memoryRemedy(memory: ServerMemory, offer: Offer): string {
  const { indexBytes, etcdBytes } = memory;
  const fitting = fittingBudgetBytes(memory);
  const first = `Before the store outgrows the memory, raise it to ${Math.ceil(advisedBytes(memory) / GiB)} GiB`;
  if (fitting !== undefined) return `${first}, or lower memory-bytes to ${fitting / MiB}MiB.`;
  if (indexBytes > etcdBytes) return `${first}, or spread the data over more nodes.`;
  return `${first}, or move the catalog to PostgreSQL with ${offer('copyset catalog migrate URL')}.`;
}
