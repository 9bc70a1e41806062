/** Finds the snapshot that an operator means, and checks it. This needs no store. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { counted } from '../../../base/counted.ts';
import { CopysetError } from '../../../base/errors.ts';
import {
  describeKeys,
  type SnapshotChoice,
  type SnapshotList,
  type SnapshotStatus,
} from '../../../clients/admin/backup-service.ts';
import type { KeySources } from '../../../store/object/context.ts';
import { KeyCheck } from '../needed-keys.ts';
import type { Repository } from '../repository.ts';
import { type Damage, describeSnapshot, printTime, type Snapshot } from '../snapshot.ts';
import { byDate, snapshotsAt } from '../snapshot-dates.ts';
import { type Verification, type VerifyOptions, verifySnapshot } from '../verify.ts';
import { type BackupJob, nameOf, progressOf, reportDamage } from './backup-job.ts';

/** Leaves out the secrets that a snapshot contains. */
export function statusOf(snapshot: Snapshot): SnapshotStatus {
  const { id, atMs, storeId, scope, versions, bytes, addedBytes, unreadable, neededKeys } = snapshot;
  return { id, atMs, storeId, scope, versions, bytes, addedBytes, unreadable, neededKeys };
}

export async function listSnapshots(repository: Repository, options: CallOptions): Promise<SnapshotList> {
  const { snapshots, damaged } = await repository.snapshots(options);
  return { snapshots: snapshots.map(statusOf), damaged };
}

export type Chosen = { readonly snapshot: Snapshot; readonly isNewest: boolean; readonly damaged: readonly string[] };

/**
 * `damaged` has the snapshot files that cannot be read. Rejects with `not_found` if no snapshot fits, and with
 * `precondition_failed` if a wrong clock has left two that may fit.
 */
export async function chooseSnapshot(
  repository: Repository,
  { snapshot: id, atMs }: SnapshotChoice,
  options: CallOptions,
): Promise<Chosen> {
  const { snapshots, damaged } = await repository.snapshots(options);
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
  if (snapshot !== undefined) return { snapshot, isNewest: snapshot === snapshots.at(-1), damaged };
  const { url } = repository.files;
  const [oldest] = snapshots.toSorted(byDate);
  if (oldest === undefined && damaged.length > 0)
    throw new CopysetError('format.damaged', `all snapshots in ${url} are damaged`);
  if (oldest === undefined)
    throw new CopysetError('not_found', `there are no backups in ${url}`, { details: { hint: 'check the URL' } });
  const problem =
    id === undefined ? `the oldest backup in ${url} is of ${printTime(oldest.atMs)}` : `${url} has no snapshot ${id}`;
  throw new CopysetError('not_found', `${problem}; \`copyset backup ls\` lists the snapshots`);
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
