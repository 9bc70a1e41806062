/**
 * Gives up snapshots that the retention would keep. The next pruning frees their data. This needs no store, so a
 * store's root key does not allow it, and it writes nothing, so it works in a full repository.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { sh } from '../../base/shell.ts';
import { counted } from '../../base/text/counted.ts';
import { idOfDocument } from './repository/documents.ts';
import type { Repository } from './repository.ts';
import { describeSnapshot, type Snapshot, shortId } from './snapshot.ts';
import { byDate } from './snapshot-dates.ts';

export type RemoveOptions = CallOptions & {
  /** The beginnings of the snapshots' ids. */
  readonly ids?: readonly string[] | undefined;
  /** The beginning of the id of a series, all of whose snapshots are removed. */
  readonly series?: string | undefined;
  readonly force: boolean;
};

const maxDescribed = 5;

/** Returns the command that removes `what`, which is a list of ids or the option `--series`. */
export function removalCommand(url: string, what: readonly string[], keyFile: string | undefined): string {
  const key = keyFile === undefined ? [] : ['--backup-key-file', keyFile];
  return sh`copyset backup rm ${url} ${what} ${key} --force`;
}

/**
 * Resolves with the ids of the removed snapshots. Without `force`, it rejects with `precondition_failed` and names
 * them. Rejects with `not_found` if nothing fits. Single ids may fit nothing, so that an interrupted call can be
 * repeated.
 */
export async function removeSnapshots(repository: Repository, options: RemoveOptions): Promise<string[]> {
  const { ids = [], series, force } = options;
  const call = { signal: options.signal };
  if ((series === undefined) === (ids.length === 0))
    throw new CopysetError('request.invalid', 'Name either the snapshots to remove, or a series with --series');
  const given = series === undefined ? ids : [series];
  if (!given.every((id) => /^[0-9a-f]{8,32}$/.test(id)))
    throw new CopysetError('request.invalid', 'Name each snapshot or series by at least the first 8 digits of its id');
  const { snapshots, damaged } = await repository.snapshots(call);
  const isNamed = (id = '') => given.some((each) => id.startsWith(each));
  const isDoomed = (snapshot: Snapshot) => isNamed(series === undefined ? snapshot.id : snapshot.series);
  const [removed, left] = [snapshots.filter(isDoomed), snapshots.filter((snapshot) => !isDoomed(snapshot))];
  const unreadable = series === undefined ? damaged.map(idOfDocument).filter((id) => isNamed(id)) : [];
  const doomed = [...removed.map(({ id }) => id), ...unreadable];
  if (doomed.length === 0) {
    const kind = series === undefined ? 'snapshot' : 'series';
    const problem = `${repository.files.url} has no ${kind} ${given.join(', ')}`;
    throw new CopysetError('not_found', problem, { details: { hint: '`copyset backup ls` lists the snapshots' } });
  }
  if (!force) throw needsForce(removed, unreadable, left);
  // An intent would keep the snapshot's data.
  for (const id of doomed)
    for (const folder of ['pending', 'snapshots']) await repository.documents.delete(`${folder}/${id}`, call);
  return doomed;
}

function needsForce(removed: readonly Snapshot[], unreadable: readonly string[], left: readonly Snapshot[]) {
  const names = [...unreadable.map((id) => `the damaged snapshot ${shortId(id)}`), ...removed.map(describeSnapshot)];
  const more = names.length > maxDescribed ? ` and ${counted(names.length - maxDescribed, 'other')}` : '';
  const newest = left.toSorted(byDate).at(-1);
  const rest =
    newest === undefined ? 'No backup would be left' : `The newest would then be ${describeSnapshot(newest)}`;
  const problem = `This would give up ${names.slice(-maxDescribed).join(', ')}${more} for good. ${rest}`;
  return new CopysetError('precondition_failed', problem, { details: { hint: 'add --force to accept that' } });
}
