/** Finds the snapshot that an operator means, and checks it. This works without a store, too. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import {
  describeKeys,
  type SnapshotChoice,
  type SnapshotList,
  type SnapshotStatus,
} from '../../../contracts/admin/backup-service.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import type { KeySources } from '../../../store/object/context.ts';
import { KeyCheck } from '../needed-keys.ts';
import type { Repository } from '../repository.ts';
import { viewOfStore } from '../series.ts';
import { type Damage, describeSnapshot, printTime, type Snapshot, shortId } from '../snapshot.ts';
import { byDate, snapshotsAt } from '../snapshot-dates.ts';
import { type Verification, type VerifyOptions, verifySnapshot } from '../verify.ts';
import { type BackupJob, nameOf, progressOf, reportDamage } from './backup-job.ts';

/** Leaves out the secrets that a snapshot contains. */
export function statusOf(snapshot: Snapshot): SnapshotStatus {
  const { id, atMs, series = '', storeId, scope, versions, bytes, addedBytes, unreadable } = snapshot;
  const { neededKeys, excludedBuckets } = snapshot;
  return { id, atMs, series, storeId, scope, versions, bytes, addedBytes, unreadable, neededKeys, excludedBuckets };
}

/** `kv` is the catalog of the store that asks, if its own series matters. */
type ViewOptions = CallOptions & { readonly kv?: Kv | undefined };

async function readView(repository: Repository, { kv, signal }: ViewOptions) {
  if (kv !== undefined) return await viewOfStore(repository, kv, { signal });
  return { ...(await repository.snapshots({ signal })), own: [], isContested: false, record: undefined };
}

export async function listSnapshots(repository: Repository, options: ViewOptions): Promise<SnapshotList> {
  const { snapshots, damaged, own } = await readView(repository, options);
  return { snapshots: snapshots.map(statusOf), damaged, ownSeries: own[0]?.series };
}

export type Chosen = {
  readonly snapshot: Snapshot;
  /** Whether it is the newest one of its series. */
  readonly isNewest: boolean;
  /** The snapshot files that cannot be read. */
  readonly damaged: readonly string[];
};

/**
 * Prefers the store's own series if that reaches back far enough. Rejects with `not_found` if no snapshot fits, and
 * with `precondition_failed` if several may fit, because there are several series or a clock was wrong.
 */
export async function chooseSnapshot(
  repository: Repository,
  { snapshot: id, atMs, series }: SnapshotChoice,
  options: ViewOptions,
): Promise<Chosen> {
  const { url } = repository.files;
  const { snapshots: all, damaged, own, isContested, record } = await readView(repository, options);
  const fitsOwn = id === undefined && series === undefined && own.some((each) => each.atMs <= (atMs ?? Infinity));
  const snapshots = fitsOwn ? own : all.filter((each) => (each.series ?? '').startsWith(series ?? ''));
  if (all.length > 0 && snapshots.length === 0)
    throw new CopysetError('not_found', `${url} has no series ${series}; \`copyset backup ls\` lists the snapshots`);
  const isAmbiguous = snapshots[0]?.series !== snapshots.at(-1)?.series;
  // A store that has just left its series to a clone has no snapshot of its own yet.
  const isForeign = series === undefined && snapshots.some((each) => each.series !== (record?.series ?? each.series));
  if (id === undefined && (isAmbiguous || isForeign)) throw needsChoice(url, snapshots);
  if (id === undefined && series === undefined && isContested) {
    const problem = `a clone of this store, or a newer state of its catalog, has added to its series in ${url}`;
    const hint = 'choose a snapshot with --at; `copyset backup ls` lists them';
    throw new CopysetError('precondition_failed', problem, { details: { hint } });
  }
  const [snapshot, rival] =
    id === undefined && atMs !== undefined
      ? snapshotsAt(snapshots, atMs)
      : [snapshots.findLast((each) => each.id.startsWith(id ?? ''))];
  if (snapshot !== undefined && rival !== undefined) {
    const both = [snapshot, rival].map(describeSnapshot).join(' and ');
    const problem = `a clock may have been wrong, so both ${both} fit that time`;
    const hint = 'the second was made after the first; give one of their ids to --at';
    throw new CopysetError('precondition_failed', problem, { details: { hint } });
  }
  if (snapshot !== undefined)
    return { snapshot, isNewest: snapshot === all.findLast((each) => each.series === snapshot.series), damaged };
  const [oldest] = snapshots.toSorted(byDate);
  if (oldest === undefined && damaged.length > 0)
    throw new CopysetError('format.damaged', `all snapshots in ${url} are damaged`);
  if (oldest === undefined)
    throw new CopysetError('not_found', `there are no backups in ${url}`, { details: { hint: 'check the URL' } });
  const problem =
    id === undefined ? `the oldest backup in ${url} is of ${printTime(oldest.atMs)}` : `${url} has no snapshot ${id}`;
  throw new CopysetError('not_found', `${problem}; \`copyset backup ls\` lists the snapshots`);
}

const maxDescribedSeries = 10;

/** A rebuilt store that is still empty has a series too, so the newest one may well be the wrong one. */
function needsChoice(url: string, snapshots: readonly Snapshot[]): CopysetError {
  const newest = [...new Map(snapshots.map((each) => [each.series, each])).values()];
  const describe = ({ series = '', atMs, versions, storeId }: Snapshot) =>
    `${cmd`--series ${shortId(series)}`} (store ${storeId}, ` +
    `last backup ${printTime(atMs)} with ${counted(versions, 'version')})`;
  const what = newest.length > 1 ? `${newest.length} series of backups` : "only a series that is not this store's";
  const hint = `choose one with ${newest.slice(-maxDescribedSeries).map(describe).join(' or ')}`;
  return new CopysetError('precondition_failed', `${url} has ${what}`, {
    details: { hint },
  });
}

type Check = Chosen & {
  readonly percent: number;
  readonly round: number;
  readonly position?: VerifyOptions['position'];
  /** The keys with which objects would be read. Without them, the result only names the keys that are needed. */
  readonly keys: KeySources | undefined;
};

/** `missingKeys` names the keys of the `undecryptable` versions. */
export type Checked = Verification & { readonly missingKeys: string };

/** Reports every damaged object and file as a finding. */
export async function checkSnapshot(repository: Repository, check: Check, job: BackupJob): Promise<Checked> {
  const { snapshot, percent, round, position } = check;
  const keys = check.keys && new KeyCheck(check.keys, { signal: job.signal });
  const options = { share: percent / 100, round, keys, position, ...progressOf(job) };
  const found = await verifySnapshot(repository, snapshot, options);
  const damagedFiles = [...check.damaged, ...found.damagedFiles];
  for (const where of damagedFiles) job.find({ where, problem: 'the file is damaged or missing' });
  reportDamage(job, found.damage);
  const isIntact = found.damagedVersions + damagedFiles.length + found.undecryptable === 0;
  const what = `${counted(found.versions, 'version')} of ${describeSnapshot(snapshot)}`;
  const read = percent === 100 ? 'all' : `about ${percent} %`;
  const { neededKeys } = found;
  const needs = neededKeys.length === 0 ? '' : ` Its encrypted objects need ${describeKeys(neededKeys)}.`;
  const summary = `Checked ${what}, and read ${read} of the data.${isIntact ? ' Nothing is damaged.' : ''}${needs}`;
  const untried =
    'The keys were not tried, so the encrypted objects may be unreadable. To try them, add --master-key-file, or ' +
    '--kms-url and --kms-token-file.';
  const warnings = keys === undefined && neededKeys.length > 0 ? [untried] : [];
  job.report({ summary, snapshot: statusOf({ ...snapshot, neededKeys }), damaged: found.damagedVersions, warnings });
  return { ...found, damagedFiles, missingKeys: keys?.describeMissing() ?? '' };
}

/** Throws `format.damaged`, or `key.unavailable` if the files are intact but a key is missing. */
export function failIfUnrestorable({
  damage,
  damagedVersions,
  damagedFiles,
  undecryptable,
  missingKeys,
}: Checked): void {
  if (damage.length > 0) {
    const problem = `${counted(damagedVersions, 'object')} cannot be restored: ${examplesOf(damage, damagedVersions)}`;
    throw new CopysetError('format.damaged', problem);
  }
  if (damagedFiles.length > 0) {
    const files = counted(damagedFiles.length, 'file of the backup is', 'files of the backup are');
    throw new CopysetError('format.damaged', `${files} damaged, such as ${damagedFiles[0]}`);
  }
  if (undecryptable > 0)
    throw new CopysetError(
      'key.unavailable',
      `${counted(undecryptable, 'object')} cannot be decrypted without ${missingKeys}`,
    );
}

const maxExamples = 3;

export function examplesOf(damage: readonly Damage[], count: number): string {
  const more = count > maxExamples ? ` and ${count - maxExamples} more` : '';
  return damage.slice(0, maxExamples).map(nameOf).join(', ') + more;
}
