/** The line of `status` about backups. */

import { printDuration } from '../../clients/terminal/print.ts';
import { type BackupStatus, describeKeys, type RunStatus } from '../../contracts/admin/backup-service.ts';

/** Returns an empty string if the store has no backups. */
export function printBackups(backups: BackupStatus | undefined): string {
  if (backups === undefined) return '';
  const { url, backup, drill, nowMs } = backups;
  const age = (name: string, { lastGoodMs }: RunStatus) =>
    lastGoodMs === undefined ? `no good ${name} yet` : `last good ${name} ${printDuration(nowMs - lastGoodMs)} ago`;
  const inMs = (backup.nextMs ?? Number.NaN) - nowMs;
  const next = inMs > 0 ? `next in ${printDuration(inMs)}` : backup.nextMs === undefined ? 'no schedule' : 'due now';
  const keys =
    backup.lastGoodMs === undefined || backups.neededKeys?.length === 0 ? '' : `; they need ${describeNeeds(backups)}`;
  const excluded =
    backups.excludedBuckets === undefined ? '' : `; they leave out ${backups.excludedBuckets.join(', ')}`;
  return `Backups in ${url}: ${age('backup', backup)} (${next}), ${age('drill', drill)}${keys}${excluded}\n`;
}

export function describeNeeds({ neededKeys }: BackupStatus): string {
  return neededKeys === undefined
    ? 'keys that are unknown until the next pruning'
    : describeKeys(neededKeys) || 'no key';
}
