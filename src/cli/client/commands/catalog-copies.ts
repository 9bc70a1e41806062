import { counted } from '../../../base/text/counted.ts';
import { printDuration } from '../../../clients/terminal/print.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { withVolumeNames } from '../../../contracts/admin/volume-names.ts';

/** The line of `status` about the copies of the catalog in volumes. */
export function describeCatalogCopies({ catalogCopies = [], volumes }: StoreStatus): string {
  const copies = catalogCopies.map(({ volume, exists, ageMs, scannedRecords, hasEveryCommit }) => {
    if (hasEveryCommit) return `${volume} (has every commit)`;
    const progress =
      scannedRecords === undefined ? '' : `; writing a new one, ${counted(scannedRecords, 'record')} read`;
    return `${volume} (${exists ? `${printDuration(ageMs)} old` : 'none yet'}${progress})`;
  });
  return copies.length === 0 ? '' : `Copies of the catalog: ${withVolumeNames(copies.join(', '), volumes)}\n`;
}
