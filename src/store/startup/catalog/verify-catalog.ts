/** Verifies the records of any catalog as a job, and says what to do about damage. */

import { CopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import { memberRemedy } from '../../../contracts/admin/catalog-database.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import type { Kv } from '../../kv/kv.ts';
import type { Verification } from '../../kv/verification.ts';
import { socketScheme } from './catalog-url.ts';

const memberFindings = {
  outvoted: 'its records differ from those of the majority, so it is not used',
  disputed: 'no majority confirms its records',
  absent: 'it could not be compared',
} as const;

/** Counts records as the job's progress, and reports all findings. Damage does not make it reject. */
export async function surveyCatalog(kv: Pick<Kv, 'verify'>, job: JobControl): Promise<Verification> {
  let counted = 0;
  const onProgress = (records: number) => {
    job.advance(Math.max(0, records - counted));
    counted = Math.max(counted, records);
  };
  const found = await kv.verify({ signal: job.signal, onProgress });
  onProgress(found.records);
  // A comparison that has failed is no reason to restore anything.
  const isUndisputed = found.members.length > 0 && found.members.every(({ state }) => state !== 'disputed');
  if (isUndisputed && found.problems.length > 0) throw new CopysetError('kv.unreachable', found.problems.join(' '));
  for (const problem of found.problems) job.find({ where: 'catalog', problem });
  for (const { name, state } of found.members)
    if (state !== 'agrees') job.find({ where: `member ${name} of etcd`, problem: memberFindings[state] });
  return found;
}

/** Throws `catalog.damaged` if a record or a member is damaged. `place` is where store.json says the catalog is. */
export function requireIntact({ problems, members }: Verification, place: string | undefined): void {
  if (problems.length > 0) throw new CopysetError('catalog.damaged', describeDamage(problems, place));
  const outvoted = members.find(({ state }) => state === 'outvoted');
  if (outvoted === undefined) return;
  const remedy = memberRemedy({ isManaged: place === managedCatalog });
  throw new CopysetError('catalog.damaged', `Member ${outvoted.name} of etcd is damaged. ${remedy}`);
}

/** Returns sentences that name the first problem and the remedy. */
export function describeDamage([first = '', ...others]: readonly string[], place: string | undefined): string {
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
  return (
    `The catalog is damaged: ${first.replace(/\.$/, '')}${more}. Garbage collection deletes nothing meanwhile. ` +
    `${remedyAt(place)} The steps are in docs/operating/damaged-catalog.md.`
  );
}

function remedyAt(place: string | undefined): string {
  if (place === undefined)
    return (
      'The server restarts, and rebuilds the database from the journals. If most of them are damaged too, it keeps ' +
      'running, and `copyset catalog recover` names the remedy.'
    );
  if (place.startsWith(socketScheme)) return 'A development site has no other copy, so start a new one.';
  if (place.startsWith('postgres'))
    return 'If REINDEX does not help, promote an intact standby of PostgreSQL, or restore or delete the row.';
  return (
    'Start all members of etcd, so that a majority can decide. If none is down, restore the catalog from a copy. ' +
    'With a sole member, first see whether `copyset catalog accept-loss` loses less.'
  );
}
