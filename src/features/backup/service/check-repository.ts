/**
 * Checks that this node finds the store's backups. Any node can become the coordinator, so one that lacks a mount or
 * has another key must be reported before that.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { requireRepository } from '../identity.ts';
import type { Repository } from '../repository.ts';
import { readRepositoryRecord } from '../series.ts';
import { shortId } from '../snapshot.ts';

/** Resolves with the id of the store's last snapshot, if it has one. Rejects if that or the repository is missing. */
export async function checkRepository(repository: Repository, kv: Kv, options: CallOptions) {
  const { id, snapshot: last } = (await readRepositoryRecord(repository, kv, options)) ?? {};
  if (id !== undefined) await requireRepository(repository, id, options);
  if (last === undefined || !(await repository.documents.read(`snapshots/${last}`, options)).isMissing) return last;
  // A newer snapshot may have replaced it meanwhile.
  const now = (await readRepositoryRecord(repository, kv, options))?.snapshot;
  if (now !== last) return now;
  const problem = `snapshot ${shortId(last)}, the last one of this store, has disappeared from ${repository.files.url}`;
  const hint = 'unless you have removed it, find out what deletes files there. Then run `copyset backup create`';
  throw new CopysetError('not_found', problem, { details: { hint, commands: ['copyset backup create'] } });
}
