/**
 * Only one job at a time may change a repository, and its storage has no locks. So a job takes *write access* by
 * writing a new token to the store's catalog, and a job file (job-files.ts) to the repository. It checks both before it
 * publishes a snapshot or deletes a file. The token stops a job that was paused while another node became the
 * coordinator. The job file stops the jobs of other stores.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError } from '../../base/errors.ts';
import { newId } from '../../base/ids.ts';
import { shellWord } from '../../base/shell-word.ts';
import { storeRestoreCodec, storeRestoreKey } from '../../store/catalog/records/backup-run.ts';
import { type RepositoryRecord, repositoryCodec, repositoryKey } from '../../store/catalog/records/repository.ts';
import { asRead, readRecord, transact } from '../../store/catalog/stored.ts';
import { untilAnswered } from '../../store/kv/retried-reads.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { findOtherStore, hasBegunLastJob, hasJobFile, writeJobFile } from './job-files.ts';
import type { Repository } from './repository.ts';
import { type Account, idOfSnapshotFile, type Snapshot } from './snapshot.ts';

/** The store that is backed up. */
export type Source = Pick<ObjectContext, 'kv' | 'blocks' | 'writes' | 'stamps'> & {
  readonly storeId: string;
  readonly account?: Account | undefined;
  /** Whether a volume is nearly full, so that garbage collection must not wait for a backup. Never rejects. */
  readonly isSpaceShort?: ((options: CallOptions) => Promise<boolean>) | undefined;
};

export type WriteAccess = {
  /** The snapshots that existed when the job took write access, oldest first, and the names of unreadable ones. */
  readonly snapshots: readonly Snapshot[];
  readonly damaged: readonly string[];
  readonly last: Omit<RepositoryRecord, 'token'>;
  /** Stores what the next snapshot builds on. Rejects with `conflict` if another job has taken write access. */
  readonly commit: (last?: Omit<RepositoryRecord, 'token'>) => Promise<void>;
};

export type WriteAccessOptions = CallOptions & {
  /** Takes the repository over from another store. */
  readonly adopts?: boolean | undefined;
  /** Accepts that all snapshots have disappeared. */
  readonly startsAnew?: boolean | undefined;
};

/**
 * Reads what `takeWriteAccess` would find, and changes nothing. Rejects with `precondition_failed` if the repository
 * belongs to another store, or if all snapshots that this store has made are gone.
 */
export async function inspect(
  repository: Repository,
  source: Source,
  { adopts = false, startsAnew = adopts, signal }: WriteAccessOptions,
): Promise<Omit<WriteAccess, 'commit'>> {
  const { url } = repository.files;
  const last: WriteAccess['last'] =
    (await readRecord(source.kv, repositoryCodec, repositoryKey(url), { signal }))?.record ?? {};
  const { snapshots, damaged } = await repository.snapshots({ signal });
  if (!adopts) {
    // Job files can be lost, and the copy in a volume has none, so the newest snapshot counts as well.
    const newest = snapshots.at(-1);
    const maker = newest?.storeId ?? source.storeId;
    // A store that has adopted a full repository must prune it before it can make its first snapshot.
    const isOwn = maker === source.storeId || (await hasBegunLastJob(repository, source, { signal }));
    const other = isOwn ? await findOtherStore(repository, source, { signal }) : maker;
    if (other !== undefined) {
      const restored = (await readRecord(source.kv, storeRestoreCodec, storeRestoreKey, { signal }))?.record.snapshot;
      const isBehind = newest !== undefined && newest.id !== restored && newest.id !== last.snapshot;
      if (!isOwn && (restored ?? last.snapshot) === undefined) throw notRestored(repository, other);
      throw belongsToOther(url, { other, own: source.storeId, snapshots, isBehind });
    }
  }
  const isEmpty = snapshots.length + damaged.length === 0;
  if (isEmpty && last.snapshot !== undefined && !startsAnew && !repository.isInVolume)
    throw new CopysetError('precondition_failed', `All earlier backups have disappeared from ${url}`, {
      details: {
        hint:
          'check that its disk is mounted and that all nodes see the same files, and run `copyset backup create`; ' +
          'to begin again there, run `copyset backup create --adopt`',
        commands: ['copyset backup create', 'copyset backup create --adopt'],
      },
    });
  return { snapshots, damaged, last };
}

/** Returns the id of the store's last snapshot if the repository has no file of it. The files may only be away. */
export function missingSnapshots({ snapshots, damaged, last }: Omit<WriteAccess, 'commit'>): string[] {
  const listed = [...snapshots.map(({ id }) => id), ...damaged.map(idOfSnapshotFile)];
  return last.snapshot === undefined || listed.includes(last.snapshot) ? [] : [last.snapshot];
}

/** A new store often stands in for a lost one. If it adopted the backups, its own snapshots would replace them. */
function notRestored({ files: { url, fullUrl = url } }: Repository, maker: string): CopysetError {
  const command = `copyset backup restore ${shellWord(fullUrl)}`;
  const problem = `The backups in ${url} belong to another store, ${maker}, and this store was not restored from them`;
  const hint =
    `if it replaces that store, bring the data back with \`${command}\`, or from the other sites if it had any. ` +
    'Otherwise choose another backup-url. Make a backup with --adopt --force only when all data is back, because ' +
    'this store then prunes the earlier snapshots';
  return new CopysetError('precondition_failed', problem, { details: { hint, commands: [command] } });
}

type Dispute = {
  readonly other: string;
  readonly own: string;
  readonly snapshots: readonly Snapshot[];
  /** This store does not remember making the newest snapshot, and was not restored from it. */
  readonly isBehind: boolean;
};

function belongsToOther(url: string, { other, own, snapshots, isBehind }: Dispute): CopysetError {
  const whom =
    other === own
      ? 'another copy of this store, such as a cloned machine or a newer state of its catalog'
      : `another store, ${other}`;
  const pruned =
    snapshots.length === 0 ? '' : `, and this store will prune its ${counted(snapshots.length, 'snapshot')}`;
  const command = isBehind ? 'copyset backup ls' : 'copyset backup create --adopt --force';
  const advice = isBehind
    ? `its snapshots, which \`${command}\` lists, may have data that this store lacks. If it is in use, choose ` +
      'another backup-url here. Otherwise restore what is missing, and only then make a backup with --adopt --force'
    : `choose another backup-url, or take them over with \`${command}\``;
  const hint = `${advice}. The other one can then make no more backups there${pruned}`;
  return new CopysetError('precondition_failed', `The backups in ${url} belong to ${whom}`, {
    details: { hint, commands: [command] },
  });
}

/** Rejects as `inspect` does, and with `conflict` if another job begins at the same time. */
export async function takeWriteAccess(
  repository: Repository,
  source: Source,
  options: WriteAccessOptions & { readonly isQuickAfter?: (newest: Snapshot | undefined) => boolean },
): Promise<WriteAccess> {
  const { kv } = source;
  const { adopts = false, signal } = options;
  const { url } = repository.files;
  const key = repositoryKey(url);
  const fencedOut = () => new CopysetError('conflict', `Another job has begun to change the backups in ${url}`);
  // A store that is refused must not write to the repository.
  if (!repository.isInVolume) await inspect(repository, source, options);
  const take = async () => {
    const stored = await readRecord(kv, repositoryCodec, key, { signal });
    const value = { ...stored?.record, token: newId<string>(repository.random) };
    const put = [{ key, value: repositoryCodec.encode(value) }];
    return { commit: { expect: [asRead(key, stored)], put, isEssential: true }, value };
  };
  const first = await transact(kv, take, { signal });
  const jobFile = repository.isInVolume ? undefined : await writeJobFile(repository, source, { adopts, signal });
  if (jobFile === undefined && !repository.isInVolume) throw fencedOut();
  // The previous job could change the repository until now.
  const { snapshots, damaged } = await inspect(repository, source, options);
  await repository.packs.refresh({ signal, isQuick: options.isQuickAfter?.(snapshots.at(-1)) === true });
  let record: RepositoryRecord = first;
  const commit: WriteAccess['commit'] = async (last = record) => {
    if (jobFile !== undefined && !(await hasJobFile(repository, jobFile, { signal }))) throw fencedOut();
    const next = { ...last, token: first.token };
    const expect = [{ kind: 'value', key, value: repositoryCodec.encode(record) } as const];
    const value = repositoryCodec.encode(next);
    const attempt = () => kv.commit({ expect, put: [{ key, value }], isEssential: true }, { signal });
    if (!(await untilAnswered(attempt, repository.clock, { signal })).committed) {
      // An attempt that got no answer may have succeeded. No other job writes this token.
      const stored = await kv.get(key, { signal });
      if (stored === undefined || !equalBytes(stored.value, value)) throw fencedOut();
    }
    record = next;
  };
  return { snapshots, damaged, last: first, commit };
}
