/** `copyset bench`. docs/design/project.md says why it is not a wrapper around warp or elbencho. */
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { cmd } from '../../../base/shell.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { catchInterrupts } from '../../common/catch-interrupts.ts';
import { storeFlags } from '../../common/connect-admin.ts';
import { connectS3, type EndpointCall, endpointOptionNames, givenEndpoint, statusAt } from '../../common/connect-s3.ts';
import { parseS3Location } from '../../common/s3-location.ts';
import { bar } from '../../common/transfer-progress.ts';
import { printReport, reportOf } from '../bench/report.ts';
import { RunFolder } from '../bench/run-folder.ts';
import { inspect, readHasVersions, rehearse } from '../bench/safety.ts';
import { runWorkloads } from '../bench/workloads.ts';
import { defineCommand } from '../options/table.ts';

const statusTimeoutMs = 10_000;

export const bench = defineCommand({
  name: 'bench',
  text: 'measure saving a checkpoint, loading a model and reading a data set, and print a report for an issue',
  arguments: [{ name: 'prefix', text: 's3://BUCKET or s3://BUCKET/PREFIX, below which a temporary folder is made' }],
  options: [
    'checkpointBytes',
    'samples',
    'sampleBytes',
    'parallel',
    'partBytes',
    'force',
    'cleanUp',
    ...endpointOptionNames,
  ],
  defaults: { parallel: 16 },
  run: async (call, context) => {
    const { checkpointBytes, partBytes, samples, sampleBytes, parallel, force } = call.options;
    const { output } = context;
    const location = parseS3Location(call.args[0] ?? '');
    using client = await connectS3(call, context, Math.max(16, parallel));
    if (call.options.cleanUp) return await cleanUpEarlierRun(new RunFolder(client, location), context);
    const folder = RunFolder.below(client, location, systemRandom);
    const before = await findStatus(client.endpoint, call, context);
    await inspect(folder, before, force);
    using stop = stopOnInterrupt(context);
    output.note(`Writing to ${folder.url}, which is deleted afterwards.`);
    let isClean = false;
    try {
      const bucket = await rehearse(folder, force);
      const sizes = { checkpointBytes, partBytes, samples, sampleBytes, parallel };
      const results = await runWorkloads({ ...sizes, folder, signal: stop.signal, onProgress: progressOn(context) });
      const after = await findStatus(client.endpoint, call, context);
      const report = reportOf({ endpoint: client.endpoint, sizes, bucket, statuses: [before, after], results });
      output.progress('');
      output.value(report, () => printReport(report));
    } finally {
      isClean = await cleanUp(folder, call, context);
    }
    return isClean ? exitCodes.ok : exitCodes.notMet;
  },
});

/** Reports a failure instead of throwing it, so that it does not hide the error that has ended the run. */
async function cleanUp(folder: RunFolder, call: EndpointCall, { output }: CommandContext): Promise<boolean> {
  output.progress('Deleting the objects of this run');
  try {
    await folder.empty();
    output.progress('');
    return true;
  } catch (error) {
    throwIfBug(error);
    output.note(`The clean-up failed: ${(error as Error).message}`);
    const { options, origins } = call;
    const endpoint = origins.endpoint === '--endpoint' ? ['--endpoint', options.endpoint ?? ''] : [];
    const command = cmd`copyset bench ${folder.url} --clean-up ${endpoint} ${storeFlags(call)}`;
    output.note(`To repeat it, run ${command} against the same store.`);
    return false;
  }
}

async function cleanUpEarlierRun(folder: RunFolder, { output }: CommandContext): Promise<ExitCode> {
  folder.hasVersions = (await readHasVersions(folder)) ?? (await mayListVersions(folder));
  await folder.empty();
  if (!(await folder.mayListUploads())) {
    output.note('The objects are deleted, but uploads may be left. Use a key with s3:ListBucketMultipartUploads.');
    return exitCodes.notMet;
  }
  output.value({ state: 'done' }, () => `No objects of the run are left in ${folder.url}\n`);
  return exitCodes.ok;
}

async function mayListVersions({ client, bucket, prefix }: RunFolder): Promise<boolean> {
  const page = await client.listVersions(bucket, { prefix })[Symbol.asyncIterator]().next().catch(unlessDenied);
  return page !== undefined;
}

/** Returns the status of the store at the endpoint, if the command can reach its admin API. */
async function findStatus(
  endpoint: string,
  call: EndpointCall,
  context: CommandContext,
): Promise<StoreStatus | undefined> {
  const { dir } = call.options;
  using limit = deadline(systemClock, statusTimeoutMs, 'asking for the status');
  const options = { signal: limit.signal };
  if (context.adminUrls.length === 0 && givenEndpoint(call, context) !== undefined)
    return await statusAt(endpoint, dir, context, options);
  try {
    return await context.connect(dir).status({}, options);
  } catch (error) {
    throwIfBug(error);
    return undefined;
  }
}

/** The first signal stops the run, so that it can clean up. A later one ends the process as usual. */
function stopOnInterrupt({ output }: CommandContext): Disposable & { readonly signal: AbortSignal } {
  const stop = new AbortController();
  const caught = catchInterrupts(['SIGINT', 'SIGTERM', 'SIGHUP'], () => {
    const details = { hint: 'run the command again for a report' };
    stop.abort(new CopysetError('request.aborted', 'the benchmark was interrupted', { details }));
    output.note('Waiting for the running writes, and then cleaning up. Another Ctrl-C leaves the objects behind.');
  });
  return { ...caught, signal: stop.signal };
}

function progressOn({ output }: CommandContext): (name: string, part: number) => void {
  let shown = '';
  return (name, part) => {
    const line = `${bar(part)}  ${name}`;
    if (line !== shown) output.progress(line);
    shown = line;
  };
}
