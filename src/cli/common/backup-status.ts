/** Prints the state of the backups and their snapshots. */

import { type Column, printBytes, printCount, printDuration } from '../../clients/terminal/print.ts';
import {
  type BackupStatus,
  describeKeys,
  type RunStatus,
  type SnapshotStatus,
} from '../../contracts/admin/backup-service.ts';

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

export const snapshotColumns: readonly Column<SnapshotStatus>[] = [
  { head: 'SNAPSHOT', cell: ({ id, isDamaged }) => id.slice(0, 8) + (isDamaged ? ' (damaged)' : '') },
  { head: 'TIME', cell: ({ atMs }) => new Date(atMs).toISOString().replace(/\.\d+/, '') },
  { head: 'VERSIONS', cell: ({ versions }) => printCount(versions), right: true },
  { head: 'SIZE', cell: ({ bytes, scope }) => (scope === 'store' ? printBytes(bytes) : 'no data'), right: true },
  { head: 'ADDED', cell: ({ addedBytes }) => printBytes(addedBytes), right: true },
  { head: 'UNREADABLE', cell: ({ unreadable }) => printCount(unreadable), right: true },
  { head: 'SERIES', cell: ({ series }) => series.slice(0, 8) },
  { head: 'STORE', cell: ({ storeId }) => storeId },
  {
    head: 'NEEDS KEYS',
    cell: ({ neededKeys }) => (neededKeys === undefined ? 'unknown' : neededKeys.join() || 'none'),
  },
];
