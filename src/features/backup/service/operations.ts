/** The work of the jobs that back up, prune, remove and drill. They record their results in the catalog. */

import { counted } from '../../../base/counted.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import { describeKeys, type SnapshotChoice } from '../../../clients/admin/backup-service.ts';
import { readStore } from '../../../store/catalog/format-level.ts';
import { JobPosition } from '../../../store/catalog/job-positions.ts';
import { readHighestToken } from '../../../store/catalog/lock-tokens.ts';
import type { BackupRun, RunKind } from '../../../store/catalog/records/backup-run.ts';
import { repositoryCodec, repositoryKey } from '../../../store/catalog/records/repository.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import { createSnapshot } from '../create-snapshot.ts';
import { findOtherStore } from '../job-files.ts';
import { NeededKeys } from '../needed-keys.ts';
import { prune } from '../prune.ts';
import { removeSnapshots } from '../remove-snapshots.ts';
import type { Repository } from '../repository.ts';
import { describeSnapshot, idOfSnapshotFile, type Snapshot, shortId } from '../snapshot.ts';
import { drillPositionCodec, noteDamage } from '../verify.ts';
import type { Source } from '../write-access.ts';
import { type BackupJob, messageOf, progressOf, reportDamage } from './backup-job.ts';
import type { BackupParts } from './parts.ts';
import type { Location } from './repositories.ts';
import { readUnfinishedRestore } from './restore-store.ts';
import { changeRun, describePartial, type RunChange, readRun } from './runs.ts';
import { type Checked, checkSnapshot, chooseSnapshot, examplesOf, failIfUnrestorable, statusOf } from './snapshots.ts';

async function sourceOf(parts: BackupParts, job: BackupJob): Promise<Source> {
  const { context, storeId, isSpaceShort, dataKey = new Uint8Array() } = parts;
  const { hashAlgorithm } = (await readStore(context.kv, job)).record;
  const tokenBase = (await readHighestToken(context.kv, job)) || undefined;
  const { key, accountId } = parts.account.current;
  const keys = { rootKeyId: key.accessKeyId, rootSecret: key.secretAccessKey, dataKey };
  return { ...context, storeId, isSpaceShort, account: { accountId, ...keys, hashAlgorithm, tokenBase } };
}

/** The backups may have the only copies of what an old catalog has forgotten. */
function requireCurrentCatalog({ isCatalogOld }: BackupParts): void {
  if (!isCatalogOld()) return;
  const hint = 'start the store on the current catalog, or run `copyset catalog accept-old`';
  const problem = 'the backups are left as they are while the catalog is older than the volumes';
  throw new CopysetError('precondition_failed', problem, { details: { hint } });
}

/** Returns the keys that the snapshots need. */
function keysOf(snapshots: readonly Snapshot[]): string[] {
  return new NeededKeys(snapshots.flatMap(({ neededKeys = [] }) => neededKeys)).list;
}

type Creation = Location & { readonly adopt: boolean; readonly force: boolean };

/** The job fails if the store cannot read some objects, but the snapshot has all others and counts as good. */
export async function backUp(parts: BackupParts, request: Creation, job: BackupJob) {
  if ((await readUnfinishedRestore(parts.context.kv, job)) !== undefined)
    throw new CopysetError('precondition_failed', 'this store is not fully restored; finish `copyset backup restore`');
  requireCurrentCatalog(parts);
  const run = new Run(parts, { kind: 'backup', url: request.url }, job);
  const options = {
    scope: 'store',
    startsAnew: request.adopt,
    adopts: request.adopt && request.force,
    ...progressOf(job),
  } as const;
  const create = async () =>
    createSnapshot(await parts.repositories.forWriting(request), await sourceOf(parts, job), options);
  const { snapshot, earlier, unreadable } = await create().catch((error) => run.fail(error));
  const examples = examplesOf(unreadable, snapshot.unreadable);
  const neededKeys = keysOf([...earlier, snapshot]);
  const { partialBuckets } = snapshot;
  await run.succeed({ unreadable: snapshot.unreadable, examples, neededKeys, partialBuckets });
  reportDamage(job, unreadable);
  const needs = snapshot.neededKeys?.length ? ` Its encrypted objects need ${describeKeys(snapshot.neededKeys)}.` : '';
  const summary = `Created ${describeSnapshot(snapshot)} with ${counted(snapshot.versions, 'version')}.${needs}`;
  const warnings = partialBuckets && [describePartial(partialBuckets)];
  job.report({ summary, snapshot: statusOf(snapshot), damaged: snapshot.unreadable, ...(warnings && { warnings }) });
  if (snapshot.unreadable === 0) return;
  const problem = `the snapshot lacks ${counted(snapshot.unreadable, 'object')} that the store cannot read`;
  throw new CopysetError('block.unavailable', `${problem}: ${examples}`);
}

/** Changes the record of the backups after snapshots were removed, unless it is about the backups at another URL. */
async function noteRemaining(parts: BackupParts, request: Omit<RunChange, 'kind'>, job: BackupJob): Promise<void> {
  if ((await readRun(parts, 'backup', job))?.url === request.url)
    await changeRun(parts, { kind: 'backup', ...request }, job);
}

export async function pruneBackups(
  parts: BackupParts,
  request: Location & { readonly dryRun: boolean },
  job: BackupJob,
) {
  const { dryRun } = request;
  if (!dryRun) requireCurrentCatalog(parts);
  const { backupKeepAllMs: allForMs, backupKeepDaily: daily, backupKeepWeekly: weekly } = parts.settings;
  const nowMs = parts.context.stamps.passedMs();
  const options = { keep: { allForMs, daily, weekly }, nowMs, dryRun, ...progressOf(job) };
  const run = dryRun ? undefined : new Run(parts, { kind: 'prune', url: request.url }, job);
  const work = async () => prune(await parts.repositories.forWriting(request), await sourceOf(parts, job), options);
  const { removed, freedBytes, neededKeys } = await work().catch((error) => run?.fail(error) ?? Promise.reject(error));
  if (!dryRun) await noteRemaining(parts, { url: request.url, change: (old) => ({ ...old, neededKeys }) }, job);
  await run?.succeed({});
  const summary = `${dryRun ? 'Would remove' : 'Removed'} ${counted(removed.length, 'snapshot')}.`;
  job.report({ summary, removed: removed.map(statusOf), freedBytes });
}

type Removal = Location & { readonly snapshots: readonly string[]; readonly force: boolean };

export async function removeBackups(parts: BackupParts, request: Removal, job: BackupJob): Promise<void> {
  requireCurrentCatalog(parts);
  const [repository, source] = [await parts.repositories.forWriting(request), await sourceOf(parts, job)];
  const options = { ids: request.snapshots, force: request.force, signal: job.signal };
  const { count, removed, left } = await removeSnapshots(repository, source, options);
  const newestMs = left.at(-1)?.atMs;
  const change = (run: BackupRun): BackupRun => ({
    ...run,
    neededKeys: keysOf(left),
    partialBuckets: left.at(-1)?.partialBuckets,
    // If the last good backup is gone, the one before it takes its place, and the next one is due at once.
    ...((newestMs ?? 0) < (run.goodAtMs ?? 0) && {
      goodAtMs: newestMs,
      goodEarlierMs: undefined,
      endedAtMs: undefined,
    }),
  });
  await noteRemaining(parts, { url: request.url, change }, job);
  const summary = `Removed ${counted(count, 'snapshot')}. The next pruning frees the space.`;
  job.report({ summary, removed: removed.map(statusOf) });
}

type Drill = Location & SnapshotChoice & { readonly percent: number };

/** Only a check of the newest snapshot is recorded. */
export async function drill(parts: BackupParts, request: Drill, job: BackupJob): Promise<void> {
  const run = new Run(parts, { kind: 'drill', url: request.url }, job);
  const round = (await readRun(parts, 'drill', job))?.goodRuns ?? 0;
  let isRecorded = request.snapshot === undefined && request.atMs === undefined;
  let found: Checked | undefined;
  try {
    const repository = await parts.repositories.forWriting(request);
    const chosen = await chooseSnapshot(repository, request, job);
    isRecorded = chosen.isNewest;
    if (isRecorded) await requireOwnBackups(parts, repository, job);
    try {
      // A check of everything promises that it has read all packs of this very snapshot.
      const isSample = isRecorded && request.percent < 100;
      const position = isSample
        ? new JobPosition(parts.context, { job: 'drill', codec: drillPositionCodec })
        : undefined;
      const check = { ...chosen, percent: request.percent, round, position, keys: parts.context.keys ?? {} };
      found = await checkSnapshot(repository, check, job);
      failIfUnrestorable(found);
    } catch (error) {
      if (isCopysetError(error, 'format.damaged')) await repair(parts, repository, found?.damagedFiles ?? [], job);
      throw error;
    }
  } catch (error) {
    if (isRecorded) await run.fail(error, found && (found.damagedVersions || found.undecryptable));
    throw error;
  }
  if (isRecorded) await run.succeed({});
}

/** A drill must not pass with an older snapshot, or with another store's, in place of the last one of this store. */
async function requireOwnBackups({ context, storeId }: BackupParts, repository: Repository, job: BackupJob) {
  const { url } = repository.files;
  const last = (await readRecord(context.kv, repositoryCodec, repositoryKey(url), job))?.record.snapshot;
  if (last === undefined) return;
  const { snapshots, damaged } = await repository.snapshots(job);
  const other = await findOtherStore(repository, { kv: context.kv, storeId }, job);
  if (snapshots.at(-1)?.storeId !== storeId || other !== undefined) {
    const problem = `another store or a copy of this one has taken over the backups in ${url}`;
    const command = 'copyset backup create';
    const hint = `\`${command}\` says how to take them back. To check them, name their URL and --backup-key-file`;
    throw new CopysetError('precondition_failed', problem, { details: { hint, commands: [command] } });
  }
  if (![...snapshots.map(({ id }) => id), ...damaged.map(idOfSnapshotFile)].includes(last)) {
    const problem = `snapshot ${shortId(last)}, the last one of this store, has disappeared from ${url}`;
    const hint = 'find out what deletes files there, and run `copyset backup create`';
    throw new CopysetError('not_found', problem, { details: { hint, commands: ['copyset backup create'] } });
  }
}

/** Makes the next backup store again what is damaged. The backups of another store are left alone. */
async function repair(parts: BackupParts, repository: Repository, damagedFiles: readonly string[], job: BackupJob) {
  const { snapshot } = await chooseSnapshot(repository, {}, job);
  if (snapshot.storeId === parts.storeId) await noteDamage(repository, await sourceOf(parts, job), damagedFiles, job);
}

const maxErrorLength = 4_000;

/** One backup, drill or pruning, which begins when this object is created. */
class Run {
  readonly #record: (outcome: (run: BackupRun) => Partial<BackupRun>) => Promise<void>;
  readonly #started: Pick<BackupRun, 'goodAtMs' | 'goodEarlierMs'>;
  readonly #signal: AbortSignal;

  constructor(parts: BackupParts, subject: { readonly kind: RunKind; readonly url: string }, { signal }: BackupJob) {
    const { stamps } = parts.context;
    this.#started = { goodAtMs: stamps.nowMs(), goodEarlierMs: stamps.passedMs() };
    this.#signal = signal;
    const beganMs = parts.clock.monotonicMs();
    this.#record = (outcome) => {
      const tookMs = Math.floor(parts.clock.monotonicMs() - beganMs);
      const ended = { endedAtMs: stamps.nowMs(), tookMs, unreadable: 0, examples: undefined };
      return changeRun(parts, { ...subject, change: (run) => ({ ...run, ...ended, ...outcome(run) }) }, { signal });
    };
  }

  succeed(outcome: Pick<BackupRun, 'unreadable' | 'examples' | 'neededKeys' | 'partialBuckets'>): Promise<void> {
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
