/** The commands for backups. With a URL, `ls`, `verify` and `rm` open the backups themselves and need no store. */
import { open } from 'node:fs/promises';
import { resolve } from 'node:path';
import { systemClock } from '../../../../base/clock.ts';
import { newCheckedKey } from '../../../../base/encryption/checked-text.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { systemRandom } from '../../../../base/random.ts';
import { counted } from '../../../../base/text/counted.ts';
import { type Command, defineCommand, exitCodes } from '../../../../clients/terminal/command.ts';
import { type Column, printBytes, printCount, printTable } from '../../../../clients/terminal/print.ts';
import type { SnapshotStatus } from '../../../../contracts/admin/backup-service.ts';
import { choiceOf, choiceOptions, complete, keyOptions, locationOf } from '../../../common/backup-arguments.ts';
import { followBackupJob } from '../../../common/follow-backup.ts';
import { showContents } from './contents.ts';
import { backupRestore } from './restore.ts';

const urlArgument = {
  name: 'url',
  text: 'directory, or URL of S3 or HDFS; by default the `backup-url` of the running store',
  optional: true,
};

const columns: readonly Column<SnapshotStatus>[] = [
  { head: 'SNAPSHOT', cell: ({ id }) => id.slice(0, 8) },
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

const list = defineCommand({
  name: 'backup ls',
  text: 'list the snapshots, oldest first; with --at or --series, the buckets in one; with a prefix, its objects',
  arguments: [urlArgument, { name: 'objects', text: 's3://BUCKET or s3://BUCKET/PREFIX', optional: true }],
  options: ['backupKeyFile', ...choiceOptions, 'dir', 'json'],
  fromServerFile: ['backupKeyFile'],
  run: async (call, { connect, output }) => {
    const {
      args: [url, objects],
      options,
    } = call;
    if (objects !== undefined || (options.at ?? options.series) !== undefined) {
      await showContents(call, output);
      return exitCodes.ok;
    }
    const { snapshots, damaged, ownSeries } =
      url === undefined
        ? await connect(options.dir).listBackups(await locationOf(url, options))
        : await (await loadOffline()).listBackups(complete(await locationOf(url, options)));
    output.rows(snapshots, columns);
    if (ownSeries !== undefined && snapshots.some(({ series }) => series !== ownSeries))
      output.note(`Series ${ownSeries.slice(0, 8)} is this store's.`);
    for (const name of damaged) output.note(`${name}: the file is damaged`);
    return damaged.length === 0 ? exitCodes.ok : exitCodes.notMet;
  },
});

const verify = defineCommand({
  name: 'backup verify',
  text: 'check that a snapshot can be restored, and list the objects that cannot; without a URL, this is a drill',
  arguments: [urlArgument],
  options: ['backupKeyFile', ...keyOptions, ...choiceOptions, 'readPercent', 'dir', 'json'],
  fromServerFile: ['backupKeyFile', ...keyOptions],
  run: async ({ args: [url], options, origins }, context) => {
    const request = { ...choiceOf(options, systemClock.wallMs()), percent: options.readPercent };
    const given = await locationOf(url, options);
    if (url === undefined) {
      const flag = keyOptions.map((name) => origins[name]).find((origin) => origin.startsWith('--'));
      if (flag !== undefined)
        throw new CopysetError(
          'request.invalid',
          `a drill tries the server's keys; with ${flag}, name the URL as well`,
        );
      const service = context.connect(options.dir);
      // A drill uses the server's key, so the key that the operator has named is checked separately.
      if (given.secret !== undefined) await service.listBackups(given);
      return await followBackupJob(service.verifyBackup(request), context);
    }
    const location = complete(given);
    const { masterKeyFile, kmsUrl, kmsTokenFile } = options;
    const keys = { masterKeyFile, kmsUrl, kmsTokenFile };
    return followBackupJob((await loadOffline()).verifyBackup({ ...location, ...request, ...keys }), context);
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
        `${removed.length === 0 ? '' : printTable(columns, removed)}That frees ${printBytes(freedBytes)}.\n`,
    );
  },
});

const remove = defineCommand({
  name: 'backup rm',
  text: 'give up snapshots that are damaged or no longer wanted; without --force, it only says what would be lost',
  arguments: [
    { name: 'url', text: 'directory, or URL of S3 or HDFS, with the backups' },
    { name: 'snapshots', text: 'ids from `backup ls`, separated by commas; or give --series', optional: true },
  ],
  options: ['backupKeyFile', 'series', 'force', 'dir', 'json'],
  fromServerFile: ['backupKeyFile'],
  question: ({ args: [, ids], options }) =>
    options.force && `Delete the snapshots ${ids ?? `of series ${options.series}`} for good?`,
  run: async ({ args: [url, ids], options }, { output }) => {
    const request = { ids: ids?.split(','), series: options.series, force: options.force };
    const removed = await (await loadOffline()).removeBackups(complete(await locationOf(url, options)), request);
    output.value(
      { removed },
      () => `Removed ${counted(removed.length, 'snapshot')}. Now run \`copyset backup prune\`.\n`,
    );
    return exitCodes.ok;
  },
});

/** Loaded on demand, so that other commands start quickly. */
function loadOffline() {
  return import('../../../../server/backups/without-store.ts');
}

export const backupCommands: readonly Command[] = [createKey, create, list, backupRestore, verify, prune, remove];
