/** Keeps the results of backups and drills in the catalog, and turns them into the status that every node shows. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { dayMs } from '../../../base/units.ts';
import {
  type BackupStatus,
  describeKeys,
  describeMissing,
  isMasterKey,
  type RunStatus,
} from '../../../contracts/admin/backup-service.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import { isSamePlace } from '../../../contracts/storage/volume-location.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { asRead, readRecord, transact } from '../../../store/catalog/stored.ts';
import { removalCommand } from '../remove-snapshots.ts';
import { continuationOf, removalOf } from '../restore-bucket.ts';
import { spanOf } from '../retention.ts';
import { isActive } from '../series.ts';
import { printTime, shortId } from '../snapshot.ts';
import { type BackupDependencies, retentionOf } from './dependencies.ts';
import { readUnfinishedRestore } from './restore-store.ts';
import { type BackupRun, backupRunCodec, backupRunKey, type RunKind } from './run-records.ts';
import { backupDueMs, drillDueMs, isOverdue, withoutFutureDates } from './schedule.ts';

type Dependencies = Pick<BackupDependencies, 'context' | 'settings'>;

/**
 * Returns undefined if there is no record, or if it is about other backups than the configured ones. The result has the
 * URL of this node, because the node that wrote the record may reach the repository in another way.
 */
export async function readRun({ context, settings }: Dependencies, kind: RunKind, options: CallOptions) {
  const run = (await readRecord(context.kv, backupRunCodec, backupRunKey(kind), options))?.record;
  return runAt(run, settings.backupUrl ?? run?.url);
}

/** Returns the run with this spelling of its URL, or undefined if it is about another repository. */
export function runAt(run: BackupRun | undefined, url: string | undefined): BackupRun | undefined {
  return run !== undefined && url !== undefined && isSamePlace(run.url, url) ? { ...run, url } : undefined;
}

type RunChange = {
  readonly kind: RunKind;
  readonly url: string;
  readonly change: (run: BackupRun) => BackupRun;
};

/**
 * Creates or changes a record, and removes its dates in the future. Backups that are made by hand at another URL than
 * the configured one are ignored.
 */
export async function changeRun(
  deps: Dependencies,
  { kind, url, change }: RunChange,
  options: CallOptions,
): Promise<void> {
  const { kv, stamps } = deps.context;
  if (!isSamePlace(url, deps.settings.backupUrl ?? url)) return;
  const key = backupRunKey(kind);
  const attempt = async () => {
    const stored = await readRecord(kv, backupRunCodec, key, options);
    const nowMs = stamps.nowMs();
    const run = withoutFutureDates(runAt(stored?.record, url) ?? { url, sinceMs: nowMs }, nowMs);
    const put = [{ key, value: backupRunCodec.encode(change(run)) }];
    return { commit: { expect: [asRead(key, stored)], put }, value: undefined };
  };
  await transact(kv, attempt, options);
}

export type BackupReport = { readonly backups: BackupStatus | undefined; readonly issues: readonly Issue[] };

/** A store without `backup-url` shows the age of the last backup that was made by hand, but reports no problems. */
export async function reportBackups(deps: Dependencies, options: CallOptions): Promise<BackupReport> {
  const [backup, drill, pruning, restore] = await Promise.all([
    readRun(deps, 'backup', options),
    readRun(deps, 'drill', options),
    readRun(deps, 'prune', options),
    readUnfinishedRestore(deps.context.kv, options),
  ]);
  const { backupUrl, backupSchedule, drillSchedule } = deps.settings;
  const url = backupUrl ?? backup?.url;
  const issues = restore === undefined ? await unfinishedBuckets(deps, options) : [unfinishedRestore(restore.url)];
  issues.push(...(await incompleteBuckets(deps, options)));
  if (url === undefined) return { backups: undefined, issues };
  const nowMs = deps.context.stamps.nowMs();
  const empty: BackupRun = { url, sinceMs: nowMs };
  const lastBackup = withoutFutureDates(backup ?? empty, nowMs);
  const lastDrill = withoutFutureDates(runAt(drill, url) ?? empty, nowMs);
  const statusOf = (run: BackupRun, schedule: string, nextMs: number | undefined): RunStatus => ({
    lastGoodMs: run.goodAtMs,
    error: run.error,
    unreadable: run.unreadable ?? 0,
    ...(backupUrl === undefined ? { isOverdue: false } : { nextMs, isOverdue: isOverdue(schedule, run, nowMs) }),
  });
  const { neededKeys } = lastBackup;
  const backups = {
    url,
    nowMs,
    neededKeys,
    missingKeys: await findMissingKeys(deps, neededKeys),
    pruneError: pruning?.error,
    ...(deps.settings.backupExclude.length > 0 && { excludedBuckets: deps.settings.backupExclude }),
    backup: statusOf(lastBackup, backupSchedule, backupDueMs(backupSchedule, lastBackup)),
    drill: statusOf(lastDrill, drillSchedule, drillDueMs(drillSchedule, lastDrill, lastBackup)),
  };
  if (backupUrl !== undefined) issues.push(...problemsOf(backups, lastBackup, lastDrill));
  if (backupUrl !== undefined && backups.missingKeys.length > 0) issues.push(missingKeysIssue(backups.missingKeys));
  if (backupUrl !== undefined && pruning?.error !== undefined) issues.push(pruningIssue(pruning));
  if (backupUrl !== undefined) issues.push(...seriesIssues(deps, lastBackup));
  return { backups, issues };
}

function seriesIssues(
  { settings, context }: Dependencies,
  { url, otherSeries = [], goodEarlierMs = 0 }: BackupRun,
): Issue[] {
  const nowMs = context.stamps.passedMs();
  const active = otherSeries.findLast((each) => isActive(each, nowMs));
  // The list is as old as the last backup, and the other store may have gone on since.
  const maxAgeMs = Math.max(dayMs, spanOf(retentionOf(settings)));
  const listedAtMs = Math.min(nowMs, goodEarlierMs);
  const old = otherSeries.find(({ newestMs }) => nowMs - listedAtMs < dayMs && listedAtMs - newestMs > maxAgeMs);
  const issues: Issue[] = [];
  if (active !== undefined) {
    const message =
      `The schedule does not prune, because series ${shortId(active.id)} of the backups is not this store's, and has ` +
      `a snapshot of ${printTime(active.newestMs)}. If a trial or a clone uses the same backup-url, give it another ` +
      'one. Pruning continues a day after the last snapshot of that series.';
    issues.push(issue('backup.other_series', {}, message));
  }
  if (old !== undefined) {
    const removal = removalCommand(url, ['--series', shortId(old.id)], settings.backupKeyFile);
    const describe = (offer: Offer) =>
      `Series ${shortId(old.id)} of the backups is not this store's, so it never expires. Its last snapshot, of ` +
      `${printTime(old.newestMs)}, is older than the whole retention. If nobody needs its data, run ` +
      `${offer(removal)} and ${offer('copyset backup prune')}.`;
    issues.push(issue('backup.old_series', {}, describe));
  }
  return issues;
}

/** The key service is not asked, because `status` must be cheap. Drills try its keys. */
async function findMissingKeys({ context }: Dependencies, needed: readonly string[] = []): Promise<string[]> {
  const masterKeys = needed.filter(isMasterKey);
  const file = masterKeys.length === 0 ? undefined : await context.keys?.ring?.reread().catch(throwIfBug);
  return masterKeys.filter((key) => !file?.keys.some(({ id }) => id === key));
}

function missingKeysIssue(keys: readonly string[]): Issue {
  return issue(
    'backup.key_missing',
    {},
    (_, show) =>
      `Some backups cannot be decrypted, because this server lacks ${describeKeys(keys)}. Put its line back into the ` +
      `master key file. If it is lost for good, make a new backup, remove the snapshots that need it with ` +
      `\`backup rm\`, and prune; ${show('copyset backup ls')} shows them.`,
  );
}

function pruningIssue({ error, commands = [] }: BackupRun): Issue {
  return issue('backup.prune_failed', {}, (offer, show) => {
    const retry = adviseRetry('copyset backup prune', commands, { offer, show });
    return `Old backups could not be removed: ${error}.${retry}`;
  });
}

/**
 * Offers the commands that the error has named, and only then the failed one, which is refused while the cause lasts.
 * Returns a sentence to append, unless the error already says in which form to repeat the command.
 */
function adviseRetry(failed: string, named: readonly string[], { offer, show }: Record<'offer' | 'show', Offer>) {
  for (const line of named) (line === 'copyset backup ls' ? show : offer)(line);
  if (named.some((line) => line.startsWith(failed))) return '';
  return ` ${named.length > 0 ? 'After that, ' : ''}${offer(failed)} tries again.`;
}

function unfinishedRestore(url: string): Issue {
  const message = `The restore of this store from ${url} is not finished. If it is not running, repeat its command.`;
  return issue('backup.restore_unfinished', {}, message);
}

async function unfinishedBuckets({ context }: Dependencies, options: CallOptions): Promise<Issue[]> {
  return (await context.buckets.where(isBeingRestored, options)).flatMap((bucket) => {
    const { name, restore } = bucket;
    if (restore === undefined) return [];
    const command = continuationOf(name, restore);
    const removal = removalOf(bucket);
    return issue(
      'backup.restore_unfinished',
      { buckets: [name] },
      (offer) =>
        `The restore of bucket ${name} is not finished, so it accepts no writes. If it is not running, ` +
        `${offer(command)} continues it. To give it up, run ${removal.map((each) => offer(each)).join(' and ')}.`,
    );
  });
}

async function incompleteBuckets({ context }: Dependencies, options: CallOptions): Promise<Issue[]> {
  return (await context.buckets.where(isIncomplete, options)).flatMap(({ name, incompleteRestore: mark }) => {
    if (mark === undefined) return [];
    const describe = (offer: Offer) =>
      `The restore of bucket ${name} from snapshot ${shortId(mark.snapshot)} was incomplete, so the bucket ` +
      `${describeMissing(mark)}. Another snapshot may have what is missing. To keep the bucket as it is, run ` +
      `${offer(sh`copyset bucket set ${name} --accept-missing`)}.`;
    return issue('backup.restore_incomplete', { buckets: [name] }, describe);
  });
}

function problemsOf({ backup, drill }: BackupStatus, lastBackup: BackupRun, lastDrill: BackupRun): Issue[] {
  const { examples = '', partialBuckets } = lastBackup;
  const lacking = issue(
    'backup.incomplete',
    {},
    (offer, show) =>
      `The last backup lacks ${counted(backup.unreadable, 'object')} that the store could not read: ${examples}. ` +
      `${show('copyset object lost')} lists such objects. An earlier backup may have them. When you have restored or ` +
      `deleted them, run ${offer('copyset backup create')}.`,
  );
  return [
    ...troubleOf('backup', backup, lastBackup),
    ...(backup.unreadable > 0 ? [lacking] : []),
    ...(partialBuckets === undefined ? [] : [partialIssue(partialBuckets)]),
    ...(backup.lastGoodMs === undefined ? [] : troubleOf('drill', drill, lastDrill)),
  ];
}

export function describePartial(buckets: readonly string[]): string {
  const cause = "this site's copy was being scanned or was out of date";
  return `The last backup may lack objects of ${buckets.join(', ')}, because ${cause}.`;
}

function partialIssue(buckets: readonly string[]): Issue {
  return issue(
    'backup.partial_replica',
    { buckets },
    (offer) => `${describePartial(buckets)} When it has caught up, run ${offer('copyset backup create')}.`,
  );
}

function troubleOf(
  kind: 'backup' | 'drill',
  { error, isOverdue, unreadable }: RunStatus,
  { commands = [] }: BackupRun,
): Issue[] {
  if (error === undefined && !isOverdue) return [];
  const create = 'copyset backup create';
  const command = kind === 'backup' ? create : 'copyset backup verify';
  const describe = (offer: Offer, show: Offer) => {
    if (error === undefined) return `The ${kind} is overdue. ${offer(command)} starts one, or shows its progress.`;
    const isDamaged = kind === 'drill' && unreadable > 0;
    const repair = isDamaged ? ` \`${create}\` saves these objects again.` : '';
    const retry = adviseRetry(command, isDamaged ? [create, ...commands] : commands, { offer, show });
    return `The last ${kind} failed: ${error.replace(/\.$/, '')}.${repair}${retry}`;
  };
  return [issue(kind === 'backup' ? 'backup.failed' : 'backup.drill_failed', {}, describe)];
}

function isIncomplete({ incompleteRestore, restore }: BucketRecord): boolean {
  return incompleteRestore !== undefined && restore === undefined;
}

function isBeingRestored({ restore }: BucketRecord): boolean {
  return restore !== undefined;
}
