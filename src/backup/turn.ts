/**
 * Only one job at a time may change a repository, and targets have no locks. So a job takes its *turn* by writing a new
 * token to the store's catalog. It checks the token before it publishes a snapshot or deletes a file. A job that was
 * paused while another node became the coordinator therefore stops before it does harm.
 */
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError } from '../base/errors.ts';
import { newId } from '../base/ids.ts';
import { type RepositoryRecord, repositoryCodec, repositoryKey } from '../catalog/records/repository.ts';
import { asRead, readRecord, transact } from '../catalog/stored.ts';
import type { ObjectContext } from '../object/context.ts';
import type { Repository } from './repository.ts';
import type { Account, Snapshot } from './snapshot.ts';

/** The store that is backed up. */
export type Source = Pick<ObjectContext, 'kv' | 'blocks' | 'writes' | 'stamps'> & {
  /** The pool to which the buffers of blocks are returned. */
  readonly readMemory?: ObjectContext['readMemory'];
  readonly storeId: string;
  readonly account?: Account | undefined;
};

export type Turn = {
  /** The repository's snapshots when the turn began, oldest first, and the names of those that cannot be read. */
  readonly snapshots: readonly Snapshot[];
  readonly damaged: readonly string[];
  readonly last: Omit<RepositoryRecord, 'token'>;
  /** Stores what the next snapshot builds on. Rejects with `conflict` if another job has taken a turn. */
  commit(last?: Omit<RepositoryRecord, 'token'>): Promise<void>;
};

/** Rejects with `precondition_failed` if another store has made the newest snapshot, unless this one `adopts` it. */
export async function takeTurn(
  repository: Repository,
  { kv, storeId }: Source,
  { adopts, signal }: CallOptions & { readonly adopts?: boolean | undefined },
): Promise<Turn> {
  const { url } = repository.target;
  const key = repositoryKey(url);
  const take = async () => {
    const stored = await readRecord(kv, repositoryCodec, key, { signal });
    const value = { ...stored?.record, token: newId<string>(repository.random) };
    const put = [{ key, value: repositoryCodec.encode(value) }];
    return { commit: { expect: [asRead(key, stored)], put, isEssential: true }, value };
  };
  const first = await transact(kv, take, { signal });
  const { snapshots, damaged } = await repository.snapshots({ signal });
  if (adopts !== true && (snapshots.at(-1)?.storeId ?? storeId) !== storeId)
    throw new CopysetError('precondition_failed', `The backups in ${url} belong to another store`, {
      details: { reason: 'foreign-repository', hint: 'choose another target, or adopt them if that store is gone' },
    });
  await repository.packs.refresh({ signal });
  let record: RepositoryRecord = first;
  const commit: Turn['commit'] = async (last = record) => {
    const next = { ...last, token: first.token };
    const expect = [{ kind: 'value', key, value: repositoryCodec.encode(record) } as const];
    const put = [{ key, value: repositoryCodec.encode(next) }];
    if (!(await kv.commit({ expect, put, isEssential: true }, { signal })).committed)
      throw new CopysetError('conflict', `Another job has begun to change the backups in ${url}`);
    record = next;
  };
  return { snapshots, damaged, last: first, commit };
}
