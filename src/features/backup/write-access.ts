/**
 * A store runs one job at a time on a repository. The job takes *write access* by writing a new token to the catalog,
 * and checks it before it publishes a snapshot or deletes a file. That stops a job that was paused while another node
 * became the coordinator. Other stores are not kept out; sweep.ts explains why they need not be.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { maxNodes, newId } from '../../contracts/storage/ids.ts';
import { asRead, readRecord, transact } from '../../store/catalog/stored.ts';
import type { Put } from '../../store/kv/kv.ts';
import { untilAnswered } from '../../store/kv/retried-reads.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { findOrBeginRepository, hasId, requireOutsideStore, requireRepository, requireSnapshots } from './identity.ts';
import type { Repository } from './repository.ts';
import { noteOf, type RepositoryRecord, repositoryCodec, repositoryKey } from './repository-record.ts';
import {
  forgetSnapshots,
  noteKept,
  noteSnapshots,
  readRepositoryRecord,
  type StoreView,
  viewOfMachines,
} from './series.ts';
import type { Account } from './snapshot.ts';

/** The store that is backed up. */
export type Source = Pick<ObjectContext, 'kv' | 'blocks' | 'writes' | 'stamps'> & {
  readonly storeId: string;
  readonly account?: Account | undefined;
  /** The ids of the machines on which the store runs now. The copy of a catalog has no series, and needs none. */
  readonly machines?: readonly string[] | undefined;
  /** Whether a volume is nearly full, so that garbage collection must not wait for a backup. Never rejects. */
  readonly isSpaceShort?: ((options: CallOptions) => Promise<boolean>) | undefined;
};

/** What the next snapshot builds on. */
export type LastSnapshot = Pick<RepositoryRecord, 'snapshot' | 'revision' | 'incarnation' | 'packs'>;

/** The view is that of the moment when the job took write access. */
export type WriteAccess = StoreView & {
  /** Checks the token, and stores `last`. Rejects with `conflict` if another job has taken write access. */
  readonly commit: (last?: LastSnapshot) => Promise<void>;
  /** Checks the token likewise, and notes a snapshot that the job is about to write. */
  readonly note: (snapshot: string) => Promise<void>;
};

export type WriteAccessOptions = CallOptions & {
  /** Goes on even if the URL no longer has the repository that the catalog remembers. */
  readonly acceptsNewRepository?: boolean | undefined;
};

/** Rejects as `requireRepository` and `requireOutsideStore` do, and with `conflict` if another job begins meanwhile. */
export async function takeWriteAccess(
  repository: Repository,
  source: Source,
  options: WriteAccessOptions,
): Promise<WriteAccess> {
  const { kv } = source;
  const call = { signal: options.signal };
  const { url } = repository.files;
  const key = repositoryKey(url);
  const found = repository.isInVolume ? undefined : await identify(repository, source, options);
  const take = async () => {
    const stored = await readRecord(kv, repositoryCodec, key, call);
    // Another job may have bound the store meanwhile, and to the other one of two marks.
    const id = options.acceptsNewRepository ? found : (stored?.record.id ?? found);
    // What the store remembers about another repository at this URL no longer applies.
    const isSame = (stored?.record.id ?? id) === id;
    const value = { ...(isSame && stored?.record), id, token: newId<string>(repository.random) };
    const put = [{ key, value: repositoryCodec.encode(value) }];
    return { commit: { expect: [asRead(key, stored)], put, isEssential: true }, value };
  };
  let record: RepositoryRecord = await transact(kv, take, call);
  const { id } = record;
  const replace = async (next: RepositoryRecord, more: readonly Put[] = []) => {
    const expect = [{ kind: 'value', key, value: repositoryCodec.encode(record) } as const];
    const value = repositoryCodec.encode(next);
    const attempt = () => kv.commit({ expect, put: [{ key, value }, ...more], isEssential: true }, call);
    if (!(await untilAnswered(attempt, repository.clock, call)).committed) {
      // An attempt that got no answer may have succeeded. No other job writes this token.
      const stored = await kv.get(key, call);
      if (stored === undefined || !equalBytes(stored.value, value))
        throw new CopysetError('conflict', `Another job has begun to change the backups in ${url}`);
    }
    record = next;
  };
  // The previous job could change the repository until now.
  const view = await viewOfMachines(repository, source, call);
  if (id !== undefined) {
    const { token, series } = record;
    const inherited = series === undefined ? view.own : [];
    // The notes come first, because the series would be contested without them.
    await noteKept(repository, kv, inherited, call);
    // A node that is down keeps its place, because it may be the only one that runs at the next job.
    const known = view.isContested ? [] : (record.machines ?? []);
    const machines = source.machines && [...new Set([...source.machines, ...known])].slice(0, maxNodes);
    const { snapshot, series: continued } = view.record;
    if (view.isContested) await replace({ token, id, machines, series: repository.newId() });
    else if (series !== undefined) await replace({ ...record, machines });
    else await replace({ token, id, machines, snapshot, series: continued ?? repository.newId() });
    // The token has just been checked, so none of these notes is that of a later job.
    if (series === undefined) await forgetMissing(repository, kv, view, call);
    const seen = new Set(view.snapshots).difference(new Set(inherited));
    const unnoted = [...seen].map((snapshot) => snapshot.id).filter((each) => !view.noted.has(each));
    await noteSnapshots(repository, kv, unnoted, call);
  }
  return {
    ...view,
    record,
    commit: ({ snapshot, revision, incarnation, packs } = record) => {
      const isNew = id !== undefined && snapshot !== undefined && snapshot !== record.snapshot;
      return replace({ ...record, snapshot, revision, incarnation, packs }, isNew ? [noteOf(url, snapshot, true)] : []);
    },
    note: (snapshot) => replace(record, [noteOf(url, snapshot)]),
  };
}

function forgetMissing(repository: Repository, kv: Source['kv'], { noted, snapshots }: StoreView, call: CallOptions) {
  const missing = new Set(noted.keys()).difference(new Set(snapshots.map(({ id }) => id)));
  return forgetSnapshots(repository, kv, [...missing], call);
}

/** Resolves with the id of the repository. */
async function identify(repository: Repository, { kv }: Source, options: WriteAccessOptions): Promise<string> {
  const call = { signal: options.signal };
  const { id: remembered, snapshot } = (await readRepositoryRecord(repository, kv, call)) ?? {};
  // The repository of an earlier release has no id, so only its snapshots show that it is there.
  if (remembered === undefined && snapshot !== undefined && !options.acceptsNewRepository)
    await requireSnapshots(repository, call);
  const isGivenUp =
    options.acceptsNewRepository && remembered !== undefined && !(await hasId(repository, remembered, call));
  const known = isGivenUp ? undefined : remembered;
  if (known !== undefined) await requireRepository(repository, known, call);
  const id = known ?? (await findOrBeginRepository(repository, call));
  await requireOutsideStore(repository, id, kv, call);
  return id;
}
