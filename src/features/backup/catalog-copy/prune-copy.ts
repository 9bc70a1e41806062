/**
 * Deletes the old snapshots of a catalog's copy, and their segments. The volume keeps other stores out, so the
 * catalog's token is enough to make that safe.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import { idOfDocument } from '../repository/documents.ts';
import type { Repository } from '../repository.ts';
import { chooseKept } from '../retention.ts';
import type { Snapshot } from '../snapshot.ts';
import { type Source, takeWriteAccess } from '../write-access.ts';

type PruneCopyOptions = CallOptions & {
  /** The snapshots from before this time are deleted, except for the newest. */
  readonly beforeMs: number;
  /** Leaves the segments to a later pruning, which saves listing them. */
  readonly keepsSegments?: boolean;
  /** Rejects with `conflict`, and deletes nothing, unless these are still the snapshots that can be read. */
  readonly expected?: readonly Snapshot[];
};

/** The next copy of the catalog waits while the thousands of segments of an old base are deleted. */
const deletesAtOnce = 16;

export async function pruneCopy(repository: Repository, source: Source, options: PruneCopyOptions): Promise<void> {
  const { documents } = repository;
  const { beforeMs, keepsSegments, expected } = options;
  const call = { signal: options.signal };
  const { snapshots, damaged, commit } = await takeWriteAccess(repository, source, call);
  const idsOf = (list: readonly Snapshot[]) => list.map(({ id }) => id).join();
  if (expected !== undefined && idsOf(snapshots) !== idsOf(expected))
    throw new CopysetError('conflict', 'Nothing was pruned, because the snapshots have changed');
  const kept = chooseKept(snapshots, { allForMs: 0, daily: 0, weekly: 0 }, beforeMs);
  // The segments are listed before the token is checked, so none of them belongs to a later job.
  const copies = keepsSegments ? new Map<string, number>() : await documents.list('catalog', call);
  await commit();
  // No command reaches the copies of a catalog, and a new one has just been made, so damaged ones are simply deleted.
  const expired = snapshots.filter((snapshot) => !kept.has(snapshot)).map(({ id }) => `snapshots/${id}`);
  for (const name of [...expired, ...damaged]) await documents.delete(name, call);
  const needed = new Set([...kept].flatMap(({ segments }) => segments));
  const unneeded = [...copies.keys()].filter((name) => !needed.has(idOfDocument(name)));
  await mapBounded(unneeded, deletesAtOnce, (name) => documents.delete(name, call));
  await repository.completeCopies([...kept], copies, call);
}
