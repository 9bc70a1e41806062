/** The lines of `status` about erasure codes and copies. */
import { counted } from '../../base/counted.ts';
import type { ClassStatus } from '../../clients/admin/class-status.ts';
import type { StoreStatus } from '../../clients/admin/contract.ts';
import { printBytes } from '../../clients/terminal/print.ts';

/** A store that has only copies gets no lines, because the first sentence of `status` says it all. */
export function describeClasses({ classes, catalog }: StoreStatus): string[] {
  if (classes.every(({ erasure }) => erasure === undefined)) return [];
  const lines = classes.flatMap(describeClass);
  const { journals, survivesVolumes } = catalog;
  if (survivesVolumes === undefined) return lines;
  const spare = survivesVolumes > 0 ? `Any ${counted(survivesVolumes, 'disk')}` : 'No further disk';
  return [...lines, `Catalog: ${counted(journals.length, 'journal')}. ${spare} may fail.`];
}

function describeClass({ name, buckets, spaceFactor, storedBytes, usableBytes, summary }: ClassStatus): string[] {
  const users = buckets.length === 1 ? `bucket ${buckets[0]}` : counted(buckets.length, 'bucket');
  const stored = storedBytes === undefined ? '' : `${printBytes(storedBytes)} on disk. `;
  const factor = Number(spaceFactor.toFixed(2));
  return [
    `${name} (${users}): ${summary}`,
    `  ${stored}Large objects take ${factor} times their size, and ${printBytes(usableBytes)} more fit.`,
  ];
}
