/** The result of an undo in words, for the command line and the console. */

import { counted } from '../../base/text/counted.ts';
import type { UndoProgress } from '../../contracts/admin/undo-service.ts';
import { printBytes } from './print.ts';

export function describeUndo(
  { restored, restoredBytes, restoredEarlier, skipped, failed, broughtBack }: UndoProgress,
  { dryRun }: { readonly dryRun: boolean },
): string {
  if (broughtBack === undefined && restored + restoredEarlier + skipped + failed === 0)
    return 'There is nothing to undo under this prefix since that time.';
  const sentences = [
    broughtBack !== undefined && `${dryRun ? 'Would bring' : 'Brought'} back bucket ${broughtBack}.`,
    `${dryRun ? 'Would restore' : 'Restored'} ${counted(restored, 'version')} (${printBytes(restoredBytes)}).`,
    restoredEarlier > 0 && `An earlier undo has restored ${counted(restoredEarlier, 'object')}.`,
    skipped > 0 && `Skipped ${counted(skipped, 'object')} with a newer version.`,
    failed > 0 && `Could not restore ${counted(failed, 'version')}; you can run the undo again.`,
  ];
  return sentences.filter(Boolean).join(' ');
}
