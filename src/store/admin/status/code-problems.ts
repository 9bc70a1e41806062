/** Reports the coded classes that survive less than their code promises, and will until an operator acts. */

import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { ClassStatus } from '../../../contracts/admin/class-status.ts';
import type { CatalogStatus } from '../../../contracts/admin/contract.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import { codeFits, codeOfClass, type ErasureCode, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import { disksPerNode, mostOnOneNode } from '../../replica/core/code-fit.ts';
import { domainsAt, mayFail, whenSettled } from '../../replica/core/may-fail.ts';
import type { Storage } from '../../startup/storage.ts';

export function codeProblems(storage: Storage, classes: readonly ClassStatus[], catalog: CatalogStatus): Issue[] {
  return classes.flatMap((status) => {
    const code = codeOfClass(status.classId);
    return code === undefined ? [] : [...tooFewDisks(storage, status, code), ...tooFewJournals(catalog, status, code)];
  });
}

/** Whether the site has several nodes, and one of them has more fragments of a block than its code can spare. */
export function dependsOnOneNode(storage: Storage, classes: readonly ClassStatus[]): boolean {
  const volumes = storage.registry.all().map(({ entry }) => entry);
  const layouts = classes
    .filter(({ classId, erasure }) => erasure !== undefined && disksOfClass(storage, classId).nodes.length > 1)
    .flatMap(({ classId }) => storage.layouts.known(classId) ?? []);
  return mayFail(whenSettled({ volumes, layouts }), { domainOf: domainsAt(volumes, 'node') }) < 1;
}

function disksOfClass({ registry, layouts }: Storage, classId: number) {
  const kind = layouts.known(classId)?.coded?.kind;
  const entries = registry.all().map(({ entry }) => entry);
  return { kind, nodes: disksPerNode(entries, kind) };
}

function tooFewDisks(storage: Storage, { classId, name, buckets }: ClassStatus, code: ErasureCode): Issue[] {
  const { kind, nodes } = disksOfClass(storage, classId);
  if (codeFits(code, nodes)) return [];
  const add = sh`copyset volume add PATH ${kind === undefined ? [] : ['--kind', kind]}`;
  const disks = nodes.reduce((sum, count) => sum + count, 0);
  const needed = fragmentCount(code);
  if (disks < needed) {
    const effect = disks > code.data ? 'Its blocks lack fragments' : 'Writes to its buckets fail';
    const problem = `The code ${name} needs ${needed} disks, but has ${disks}. ${effect}.`;
    return [
      issue('volume.too_few', { buckets }, (offer) => `${problem} Add ${needed - disks} more with ${offer(add)}.`),
    ];
  }
  const most = mostOnOneNode(code, nodes);
  const effect = most > code.parity ? 'data is unreadable' : 'writes fail and no further disk may fail';
  const problem = `With the code ${name}, one node has ${most} fragments of a block. While it is down, ${effect}.`;
  const nodesNeeded = Math.ceil(needed / (code.parity - 1));
  const advise = (offer: Offer) =>
    nodes.length < nodesNeeded
      ? `Add nodes until there are ${nodesNeeded}.`
      : `Replace lost nodes, or run ${offer(add)} on those with the fewest disks.`;
  return [issue('volume.crowded', { buckets }, (offer) => `${problem} ${advise(offer)}`)];
}

function tooFewJournals({ journals }: CatalogStatus, { name, buckets }: ClassStatus, { parity }: ErasureCode): Issue[] {
  const needed = 2 * parity + 1;
  if (journals.length === 0 || journals.length >= needed) return [];
  const problem =
    `The code ${name} survives ${parity} lost disks, but the catalog only ${Math.floor((journals.length - 1) / 2)}, ` +
    `because it has ${counted(journals.length, 'journal')}. It needs ${needed} working disks.`;
  return [
    issue(
      'catalog.few_journals',
      { buckets },
      (offer) => `${problem} Add one with ${offer('copyset volume add PATH')}.`,
    ),
  ];
}
