/** The work of the jobs that back up, prune and drill. They record their results in the catalog. */

import type { SnapshotChoice } from '../../admin/backup-service.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { readStore } from '../../catalog/format-level.ts';
import { readHighestToken } from '../../catalog/lock-tokens.ts';
import type { BackupRun, RunKind } from '../../catalog/records/backup-run.ts';
import { createSnapshot } from '../create-snapshot.ts';
import { prune } from '../prune.ts';
import type { Repository } from '../repository.ts';
import type { Source } from '../turn.ts';
import { noteDamage, type Verification } from '../verify.ts';
import { type BackupJob, messageOf, progressOf, reportDamage } from './backup-job.ts';
import type { BackupParts } from './parts.ts';
import type { Location } from './repositories.ts';
import { readUnfinishedRestore } from './restore-store.ts';
import { changeRun, readRun } from './runs.ts';
import { checkSnapshot, chooseSnapshot, describeSnapshot, examplesOf, failIfDamaged, statusOf } from './snapshots.ts';

async function sourceOf(parts: BackupParts, job: BackupJob): Promise<Source> {
  const { context, storeId, dataKey = new Uint8Array() } = parts;
  const { hashAlgorithm } = (await readStore(context.kv, job)).record;
  const tokenBase = (await readHighestToken(context.kv, job)) || undefined;
  const { key, accountId } = parts.account.current;
  const keys = { rootKeyId: key.accessKeyId, rootSecret: key.secretAccessKey, dataKey };
  return { ...context, storeId, account: { accountId, ...keys, hashAlgorithm, tokenBase } };
}

/** The backups may have the only copies of what an old catalog has forgotten. */
function requireCurrentCatalog({ isCatalogOld }: BackupParts): void {
  if (!isCatalogOld()) return;
  const hint = 'start the store on the current catalog, or run `copyset catalog accept-old`';
  const problem = 'the backups are left as they are while the catalog is older than the volumes';
  throw new CopysetError('precondition_failed', problem, { details: { hint } });
}

/** The job fails if the store cannot read some objects, but the snapshot has all others and counts as good. */
export async function backUp(parts: BackupParts, request: Location & { readonly adopts: boolean }, job: BackupJob) {
  if ((await readUnfinishedRestore(parts.context.kv, job)) !== undefined)
    throw new CopysetError('precondition_failed', 'this store is not fully restored; finish `copyset backup restore`');
  requireCurrentCatalog(parts);
  const run = new Run(parts, { kind: 'backup', url: request.url }, job);
  const options = { scope: 'store', adopts: request.adopts, ...progressOf(job) } as const;
  const create = async () =>
    createSnapshot(await parts.repositories.forWriting(request), await sourceOf(parts, job), options);
  const { snapshot, unreadable } = await create().catch((error) => run.fail(error));
  const examples = examplesOf(unreadable, snapshot.unreadable);
  await run.succeed({ unreadable: snapshot.unreadable, examples });
  reportDamage(job, unreadable);
  const summary = `Created ${describeSnapshot(snapshot)} with ${counted(snapshot.versions, 'version')}.`;
  job.report({ summary, snapshot: statusOf(snapshot), damaged: snapshot.unreadable });
  if (snapshot.unreadable === 0) return;
  const problem = `the snapshot lacks ${counted(snapshot.unreadable, 'object')} that the store cannot read`;
  throw new CopysetError('block.unavailable', `${problem}: ${examples}`);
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
  const { removed, freedBytes } = await work().catch((error) => run?.fail(error) ?? Promise.reject(error));
  await run?.succeed({});
  const summary = `${dryRun ? 'Would remove' : 'Removed'} ${counted(removed.length, 'snapshot')}.`;
  job.report({ summary, removed: removed.map(statusOf), freedBytes });
}

type Drill = Location & SnapshotChoice & { readonly percent: number };

/** Only a check of the newest snapshot is recorded. */
export async function drill(parts: BackupParts, request: Drill, job: BackupJob): Promise<void> {
  const run = new Run(parts, { kind: 'drill', url: request.url }, job);
  const round = (await readRun(parts, 'drill', job))?.goodRuns ?? 0;
  let isRecorded = request.snapshot === undefined && request.atMs === undefined;
  let found: Verification | undefined;
  try {
    const repository = await parts.repositories.forWriting(request);
    const chosen = await chooseSnapshot(repository, request, job);
    isRecorded = chosen.isNewest;
    try {
      found = await checkSnapshot(repository, { ...chosen, percent: request.percent, round }, job);
      failIfDamaged(found);
    } catch (error) {
      if (isCopysetError(error, 'format.damaged')) await repair(parts, repository, found?.damagedFiles ?? [], job);
      throw error;
    }
  } catch (error) {
    if (isRecorded) await run.fail(error, found?.damagedVersions);
    throw error;
  }
  if (isRecorded) await run.succeed({});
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
    this.#record = (outcome) => {
      const ended = { endedAtMs: stamps.nowMs(), unreadable: 0, examples: undefined };
      return changeRun(parts, { ...subject, change: (run) => ({ ...run, ...ended, ...outcome(run) }) }, { signal });
    };
  }

  succeed(lacking: Pick<BackupRun, 'unreadable' | 'examples'>): Promise<void> {
    const good = { ...lacking, ...this.#started, error: undefined };
    return this.#record(({ goodRuns = 0 }) => ({ ...good, goodRuns: goodRuns + 1 }));
  }

  /** Records the error and throws it. A run that the server's shutdown has ended is repeated at the next start. */
  async fail(error: unknown, unreadable = 0): Promise<never> {
    const message = messageOf(error).slice(0, maxErrorLength);
    if (!this.#signal.aborted) await this.#record(() => ({ error: message, unreadable }));
    throw error;
  }
}
