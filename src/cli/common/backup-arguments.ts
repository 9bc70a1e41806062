/** Reads what the commands for backups have in common: the URL, the key and the choice of a snapshot. */

import { CopysetError } from '../../base/errors.ts';
import type { CommandContext } from '../../clients/terminal/command.ts';
import type { BackupLocation, SnapshotChoice } from '../../contracts/admin/backup-service.ts';
import { readBackupKey } from '../../contracts/options/secret-files.ts';
import { absoluteLocation } from '../../contracts/storage/volume-location.ts';
import { locationOnServer } from './connect-admin.ts';
import { parseTime } from './parse-time.ts';

export const urlArgument = {
  name: 'url',
  text: 'directory, or URL of S3 or HDFS; by default the `backup-url` of the running store',
  optional: true,
};

/** The options that name the keys of encrypted objects. */
export const keyOptions = ['masterKeyFile', 'kmsUrl', 'kmsTokenFile'] as const;

type KeyOption = { readonly backupKeyFile?: string | undefined };

/**
 * The server fills in what is missing from its own configuration. Without `server`, this process opens the URL itself.
 */
export async function locationOf(
  url: string | undefined,
  { backupKeyFile }: KeyOption,
  server?: CommandContext,
): Promise<BackupLocation> {
  const secret = backupKeyFile === undefined ? undefined : await readBackupKey(backupKeyFile);
  return { url: url && (server === undefined ? absoluteLocation(url) : locationOnServer(url, server)), secret };
}

/** For work without a server, which has no defaults. */
export function complete({ url, secret }: BackupLocation): { readonly url: string; readonly secret: string } {
  if (url !== undefined && secret !== undefined) return { url, secret };
  throw new CopysetError('request.invalid', 'the key of the backups is missing; name its file with --backup-key-file');
}

/** The options that choose a snapshot. */
export const choiceOptions = ['at', 'series'] as const;

export function choiceOf(
  { at, series }: { readonly at?: string | undefined; readonly series?: string | undefined },
  nowMs: number,
): SnapshotChoice {
  return { ...parseAt(at, nowMs), ...(series !== undefined && { series }) };
}

/** A time includes all of its second, so that a time from `backup ls` selects that snapshot. */
function parseAt(at: string | undefined, nowMs: number): SnapshotChoice {
  if (at === undefined) return {};
  if (/^[0-9a-f]{8,32}$/.test(at)) return { snapshot: at };
  const atMs = parseTime(at, nowMs);
  // A time without a fraction includes its whole second.
  if (atMs !== undefined) return { atMs: at.includes(':') && !at.includes('.') ? atMs + 999 : atMs };
  const forms = 'the id of a snapshot, a time such as 2026-12-24T18:00Z, or an age such as 3h';
  throw new CopysetError('request.invalid', `--at is "${at}"; expected ${forms}`);
}
