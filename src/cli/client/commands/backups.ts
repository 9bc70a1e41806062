/** The commands that make a key for backups, and ask a running store to create or prune them. */

import { open } from 'node:fs/promises';
import { resolve } from 'node:path';
import { newCheckedKey } from '../../../base/encryption/checked-text.ts';
import { systemRandom } from '../../../base/random.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { printBytes, printTable } from '../../../clients/terminal/print.ts';
import { locationOf, urlArgument } from '../../common/backup-arguments.ts';
import { snapshotColumns } from '../../common/backup-status.ts';
import { followBackupJob } from '../../common/follow-backup.ts';
import { defineCommand } from '../options/table.ts';

const createKey = defineCommand({
  name: 'backup create-key',
  text: 'write a new random key for backups to a file',
  arguments: [{ name: 'file', text: 'the new file; an existing one is never replaced' }],
  options: ['json'],
  run: async ({ args: [given = ''] }, { output }) => {
    const path = resolve(given);
    await using file = await open(path, 'wx', 0o600);
    await file.writeFile(`${newCheckedKey('backup', systemRandom)}\n`);
    await file.sync();
    output.value({ keyFile: path }, () => `Created ${path}\n`);
    output.note('Copy this key to a safe place away from this machine now. Without it, no backup can be restored.');
    return exitCodes.ok;
  },
});

const create = defineCommand({
  name: 'backup create',
  text: 'back up the running store now: objects, versions, buckets, policies and access keys',
  arguments: [urlArgument],
  options: ['backupKeyFile', 'newRepository', 'dir', 'json'],
  run: async ({ args: [url], options }, context) => {
    const request = { ...(await locationOf(url, options, context)), newRepository: options.newRepository };
    return followBackupJob(context.connect(options.dir).createBackup(request), context, ({ snapshot }) =>
      snapshot === undefined
        ? ''
        : `It has ${printBytes(snapshot.bytes)}, and added ${printBytes(snapshot.addedBytes)}.\n`,
    );
  },
});

const prune = defineCommand({
  name: 'backup prune',
  text:
    "remove the snapshots that the store's retention does not keep, as the schedule does; --force works over a " +
    'quota, if no other store uses the repository',
  arguments: [urlArgument],
  options: ['backupKeyFile', 'dryRun', 'force', 'dir', 'json'],
  question: ({ options }) =>
    `${options.force ? 'This can destroy the backup of another store that is using the repository. ' : ''}` +
    'Delete the snapshots that the retention does not keep?',
  async *atStake({ args: [url], options }, { connect }) {
    const { snapshots } = await connect(options.dir).listBackups(await locationOf(url, options));
    yield snapshots.map(({ id }) => id);
  },
  run: async ({ args: [url], options }, context) => {
    const request = {
      ...(await locationOf(url, options, context)),
      dryRun: options.dryRun,
      ...(options.force && { force: true }),
    };
    return followBackupJob(
      context.connect(options.dir).pruneBackups(request),
      context,
      ({ removed = [], freedBytes = 0 }) =>
        `${removed.length === 0 ? '' : printTable(snapshotColumns, removed)}That frees ${printBytes(freedBytes)}.\n`,
    );
  },
});

export const backupCommands: readonly Command[] = [createKey, create, prune];
