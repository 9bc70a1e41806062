/** The commands that can open backups themselves. With a URL, `ls`, `verify` and `rm` need no store. */

import { systemClock } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { counted } from '../../../../base/text/counted.ts';
import { type Command, exitCodes } from '../../../../clients/terminal/command.ts';
import {
  choiceOf,
  choiceOptions,
  complete,
  keyOptions,
  locationOf,
  urlArgument,
} from '../../../common/backup-arguments.ts';
import { snapshotColumns } from '../../../common/backup-status.ts';
import { followBackupJob } from '../../../common/follow-backup.ts';
import { defineCommand } from '../../options.ts';
import { showContents } from './contents.ts';
import { backupRestore } from './restore.ts';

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
    output.rows(snapshots, snapshotColumns);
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

export const repositoryCommands: readonly Command[] = [list, backupRestore, verify, remove];
