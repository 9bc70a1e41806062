/** Reports the volumes for which repair or other background work waits. */
import { counted } from '../../../base/text/counted.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';
import type { Shortage } from '../../replica/space-guard.ts';

/** Volumes fill at the same rate, so each cause gets one issue, however many volumes it affects. */
export function shortageIssues(reports: readonly NodeReport[]): Issue[] {
  const all = reports.flatMap(({ shortages = [] }) => shortages);
  return [...Map.groupBy(all, ({ cause }) => cause)].map(([cause, alike]) => {
    const [volume = '', ...others] = [...new Set(alike.map((each) => each.volume))].sort();
    const where = `volume ${volume}${others.length === 0 ? '' : ` and ${counted(others.length, 'other')}`}`;
    return issue('volume.no_room', { volume }, (offer) => describe(cause, where, offer));
  });
}

function describe(cause: Shortage['cause'], where: string, offer: Offer): string {
  if (cause === 'rejects')
    return (
      `Repair waits, because writes fail on ${where}. ` +
      'Check if the disk is read-only, out of inodes, over a quota or broken.'
    );
  const problem =
    cause === 'full'
      ? `Repair waits for space on ${where}.`
      : `Background work waits for space on ${where}, because the last space is kept for clients.`;
  return `${problem} Delete objects, or add a disk with ${offer('copyset volume add PATH')}.`;
}
