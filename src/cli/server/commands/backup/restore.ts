/**
 * A restore always runs in a server. If the whole store is restored and no server is running in the data directory,
 * this command runs one until the restore has ended.
 */

import { systemClock } from '../../../../base/clock.ts';
import { flagOf } from '../../../../base/config/option.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { cmd } from '../../../../base/shell.ts';
import { printUrl } from '../../../../base/text/without-passwords.ts';
import type { CommandContext, ExitCode } from '../../../../clients/terminal/command.ts';
import type { RestoreRequest } from '../../../../contracts/admin/backup-service.ts';
import type { AdminService } from '../../../../contracts/admin/contract.ts';
import { serverTable } from '../../../../server/options/table.ts';
import { choiceOf, choiceOptions, complete, keyOptions, locationOf } from '../../../common/backup-arguments.ts';
import { catchInterrupts } from '../../../common/catch-interrupts.ts';
import { followBackupJob } from '../../../common/follow-backup.ts';
import { parseBucket, parseS3Location } from '../../../common/s3-location.ts';
import { type Call, defineCommand } from '../../options.ts';

/** The options of `serve` that shape a new store. Those of its listeners, caches and sites are never used here. */
const storeOptions = [
  'volumes',
  'catalog',
  'replicas',
  'memoryBytes',
  'nodeName',
  'zone',
  'rack',
  'rootAccessKeyId',
  'rootSecretKey',
  'rootSecretKeyFile',
  ...keyOptions,
] as const;

const ownOptions = ['backupKeyFile', ...choiceOptions, 'into', 'dir', 'json'] as const;

type RestoreCall = Call<(typeof storeOptions | typeof ownOptions)[number]>;

export const backupRestore = defineCommand({
  name: 'backup restore',
  text: 'restore a bucket or prefix into a new bucket, or the whole store into an empty one; repeat it to resume',
  arguments: [
    { name: 'url', text: 'directory, or URL of S3 or HDFS, with the backups' },
    { name: 'objects', text: 's3://BUCKET or s3://BUCKET/PREFIX; without it, the whole store', optional: true },
  ],
  options: [...ownOptions, ...storeOptions],
  fromServerFile: ['backupKeyFile', ...storeOptions],
  run: async (call, context) => {
    const {
      args: [url, objects],
      options,
    } = call;
    const location = await locationOf(url, options, context);
    const request = { ...location, ...choiceOf(options, systemClock.wallMs()) };
    const service = context.connect(options.dir);
    if (objects !== undefined) {
      const { bucket, key: prefix } = parseS3Location(objects);
      const into = options.into === undefined ? undefined : parseBucket(options.into);
      return followBackupJob(untilInterrupted(service, { ...request, bucket, prefix, into }, context), context);
    }
    if (options.into !== undefined)
      throw new CopysetError('request.invalid', '--into needs the bucket to restore: add s3://BUCKET after the URL');
    const hasServer = context.adminUrls.length > 0 || (await isRunning(service));
    if (hasServer) return followBackupJob(untilInterrupted(service, request, context), context);
    return restoreIntoDirectory(request, call, context);
  },
});

/** Only Ctrl-C cancels the restore. It can take days, so it goes on if the terminal or the connection is lost. */
async function* untilInterrupted(service: AdminService, request: RestoreRequest, { output }: CommandContext) {
  let isInterrupted = false;
  using _ = catchInterrupts(['SIGINT'], () => {
    isInterrupted = true;
    output.note('Cancelling the restore. Another Ctrl-C ends this command, and may leave the restore running.');
  });
  // The next report is awaited, because a cancellation could otherwise arrive before the restore has begun.
  for await (const progress of service.restoreBackup(request)) {
    yield progress;
    if (progress.state !== 'running') return;
    if (isInterrupted) break;
  }
  if (!isInterrupted) return;
  const { wasRunning } = await service.cancelRestore({ bucket: request.into ?? request.bucket });
  const outcome = wasRunning ? 'The restore was cancelled' : 'The restore is not running';
  output.note(`${outcome}. If it has left something unfinished, \`copyset status\` says how to go on.`);
}

async function isRunning(service: AdminService): Promise<boolean> {
  try {
    await service.status({});
    return true;
  } catch (error) {
    if (isCopysetError(error, 'not_serving')) return false;
    throw error;
  }
}

async function restoreIntoDirectory(
  request: RestoreRequest,
  call: RestoreCall,
  context: CommandContext,
): Promise<ExitCode> {
  const { options } = call;
  const { startForRestore } = await import('../../../../server/backups/start-for-restore.ts');
  const values = Object.fromEntries(['dir' as const, ...storeOptions].map((name) => [name, options[name]]));
  const { server, keyFlags } = await startForRestore({ ...request, ...complete(request) }, values);
  try {
    return await followBackupJob(server.service.restoreBackup(request), context, () => nextSteps(call, keyFlags));
  } finally {
    await server.drain();
  }
}

function nextSteps({ options, origins }: RestoreCall, keyFlags: readonly string[]): string {
  const { dir, catalog, rootAccessKeyId, rootSecretKeyFile, masterKeyFile, kmsUrl, kmsTokenFile } = options;
  const given = {
    dir,
    catalog: catalog && printUrl(catalog, 'USER:PASSWORD@'),
    rootAccessKeyId,
    rootSecretKeyFile,
    masterKeyFile,
    kmsUrl,
    kmsTokenFile,
  };
  const flags = Object.entries(given).flatMap(([name, value]) =>
    value === undefined ? [] : [flagOf(serverTable, name as keyof typeof given), value],
  );
  const file = /^(.*):\d+$/.exec(origins.dir)?.[1];
  const words = [...(file === undefined ? flags : ['--config', file]), ...keyFlags];
  return `Start the store with ${cmd`copyset serve ${words}`}.\n`;
}
