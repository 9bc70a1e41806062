/**
 * Copies several objects in parallel. A failed object is reported and skipped; an unavailable endpoint ends the
 * command.
 */

import { lstat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { mapBounded } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, type ErrorCode } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { checkKey, mayConcernKey } from '../../../clients/transfer/denied.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import type { Connection, Transfer, TransferContext } from '../../../clients/transfer/transfer.ts';
import { UploadStates } from '../../../clients/transfer/upload-states.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import type { CopyResult } from '../../../contracts/checkpoints/last-files/copy-order.ts';
import { isLastFile } from '../../../contracts/checkpoints/last-files/names.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { toCommandError } from '../../common/report-error.ts';
import { parseLocation, parseTarget, prefixBelow, printS3Location } from '../../common/s3-location.ts';
import { TransferProgress } from '../../common/transfer-progress.ts';
import { currentObjects } from '../import/s3-objects.ts';
import type { Call, OptionName, Values } from '../options/table.ts';
import { refuseMountedOverlap } from './bucket-mounts.ts';
import { AddedFiles } from './commits.ts';
import { countAhead } from './count-ahead.ts';
import {
  deleteExtra,
  fileAtStake,
  nothingDeleted,
  objectAtStake,
  type PostponedDownload,
  SourceNames,
} from './delete-extra.ts';
import { Directories } from './directories.ts';
import { KnownFiles } from './known-files.ts';
import { localFiles } from './local-files.ts';
import { MovedSources } from './moved-sources.ts';
import { type FilterUse, type NameFilter, nameFilter } from './name-filter.ts';
import { filesInTheWay } from './path-conflicts.ts';
import { planTransfers, type TransferPlan } from './plan-transfers.ts';
import { runInOrder } from './run-in-order.ts';
import { openSource } from './source-file.ts';
import { refuseStoreFiles } from './store-files.ts';
import { TargetDirectory } from './target-directory.ts';

export const sharedNames = [
  'parallel',
  'partBytes',
  'stateDir',
  ...endpointOptionNames,
] as const satisfies readonly OptionName[];
export const transferOptionNames = ['recursive', ...sharedNames] as const;

type TransferName = (typeof sharedNames)[number];

const fatalCodes: ReadonlySet<ErrorCode> = new Set(['bug', 'disk.full']);
/** The limit for pieces that wait to be transferred. It is far higher than the objects in progress ever need. */
const maxWaiting = 2 ** 14;

/** The options in which `cp`, `mv` and `sync` differ. */
export type TransferTask = Partial<
  Values<'recursive' | 'delete' | 'dryRun' | 'force' | 'versionId' | 'exclude' | 'include'>
> & {
  /** Whether to delete each source when its copy is complete. */
  readonly move?: boolean;
};

export async function runTransfers(
  call: Call<TransferName>,
  context: CommandContext,
  task: TransferTask,
): Promise<ExitCode> {
  const { options } = call;
  const { parallel } = options;
  const { dryRun = false } = task;
  const progress = new TransferProgress(context, systemClock);
  const names = new SourceNames();
  const plan = planOf(call.args, task, ({ path, name, reason }) => {
    names.addSkipped(name);
    progress.note(`skipped ${path}: ${reason}`);
  });
  // Under a team's lowest limit, the end of a part can spend a minute in the buffers of the network.
  const use = { maxConnections: parallel + 2, stallTimeoutMs: 90_000, usesBatches: plan.recursive };
  using client = await connectS3(call, context, use);
  await checkLocalEnd(plan, task, client);
  if (task.move && !task.force) await refuseMissingSlash(plan, client);
  const transferContext = contextOf(options, client, progress);
  const added = new AddedFiles();
  const moved = task.move ? await MovedSources.survey(plan, client) : undefined;
  const known = moved ? undefined : await knownFilesOf(plan, client, options.stateDir);
  const again = () => planTransfers({ ...plan, moved, isCounting: true, onSkipped: () => undefined }, transferContext);
  const transfers = countAhead(planTransfers({ ...plan, added, moved, known }, transferContext), again, progress);
  const runNow = async (transfer: Transfer) => {
    const result = await runOne(transfer, progress, { isOnly: !plan.recursive, dryRun, client });
    if (moved && dryRun && result === 'done') progress.deleted(transfer.from, true);
    return result;
  };
  const postponed: PostponedDownload[] = [];
  const run = (transfer: Transfer) => {
    if (task.delete && transfer.name !== undefined) names.add(transfer.name);
    const mayPostpone = task.delete && plan.to.kind === 'local';
    return mayPostpone ? runOrPostpone(transfer, { ...plan, postponed, progress, runNow }) : runNow(transfer);
  };
  const { isConfirmed } = context;
  const lastFiles = {
    to: plan.to,
    client,
    filter: plan.filter,
    canSend: (name: string) => canSend(client, plan.from, name),
    mayDelete: (atStake: unknown) => task.delete === true && isConfirmed?.(atStake) !== false,
    onDeleted: (path: string) => progress.deleted(path, false),
  };
  try {
    if (plan.recursive) await runInOrder(transfers, { ...lastFiles, parallel, usesBatches: true, run });
    else for await (const transfer of transfers) await runNow(transfer);
  } finally {
    progress.clear();
    if (!dryRun) await known?.save();
  }
  if (moved) await finishMove(moved, { parallel, client }, progress);
  if (task.delete && progress.failed === 0) {
    await deleteExtra(plan, { client, names, dryRun, progress, postponed, isConfirmed });
  } else if (task.delete) {
    // Each postponed download now fails with an error that names what is in its way.
    for (const download of postponed) await download.run();
    progress.note(nothingDeleted);
  }
  const warning = plan.to.kind === 'remote' ? await added.warning(client, plan.to) : undefined;
  if (warning !== undefined) progress.note(warning);
  progress.end(dryRun);
  return progress.failed === 0 ? exitCodes.ok : exitCodes.notMet;
}

async function knownFilesOf({ from, to, recursive }: TransferPlan, { endpoint }: Connection, stateDir?: string) {
  const [local, remote] = from.kind === 'local' ? [from, to] : [to, from];
  if (!recursive || local.kind !== 'local' || remote.kind !== 'remote') return undefined;
  const url = printS3Location({ ...remote, key: prefixBelow(remote.key) });
  return await KnownFiles.open({ directory: local.path, endpoint, url }, stateDir);
}

async function finishMove(
  moved: MovedSources,
  { parallel, client }: { readonly parallel: number; readonly client: S3Client },
  progress: TransferProgress,
): Promise<void> {
  if (progress.failed === 0) {
    await moved.finish(parallel, async (from, thrown) => {
      const error = toCommandError(thrown);
      await throwIfEndsAll(error, () => checkKey(client));
      progress.fail({ from, to: from, bytes: 0 }, error);
    });
  }
  if (moved.waiting === 0) return;
  const kept = counted(moved.waiting, 'copied file');
  progress.note(`The source keeps ${kept} of links, checkpoints or complete folders, because there were errors.`);
}

/** A listing says whether the object exists, because HEAD may be denied for a missing one. */
async function canSend(client: S3Client, from: TransferPlan['from'], name: string): Promise<boolean> {
  if (from.kind === 'local') {
    const path = join(from.path, name);
    if ((await lstat(path).catch(() => undefined))?.isDirectory() !== false) return false;
    await using _ = await openSource(path);
    return true;
  }
  const path = { bucket: from.bucket, key: prefixBelow(from.key) + name };
  const first = await firstObject(client, path);
  if (first?.key !== path.key) return false;
  await client.getBytes(path, { maxBytes: 1, ...(first.bytes > 0 && { range: { from: 0, to: 1 } }) });
  return true;
}

type Postponing = {
  readonly directories: Directories;
  readonly postponed: PostponedDownload[];
  readonly progress: TransferProgress;
  readonly runNow: (transfer: Transfer) => Promise<CopyResult>;
};

/** Postpones a download if extra files are in its way. Last files then wait too, because it may be in their folder. */
async function runOrPostpone(transfer: Transfer, how: Postponing): Promise<CopyResult> {
  const { postponed, progress, runNow } = how;
  const isLast = isLastFile(transfer.name ?? '');
  const conflicts =
    (await filesInTheWay(transfer.to, how.directories)) ?? (isLast && postponed.length > 0 ? [] : undefined);
  if (conflicts === undefined) return await runNow(transfer);
  // The check reserves the name of the file, so it must run only once.
  const checked = Promise.resolve(transfer.check?.());
  const check = () => checked;
  try {
    await checked;
  } catch {
    // This reports an invalid name before anything is deleted.
    return await runNow({ ...transfer, check });
  }
  const run = async () => {
    if (!isLast || progress.failed === 0) return await transfer.run();
    throw new CopysetError('conflict', 'not copied, because it marks its folder as complete, and there were errors');
  };
  postponed.push({ path: transfer.to, conflicts, run: () => runNow({ ...transfer, check, run }) });
  return 'done';
}

/** Yields the files that only the target has, which `sync --delete` deletes. The source may go on growing. */
export async function* listExtra(call: Call<TransferName | 'exclude' | 'include'>, context: CommandContext) {
  const { from, to, filter } = planOf(call.args, { ...call.options, recursive: true }, () => undefined);
  using client = await connectS3(call, context);
  const list = (end: TransferPlan['from']) =>
    end.kind === 'local'
      ? localFiles(end.path, { filter, deletes: false })
      : currentObjects(client, end.bucket, prefixBelow(end.key));
  const inSource = new Set<string>();
  for await (const { name } of list(from)) if (filter.includes(name)) inSource.add(name);
  for await (const entry of list(to)) {
    if (inSource.has(entry.name) || !filter.includes(entry.name)) continue;
    if ('path' in entry) yield await fileAtStake(entry.path);
    else yield* entry.versions.map((version) => objectAtStake(entry.name, version));
  }
}

/** Refuses a local path that belongs to a store, or that is a mount of the bucket at the other end of the transfer. */
async function checkLocalEnd({ from, to, recursive }: TransferPlan, task: TransferTask, client: S3Client) {
  if (task.move && from.kind === 'local') await refuseStoreFiles(recursive ? from.path : dirname(from.path));
  if (task.delete && to.kind === 'local') await refuseStoreFiles(to.path);
  const [local, remote] = from.kind === 'local' ? [from, to] : [to, from];
  if (recursive && !task.dryRun && local.kind === 'local' && remote.kind === 'remote')
    await refuseMountedOverlap(client, { path: local.path, remote });
}

/** Each `mv FILE s3://bucket/folder` would replace the only copy of the file that was moved before it. */
async function refuseMissingSlash({ to, recursive }: TransferPlan, client: S3Client): Promise<void> {
  if (recursive || to.kind !== 'remote' || to.key === prefixBelow(to.key)) return;
  const folder = { bucket: to.bucket, key: prefixBelow(to.key) };
  if ((await firstObject(client, folder).catch(unlessMissingOrDenied)) === undefined) return;
  throw new CopysetError(
    'request.invalid',
    `${printS3Location(folder)} is a folder. Add the slash to move into it, or --force for an object of that name`,
  );
}

function planOf(
  [from = '', to = '']: readonly string[],
  task: TransferTask,
  onSkipped: TransferPlan['onSkipped'],
): TransferPlan {
  const { recursive = false, force = false, move = false, versionId, exclude = [], include = [] } = task;
  if (to === '-') throw new CopysetError('request.invalid', 'to write an object to standard output, use `copyset cat`');
  if (from === '-')
    throw new CopysetError('request.invalid', 'standard input cannot be uploaded; save it to a file first');
  const ends = { from: parseLocation(from), to: parseTarget(to, recursive) };
  const use = { ends: [ends.from, ends.to], deletes: move || task.delete === true };
  const filter = filterOf({ recursive, exclude, include }, use);
  if (versionId !== undefined && (recursive || ends.from.kind === 'local'))
    throw new CopysetError('request.invalid', '--version-id copies one version of one object');
  const version = versionId === undefined ? {} : { versionId };
  // A move never skips a copy, because a matching checksum does not show that the target can still be read.
  const mustWrite = force || move;
  const local = { directory: new TargetDirectory(to), directories: new Directories() };
  return { ...ends, ...local, recursive, mustWrite, version, filter, onSkipped };
}

export function filterOf(
  { recursive, exclude, include }: Values<'recursive' | 'exclude' | 'include'>,
  use?: FilterUse,
): NameFilter {
  if (!recursive && exclude.length + include.length > 0)
    throw new CopysetError('request.invalid', '--exclude and --include choose among many files, so they need -r');
  return nameFilter({ exclude, include }, use);
}

/** Runs transfers that are all known in advance. The other arguments are those of `runOne`. */
export async function runAll(
  transfers: readonly Transfer[],
  progress: TransferProgress,
  { parallel, ...how }: { readonly parallel: number; readonly isOnly?: boolean; readonly dryRun: boolean },
): Promise<ExitCode> {
  for (const transfer of transfers) progress.expect(transfer);
  await mapBounded(transfers, parallel, (transfer) => runOne(transfer, progress, how)).finally(() => progress.clear());
  progress.end(how.dryRun);
  return progress.failed === 0 ? exitCodes.ok : exitCodes.notMet;
}

export function contextOf(
  { parallel, partBytes, stateDir }: Pick<Values<TransferName>, 'parallel' | 'partBytes' | 'stateDir'>,
  client: TransferContext['client'],
  progress: TransferProgress,
): TransferContext {
  return {
    client,
    pieces: new Semaphore('pieces of objects', parallel, maxWaiting),
    partBytes,
    states: new UploadStates(stateDir),
    onBytes: (bytes) => progress.advance(bytes),
  };
}

/** `client` is the connection to S3, if the transfer uses one. */
type OneTransfer = { readonly isOnly?: boolean; readonly dryRun?: boolean; readonly client?: S3Client };

/**
 * Runs one transfer. A failure is reported rather than thrown, unless this is the only object or all other objects
 * would fail as well.
 */
export async function runOne(
  transfer: Transfer,
  progress: TransferProgress,
  { isOnly = false, dryRun = false, client }: OneTransfer = {},
): Promise<CopyResult> {
  progress.begin(transfer);
  try {
    await transfer.check?.();
    const isUnchanged = await transfer.isUnchanged?.();
    if (isUnchanged) progress.skip(transfer.bytes, true);
    else if (dryRun) progress.plan(transfer);
    else progress.finish(transfer, await transfer.run(), transfer.endState);
    return 'done';
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (isOnly) throw error;
    await throwIfEndsAll(error, client && (() => checkKey(client)));
    progress.fail(transfer, error);
    return 'failed';
  } finally {
    progress.ended(transfer);
  }
}

/**
 * Throws if all other objects would fail too. A status 503 or a truncated response does not mean that, because the
 * endpoint responds that way when the data of a single object is unreadable. Neither does a refusal, unless `checkKeys`
 * rejects.
 */
export async function throwIfEndsAll(error: CopysetError, checkKeys?: () => Promise<unknown>): Promise<void> {
  const { code, details } = error;
  const isUnreachable = code === 'not_serving' && details.status === undefined;
  if (isUnreachable || fatalCodes.has(code) || details.what === 'bucket' || details.what === 'lock') throw error;
  if (mayConcernKey(error)) await checkKeys?.();
}
