/** Finds the snapshot that an operator means, and checks it. This needs no store. */
import type { SnapshotChoice, SnapshotList, SnapshotStatus } from '../../admin/backup-service.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Repository } from '../repository.ts';
import type { Damage, Snapshot } from '../snapshot.ts';
import { byDate, snapshotAt } from '../snapshot-dates.ts';
import { type Verification, verifySnapshot } from '../verify.ts';
import { type BackupJob, nameOf, progressOf, reportDamage } from './backup-job.ts';

/** Leaves out the keys that a snapshot contains. */
export function statusOf(snapshot: Snapshot): SnapshotStatus {
  const { id, atMs, storeId, scope, versions, bytes, addedBytes, unreadable } = snapshot;
  return { id, atMs, storeId, scope, versions, bytes, addedBytes, unreadable };
}

export function describeSnapshot({ id, atMs }: Pick<Snapshot, 'id' | 'atMs'>): string {
  return `snapshot ${id.slice(0, 8)} of ${printTime(atMs)}`;
}

function printTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '');
}

export async function listSnapshots(repository: Repository, options: CallOptions): Promise<SnapshotList> {
  const { snapshots, damaged } = await repository.snapshots(options);
  return { snapshots: snapshots.map(statusOf), damaged };
}

export type Chosen = { readonly snapshot: Snapshot; readonly isNewest: boolean; readonly damaged: readonly string[] };

/** `damaged` has the snapshot files that cannot be read. Rejects with `not_found` if no snapshot fits. */
export async function chooseSnapshot(
  repository: Repository,
  { snapshot: id, atMs }: SnapshotChoice,
  options: CallOptions,
): Promise<Chosen> {
  const { snapshots, damaged } = await repository.snapshots(options);
  const snapshot =
    id === undefined ? snapshotAt(snapshots, atMs) : snapshots.findLast((each) => each.id.startsWith(id));
  if (snapshot !== undefined) return { snapshot, isNewest: snapshot === snapshots.at(-1), damaged };
  const { url } = repository.target;
  const [oldest] = snapshots.toSorted(byDate);
  if (oldest === undefined && damaged.length > 0)
    throw new CopysetError('format.damaged', `all snapshots in ${url} are damaged`);
  if (oldest === undefined)
    throw new CopysetError('not_found', `there are no backups in ${url}`, { details: { hint: 'check the URL' } });
  const problem =
    id === undefined ? `the oldest backup in ${url} is of ${printTime(oldest.atMs)}` : `${url} has no snapshot ${id}`;
  throw new CopysetError('not_found', `${problem}; \`copyset backup ls\` lists the snapshots`);
}

type Check = Chosen & { readonly percent: number; readonly round: number };

/** Reports every damaged object and file as a finding. */
export async function checkSnapshot(repository: Repository, check: Check, job: BackupJob): Promise<Verification> {
  const { snapshot, percent, round } = check;
  const found = await verifySnapshot(repository, snapshot, { share: percent / 100, round, ...progressOf(job) });
  const damagedFiles = [...check.damaged, ...found.damagedFiles];
  for (const where of damagedFiles) job.find({ where, problem: 'the file is damaged or missing' });
  reportDamage(job, found.damage);
  const isIntact = found.damagedVersions + damagedFiles.length === 0;
  const what = `${counted(found.versions, 'version')} of ${describeSnapshot(snapshot)}`;
  const read = percent === 100 ? 'all' : `about ${percent} %`;
  const summary = `Checked ${what}, and read ${read} of the data.${isIntact ? ' Nothing is damaged.' : ''}`;
  job.report({ summary, snapshot: statusOf(snapshot), damaged: found.damagedVersions });
  return { ...found, damagedFiles };
}

export function failIfDamaged({ damage, damagedVersions, damagedFiles }: Verification): void {
  if (damage.length > 0) {
    const problem = `${counted(damagedVersions, 'object')} cannot be restored: ${examplesOf(damage, damagedVersions)}`;
    throw new CopysetError('format.damaged', problem);
  }
  if (damagedFiles.length === 0) return;
  const files = counted(damagedFiles.length, 'file of the backup is', 'files of the backup are');
  throw new CopysetError('format.damaged', `${files} damaged, such as ${damagedFiles[0]}`);
}

const maxExamples = 3;

export function examplesOf(damage: readonly Damage[], count: number): string {
  const more = count > maxExamples ? ` and ${count - maxExamples} more` : '';
  return damage.slice(0, maxExamples).map(nameOf).join(', ') + more;
}
