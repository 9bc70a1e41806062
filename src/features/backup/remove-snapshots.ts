/** Gives up snapshots that the retention would keep. The next pruning frees their data. */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Repository } from './repository.ts';
import { describeSnapshot, idOfSnapshotFile, type Snapshot, shortId } from './snapshot.ts';
import { inspect, missingSnapshots, type Source, takeWriteAccess } from './write-access.ts';

type RemoveOptions = CallOptions & {
  /** The beginnings of the snapshots' ids. */
  readonly ids: readonly string[];
  readonly force: boolean;
};

/** `count` includes the snapshots whose own files are damaged. `left` has the readable others, oldest first. */
type Removal = { readonly count: number; readonly removed: readonly Snapshot[]; readonly left: readonly Snapshot[] };

/**
 * Without `force`, it rejects with `precondition_failed` and names the snapshots. Rejects with `not_found` if no id
 * fits a snapshot. Single ids may fit none, so that an interrupted call can be repeated.
 */
export async function removeSnapshots(
  repository: Repository,
  source: Source,
  { ids, force, signal }: RemoveOptions,
): Promise<Removal> {
  if (!ids.every((id) => /^[0-9a-f]{8,32}$/.test(id)))
    throw new CopysetError('request.invalid', 'Name each snapshot by at least the first 8 digits of its id');
  const access = force ? await takeWriteAccess(repository, source, { signal }) : undefined;
  const { snapshots, damaged, last } = access ?? (await inspect(repository, source, { signal }));
  const isNamed = (id: string) => ids.some((given) => id.startsWith(given));
  const [removed, left] = [snapshots.filter(({ id }) => isNamed(id)), snapshots.filter(({ id }) => !isNamed(id))];
  const unreadable = [...damaged.map(idOfSnapshotFile), ...missingSnapshots({ snapshots, damaged, last })].filter(
    isNamed,
  );
  const doomed = [...removed.map(({ id }) => id), ...unreadable];
  if (doomed.length === 0)
    throw new CopysetError('not_found', `${repository.files.url} has no snapshot ${ids.join(', ')}`, {
      details: { hint: '`copyset backup ls` lists the snapshots' },
    });
  if (access === undefined) {
    const names = [...removed.map(describeSnapshot), ...unreadable.map((id) => `the damaged snapshot ${shortId(id)}`)];
    const newest = left.at(-1);
    const rest =
      newest === undefined ? 'No backup would be left' : `The newest would then be ${describeSnapshot(newest)}`;
    throw new CopysetError('precondition_failed', `This would give up ${names.join(', ')} for good. ${rest}`, {
      details: { hint: 'add --force to accept that' },
    });
  }
  // The store must not miss its last snapshot afterwards, so it forgets that one first.
  await access.commit(isNamed(access.last.snapshot ?? '') ? { snapshot: left.at(-1)?.id } : undefined);
  for (const id of doomed) await repository.documents.delete(`snapshots/${id}`, { signal });
  return { count: doomed.length, removed, left };
}
