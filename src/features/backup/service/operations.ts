/** The work of the jobs that back up, prune and drill. They record their results in the catalog. */

import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { describeKeys, type SnapshotChoice } from '../../../contracts/admin/backup-service.ts';
import { readHighestToken } from '../../../store/catalog/app-locks.ts';
import { JobPosition } from '../../../store/catalog/positions.ts';
import { readStore } from '../../../store/catalog/records/store-entry.ts';
import { createSnapshot } from '../create-snapshot.ts';
import { NeededKeys } from '../needed-keys.ts';
import { prune } from '../prune.ts';
import { readRepositoryRecord, type SeriesSummary } from '../series.ts';
import { describeSnapshot, type Snapshot } from '../snapshot.ts';
import { drillPositionCodec, noteDamage } from '../verify.ts';
import type { Source } from '../write-access.ts';
import { type BackupJob, messageOf, progressOf, reportDamage } from './backup-job.ts';
import { checkRepository } from './check-repository.ts';
import { markSnapshot } from './damaged-snapshots.ts';
import { type BackupDependencies, retentionOf } from './dependencies.ts';
import type { Location } from './repositories.ts';
import { readUnfinishedRestore } from './restore-store.ts';
import type { BackupRun, RunKind } from './run-records.ts';
import { changeRun, describePartial, readRun, runAt } from './runs.ts';
import { type Checked, checkSnapshot, chooseSnapshot, examplesOf, failIfUnrestorable, statusOf } from './snapshots.ts';

async function sourceOf(deps: BackupDependencies, job: BackupJob): Promise<Source> {
  const { context, storeId, isSpaceShort, dataKey = new Uint8Array() } = deps;
  const { hashAlgorithm } = (await readStore(context.kv, job)).record;
  const tokenBase = (await readHighestToken(context.kv, job)) || undefined;
  const { key, accountId } = deps.account.current;
  const keys = { rootKeyId: key.accessKeyId, rootSecret: key.secretAccessKey, dataKey };
  const machines = await deps.machines(job);
  return { ...context, storeId, machines, isSpaceShort, account: { accountId, ...keys, hashAlgorithm, tokenBase } };
}

/** The backups may have the only copies of what an old catalog has forgotten. */
function requireCurrentCatalog({ isCatalogOld }: BackupDependencies): void {
  if (!isCatalogOld()) return;
  const hint = 'start the store on the current catalog, or run `copyset catalog accept-old`';
  const problem = 'the backups are left as they are while the catalog is older than the volumes';
  throw new CopysetError('precondition_failed', problem, { details: { hint } });
}

/**
 * Returns the keys that the snapshots need. Those of an early release do not list theirs, so `recorded` stands in for
 * them. It is undefined until a pruning has read them, and so is the result.
 */
export function keysOf(
  snapshots: readonly Pick<Snapshot, 'neededKeys'>[],
  recorded: readonly string[] | undefined,
): string[] | undefined {
  const lists = snapshots.map(({ neededKeys }) => neededKeys ?? recorded);
  return lists.every((list) => list !== undefined) ? new NeededKeys(lists.flat()).list : undefined;
}

const maxRecordedSeries = 10;

function newestOf(series: readonly SeriesSummary[]): readonly SeriesSummary[] {
  return series.slice(-maxRecordedSeries);
}

type Creation = Location & { readonly newRepository: boolean };

/** The job fails if the store cannot read some objects, but the snapshot has all others and counts as good. */
export async function backUp(deps: BackupDependencies, request: Creation, job: BackupJob) {
  if ((await readUnfinishedRestore(deps.context.kv, job)) !== undefined)
    throw new CopysetError('precondition_failed', 'this store is not fully restored; finish `copyset backup restore`');
  requireCurrentCatalog(deps);
  const run = new Run(deps, { kind: 'backup', url: request.url }, job);
  const options = {
    scope: 'store',
    acceptsNewRepository: request.newRepository,
    keep: retentionOf(deps.settings),
    excludedBuckets: deps.settings.backupExclude,
    ...progressOf(job),
  } as const;
  const create = async () =>
    createSnapshot(await deps.repositories.forWriting(request), await sourceOf(deps, job), options);
  const { snapshot, earlier, otherSeries, unreadable } = await create().catch((error) => run.fail(error));
  const examples = examplesOf(unreadable, snapshot.unreadable);
  const neededKeys = keysOf([...earlier, snapshot], (await readRun(deps, 'backup', job))?.neededKeys);
  const { partialBuckets } = snapshot;
  await run.succeed({
    unreadable: snapshot.unreadable,
    examples,
    neededKeys,
    partialBuckets,
    otherSeries: newestOf(otherSeries),
  });
  reportDamage(job, unreadable);
  const needs = snapshot.neededKeys?.length ? ` Its encrypted objects need ${describeKeys(snapshot.neededKeys)}.` : '';
  const summary = `Created ${describeSnapshot(snapshot)} with ${counted(snapshot.versions, 'version')}.${needs}`;
  const warnings = partialBuckets && [describePartial(partialBuckets)];
  job.report({ summary, snapshot: statusOf(snapshot), damaged: snapshot.unreadable, ...(warnings && { warnings }) });
  if (snapshot.unreadable === 0) return;
  const problem = `the snapshot lacks ${counted(snapshot.unreadable, 'object')} that the store cannot read`;
  throw new CopysetError('block.unavailable', `${problem}: ${examples}`);
}

type Pruning = Location & { readonly dryRun: boolean; readonly force: boolean; readonly isScheduled: boolean };

export async function pruneBackups(deps: BackupDependencies, request: Pruning, job: BackupJob): Promise<void> {
  const { url, secret, dryRun, force, isScheduled } = request;
  const { settings, context } = deps;
  if (!dryRun) requireCurrentCatalog(deps);
  const [keep, nowMs] = [retentionOf(settings), context.stamps.passedMs()];
  const keyFile = secret === settings.backupSecret ? settings.backupKeyFile : undefined;
  const options = { keep, nowMs, dryRun, force, isScheduled, keyFile, ...progressOf(job) };
  const run = dryRun ? undefined : new Run(deps, { kind: 'prune', url }, job);
  const work = async () => prune(await deps.repositories.forWriting(request), await sourceOf(deps, job), options);
  const { removed, freedBytes, neededKeys, otherSeries } = await work()
    .catch(adviseOnPruning)
    .catch((error) => run?.fail(error) ?? Promise.reject(error));
  const change = (old: BackupRun) => ({
    ...old,
    ...(neededKeys && { neededKeys }),
    otherSeries: newestOf(otherSeries),
  });
  if (!dryRun && runAt(await readRun(deps, 'backup', job), url) !== undefined)
    await changeRun(deps, { kind: 'backup', url, change }, job);
  await run?.succeed({});
  const summary = `${dryRun ? 'Would remove' : 'Removed'} ${counted(removed.length, 'snapshot')}.`;
  job.report({ summary, removed: removed.map(statusOf), freedBytes });
}

function adviseOnPruning(cause: unknown): never {
  if (!isCopysetError(cause, 'disk.full')) throw cause;
  const command = 'copyset backup prune --force';
  const hint =
    `if no other store uses this repository, \`${command}\` deletes without writing anything first. To free more, ` +
    'keep fewer backups, or give some up with `backup rm`';
  throw new CopysetError('disk.full', cause.message, { cause, details: { hint, commands: [command] } });
}

type Drill = Location & SnapshotChoice & { readonly percent: number };

/** Only a check of the store's newest snapshot is recorded. */
export async function drill(deps: BackupDependencies, request: Drill, job: BackupJob): Promise<void> {
  const run = new Run(deps, { kind: 'drill', url: request.url }, job);
  const round = (await readRun(deps, 'drill', job))?.goodRuns ?? 0;
  let isRecorded = (request.snapshot ?? request.atMs ?? request.series) === undefined;
  let found: Checked | undefined;
  try {
    const repository = await deps.repositories.forWriting(request);
    const { kv } = deps.context;
    // A drill must not pass with an older snapshot, or with another store's, in place of the last one of this store.
    const last = isRecorded ? await checkRepository(repository, kv, job) : undefined;
    const chosen = await chooseSnapshot(repository, last ? { snapshot: last } : request, { signal: job.signal, kv });
    const record = await readRepositoryRecord(repository, kv, job);
    isRecorded ||= chosen.snapshot.id === record?.snapshot;
    const mark = (isDamaged: boolean) =>
      markSnapshot(deps, { url: request.url, snapshot: chosen.snapshot.id, isDamaged }, job);
    try {
      // A check of everything promises that it has read all packs of this very snapshot.
      const isSample = isRecorded && request.percent < 100;
      const position = isSample
        ? new JobPosition(deps.context, { job: 'drill', codec: drillPositionCodec })
        : undefined;
      const check = { ...chosen, percent: request.percent, round, position, keys: deps.context.keys ?? {} };
      found = await checkSnapshot(repository, check, job);
      // A later backup can heal a snapshot, but a sample does not show that.
      if (found.damagedVersions > 0 || request.percent === 100) await mark(found.damagedVersions > 0);
      failIfUnrestorable(found);
    } catch (error) {
      if (isCopysetError(error, 'format.damaged') && found === undefined) await mark(true);
      // The next backup then stores again what is damaged. A store that has made no backups there writes nothing.
      if (isCopysetError(error, 'format.damaged') && record !== undefined)
        await noteDamage(repository, await sourceOf(deps, job), found?.damagedFiles ?? [], job);
      throw error;
    }
  } catch (error) {
    if (isRecorded) await run.fail(error, found && (found.damagedVersions || found.undecryptable));
    throw error;
  }
  if (isRecorded) await run.succeed({});
}

const maxErrorLength = 4_000;

/** One backup, drill or pruning, which begins when this object is created. */
class Run {
  readonly #record: (outcome: (run: BackupRun) => Partial<BackupRun>) => Promise<void>;
  readonly #started: Pick<BackupRun, 'goodAtMs' | 'goodEarlierMs'>;
  readonly #signal: AbortSignal;

  constructor(
    deps: BackupDependencies,
    subject: { readonly kind: RunKind; readonly url: string },
    { signal }: BackupJob,
  ) {
    const { stamps } = deps.context;
    this.#started = { goodAtMs: stamps.nowMs(), goodEarlierMs: stamps.passedMs() };
    this.#signal = signal;
    const beganMs = deps.clock.monotonicMs();
    this.#record = (outcome) => {
      const tookMs = Math.floor(deps.clock.monotonicMs() - beganMs);
      const ended = { endedAtMs: stamps.nowMs(), tookMs, unreadable: 0, examples: undefined };
      return changeRun(deps, { ...subject, change: (run) => ({ ...run, ...ended, ...outcome(run) }) }, { signal });
    };
  }

  succeed(
    outcome: Pick<BackupRun, 'unreadable' | 'examples' | 'neededKeys' | 'partialBuckets' | 'otherSeries'>,
  ): Promise<void> {
    const good = { ...outcome, ...this.#started, error: undefined, commands: undefined };
    return this.#record(({ goodRuns = 0 }) => ({ ...good, goodRuns: goodRuns + 1 }));
  }

  /** Records the error and throws it. A run that the server's shutdown has ended is repeated at the next start. */
  async fail(error: unknown, unreadable = 0): Promise<never> {
    const message = messageOf(error).slice(0, maxErrorLength);
    const { details } = toCopysetError(error);
    const commands = Array.isArray(details.commands) ? details.commands : undefined;
    if (!this.#signal.aborted) await this.#record(() => ({ error: message, commands, unreadable }));
    throw error;
  }
}
