/** Copies from this store to a directory, HDFS or another S3 service. */
import { resolve } from 'node:path';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import {
  type Call,
  type CommandContext,
  defineCommand,
  type ExitCode,
  exitCodes,
} from '../../clients/terminal/command.ts';
import type { Connection, TransferContext } from '../../clients/transfer/transfer.ts';
import { isHdfsLocation } from '../../clients/webhdfs/location.ts';
import { blameService, connectForeignS3, connectS3 } from '../connect-s3.ts';
import { exportFiles } from '../export/export-files.ts';
import { ExportedFiles } from '../export/exported-files.ts';
import { type FileTarget, hdfsTarget, localTarget } from '../export/file-target.ts';
import { connectionUse, copyBuckets, copyOptionNames, report } from '../import/copy-buckets.ts';
import { Findings } from '../import/findings.ts';
import { openHdfsDirectory } from '../import/hdfs-source.ts';
import { openS3Source } from '../import/s3-objects.ts';
import { createListingFile } from '../import/sorted-listing.ts';
import { parseS3Location, prefixBelow } from '../s3-location.ts';
import { refuseMountedOverlap } from '../transfer/bucket-mounts.ts';
import { contextOf } from '../transfer/run-transfers.ts';
import { TransferProgress } from '../transfer/transfer-progress.ts';

const options = ['toEndpoint', 'toCredentials', ...copyOptionNames] as const;
type ExportCall = Call<(typeof options)[number]>;

export const exportCommand = defineCommand({
  name: 'export',
  text: 'copy objects to plain files with the same names, or buckets to another S3 service; run it again for changes',
  arguments: [
    { name: 'from', text: 's3://BUCKET[/PREFIX]', optional: true },
    {
      name: 'to',
      text: 'a directory, hdfs://HOST:PORT/PATH, or s3://BUCKET[/PREFIX] at --to-endpoint',
      optional: true,
    },
  ],
  options,
  question: ({ options }) => options.delete && 'Delete the exported copies of what the store no longer has?',
  run: async (call, context) => {
    const [from, to = ''] = call.args;
    const { toEndpoint, toCredentials, allBuckets } = call.options;
    using source = await connectS3(call, context, connectionUse(call));
    if (allBuckets || to.startsWith('s3://')) {
      if (toEndpoint === undefined)
        throw new CopysetError('request.invalid', 'say where to export to: --to-endpoint http://HOST:PORT');
      using target = await connectForeignS3(toEndpoint, toCredentials, connectionUse(call));
      return await copyBuckets(call, context, { source, target, hasMd5Etags: true }).catch((error: unknown) =>
        blameService(error, target, '--to'),
      );
    }
    if (from === undefined || to === '')
      throw new CopysetError('request.invalid', 'give a source and a target, such as s3://photos /backup/photos');
    if (call.options.delete)
      throw new CopysetError('request.invalid', '--delete works only between buckets; delete the files yourself');
    if (!isHdfsLocation(to)) {
      if (!call.options.dryRun) await refuseMountedOverlap(source, { path: to, remote: parseS3Location(from) });
      return await exportTo(call, context, { source, openTarget: (transfer) => localTarget(resolve(to), transfer) });
    }
    using directory = await openHdfsDirectory(to);
    return await exportTo(call, context, { source, openTarget: (transfer) => hdfsTarget(directory, transfer) });
  },
});

type Ends = { readonly source: Connection; readonly openTarget: (transfer: TransferContext) => FileTarget };

async function exportTo(
  { args, options }: ExportCall,
  context: CommandContext,
  { source: client, openTarget }: Ends,
): Promise<ExitCode> {
  const from = parseS3Location(args[0] ?? '');
  // Files have no versions, so only the current version of each object is read.
  const source = openS3Source(client, from, { versioning: 'never', hasMd5Etags: true });
  const progress = new TransferProgress(context, systemClock);
  const findings = new Findings(context);
  const target = openTarget(contextOf(options, client, progress));
  const { parallel, dryRun, overwrite } = options;
  using exported = new ExportedFiles(options.stateDir);
  await using listing = await createListingFile();
  const layouts = await client.checkpointLayouts(from.bucket, prefixBelow(from.key));
  await exportFiles(
    { source, from, target, layouts, exported, progress, findings, parallel, dryRun, overwrite },
    listing,
  );
  progress.clear();
  report(context, { from: source.urlOf(''), to: target.urlOf(''), dryRun }, { progress, findings, settings: [] });
  return progress.failed + findings.count('conflict') === 0 ? exitCodes.ok : exitCodes.notMet;
}
