/**
 * Waits until an object or a checkpoint is durable in several sites. The command asks the bucket's home through any
 * site, because only the home knows the current version and all replicas. A writer of a multi-primary bucket answers
 * itself, because the home may still lack its version. The command needs nothing but S3 credentials.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { printDuration } from '../../../clients/terminal/print.ts';
import { isDenied } from '../../../clients/transfer/denied.ts';
import type { Connection } from '../../../clients/transfer/transfer.ts';
import { connectS3, type EndpointCall, endpointOptionNames } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { parseS3Location, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { explainDenial } from '../head-object.ts';
import { defineCommand } from '../options/table.ts';

const firstPauseMs = 50;
/** Without --timeout, the command gives up when its server has not answered for this long. */
const maxOutageMs = 60_000;
const maxPauseMs = 1000;

export const wait = defineCommand({
  name: 'wait',
  text: 'wait until an object exists, or a checkpoint is committed, and is durable in several sites with its data',
  arguments: [{ name: 'object', text: 's3://BUCKET/KEY, or s3://BUCKET/FOLDER/ for a checkpoint' }],
  options: ['siteCount', 'waitTimeoutMs', ...endpointOptionNames],
  run: async (call, context) => {
    const { siteCount, waitTimeoutMs } = call.options;
    const { output } = context;
    const path = parseS3Location(call.args[0] ?? '');
    const object = printS3Location(path);
    if (path.key === '')
      throw new CopysetError('request.invalid', `${object} names no object; expected s3://BUCKET/KEY`);
    const startedAtMs = systemClock.monotonicMs();
    const waitedMs = () => Math.round(systemClock.monotonicMs() - startedAtMs);
    using limit = waitTimeoutMs === undefined ? undefined : deadline(systemClock, waitTimeoutMs, 'waiting');
    const options = { signal: limit?.signal };
    let reason: string | undefined;
    try {
      for await (const state of watch({ call, context, path, siteCount }, options)) {
        if (typeof state !== 'string') {
          const sites = state.durableIn.length > 0 ? state.durableIn.join(', ') : 'this site';
          output.progress('');
          output.value({ object, ...state, waitedMs: waitedMs() }, () => `${object} is durable in ${sites}\n`);
          break;
        }
        if (context.terminal.errIsTerminal)
          output.progress(
            `waiting (${printDuration(waitedMs())}): the ${isFolder(path) ? 'checkpoint' : 'object'} ${state}`,
          );
        else if (state !== reason) output.note(`waiting: ${object} ${state}`);
        reason = state;
      }
      return exitCodes.ok;
    } catch (error) {
      output.progress('');
      if (limit?.signal.aborted !== true) throw error;
      const message = `after ${printDuration(waitedMs())}, ${object} ${reason ?? 'could not be checked'}`;
      throw withHint(new CopysetError('timeout', message), '`copyset status` shows how far the replication has come');
    }
  },
});

type Goal = { readonly path: S3Location; readonly siteCount: number | undefined };
type Reached = {
  readonly etag?: string;
  readonly durableIn: readonly string[];
  readonly siteCount: number;
};

/** Yields what is still missing as the end of a sentence about the object, until the goal is reached. */
async function* watch(
  { call, context, ...goal }: Goal & { readonly call: EndpointCall; readonly context: CommandContext },
  options: CallOptions,
): AsyncGenerator<string | Reached> {
  let client: Connection | undefined;
  let answeredMs = systemClock.monotonicMs();
  try {
    for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(maxPauseMs, 1.5 * pauseMs)) {
      try {
        // The client's own retries would hide the reason for the delay.
        client ??= await connectS3(call, context, { maxConnections: 1, maxAttempts: 1 }, options);
        yield await check(client, goal, options);
        answeredMs = systemClock.monotonicMs();
      } catch (error) {
        if (options.signal?.aborted === true || !isTemporary(error)) throw error;
        if (error.details.status === 503) answeredMs = systemClock.monotonicMs();
        if (options.signal === undefined && systemClock.monotonicMs() - answeredMs > maxOutageMs) throw error;
        // A server that is found through its data directory may have another port after a restart.
        client?.close();
        client = undefined;
        const isHome = error.details.status === 503;
        yield `cannot be checked: ${isHome ? "this site or the bucket's home is unavailable" : error.message}`;
      }
      await systemClock.sleep(pauseMs, options);
    }
  } finally {
    client?.close();
  }
}

function isTemporary(error: unknown): error is CopysetError {
  return isCopysetError(error) && ['wait', 'retry'].includes(error.kind) && error.details.isStore !== false;
}

function isFolder({ key }: S3Location): boolean {
  return key.endsWith('/');
}

/** The Python package decides in the same way. */
async function check(client: S3Client, goal: Goal, options: CallOptions): Promise<string | Reached> {
  const { path } = goal;
  const progress = await findProgress(client, path, options);
  if (progress === undefined || (progress.checkpoint === undefined && !isFolder(path)))
    return await checkObject(client, goal, options);
  const { checkpoint, siteCount, requiredSites, absentSite, withData } = progress;
  const wanted = wantedSites({ path, siteCount: goal.siteCount ?? requiredSites }, siteCount);
  if (absentSite !== undefined && wanted === siteCount) {
    const reason = `cannot reach ${wanted} sites, because site ${absentSite} has not returned since the failover`;
    // Only a command with --timeout has a signal. Any other one could hold up its job for days.
    if (options.signal !== undefined) return reason;
    const advice = `Give --sites ${wanted - 1} to go on without it, or --timeout to wait for it`;
    throw new CopysetError('precondition_failed', `${printS3Location(path)} ${reason}. ${advice}`);
  }
  if (checkpoint === undefined) return 'has not been committed yet';
  if (checkpoint.change !== undefined) return `has changed since its commit: ${checkpoint.change}`;
  if (withData !== undefined && wanted > withData.maxCount)
    throw new CopysetError('precondition_failed', `${printS3Location(path)} ${withData.problem}`);
  const lack = shortfall(checkpoint.durableIn, wanted);
  if (lack !== undefined) return lack;
  if (withData !== undefined && withData.durableCount < wanted)
    return `has its data in ${withData.durableCount} of ${counted(wanted, 'site')}`;
  return { ...checkpoint, durableIn: (withData ?? checkpoint).durableIn, siteCount };
}

/** An object counts as a plain one if the access key may not list it, or if the server knows no checkpoints. */
async function findProgress(client: S3Client, path: S3Location, options: CallOptions) {
  try {
    return await client.checkpointProgress(path.bucket, path.key, { ...options, atHome: true });
  } catch (error) {
    if (isFolder(path) || isTemporary(error)) throw error;
    return undefined;
  }
}

function shortfall(durableIn: readonly string[], wanted: number): string | undefined {
  if (Math.max(1, durableIn.length) >= wanted) return undefined;
  return `is durable in ${durableIn.length} of ${counted(wanted, 'site')} (${durableIn.join(', ')})`;
}

async function checkObject(client: S3Client, goal: Goal, options: CallOptions): Promise<string | Reached> {
  const { path } = goal;
  try {
    const { etag, durableIn = [], siteCount = 1 } = await client.head(path, { ...options, atHome: true });
    return shortfall(durableIn, wantedSites(goal, siteCount)) ?? { etag, durableIn, siteCount };
  } catch (error) {
    if (isDenied(error)) {
      const denial = toCopysetError(await explainDenial(client, path, error));
      throw isDenied(denial) ? withHint(denial, deniedHint) : denial;
    }
    if (!isCopysetError(error, 'not_found')) throw error;
  }
  // The answer to HEAD does not say whether the object or the bucket is missing.
  try {
    wantedSites(goal, await client.countSites(path.bucket, options));
  } catch (error) {
    if (isCopysetError(error, 'not_found'))
      throw new CopysetError('not_found', error.message, { details: { what: 'bucket', bucket: path.bucket } });
    if (!isDenied(error)) throw error;
  }
  return 'does not exist yet';
}

const deniedHint = 'the key needs s3:GetObject, and also s3:ListBucket to wait for an object that does not exist yet';

/** Throws if the bucket has too few sites. By default, a bucket that is not replicated counts as having too few. */
function wantedSites({ path: { bucket }, siteCount }: Goal, available: number): number {
  const wanted = siteCount ?? Math.max(2, available);
  if (wanted <= available) return wanted;
  const problem = available === 1 ? 'is not replicated' : `is in only ${available} sites, not in ${wanted}`;
  const advice = `${cmd`copyset bucket replicate ${bucket} --sites A,B`} chooses its sites`;
  throw new CopysetError('precondition_failed', `bucket ${bucket} ${problem}; ${advice}`);
}
