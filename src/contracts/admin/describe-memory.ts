/** The sentences with which `status` and `doctor` say that a server has too little memory. */
import { GiB, MiB } from '../../base/units.ts';
import { advisedBytes, fittingBudgetBytes, neededBytes, type ServerMemory } from '../storage/memory-needs.ts';
import type { Offer } from './issues.ts';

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
