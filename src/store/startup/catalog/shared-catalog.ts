/** The catalog in PostgreSQL or etcd, which the nodes of a site share. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { sh } from '../../../base/shell.ts';
import type { Wrapper } from '../../../base/wrapper.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import { newId, type ProcessId } from '../../../contracts/storage/ids.ts';
import { type LockOptions, lockCatalog } from '../../catalog/catalog-lock.ts';
import { defaultLeaseMs } from '../../catalog/lease.ts';
import { LeasedKv } from '../../catalog/leased-kv.ts';
import { findRunningNodes } from '../../catalog/nodes.ts';
import { availableBytesIn, type SpaceUsage, warnAt } from '../../kv/etcd/space.ts';
import type { Kv } from '../../kv/kv.ts';
import { openCatalogAt, type SharedKv } from './catalog-url.ts';
import type { OpenCatalog } from './open-catalog.ts';

const checkSpaceEveryMs = 60_000;
/** An operator who has freed space waits for the problem to end. */
const recheckSpaceMs = 5_000;
/** With the default quota, this is just below the ten million objects that etcd is tested with. */
const adviseMoveAt = 1 / 3;
/**
 * PostgreSQL does not report its free space, and small commits can succeed on a full disk. So it counts as full for
 * this long after it has refused one.
 */
const postgresFullForMs = 30_000;

export const fullPostgres = issue(
  'catalog.disk_full',
  {},
  'Writes are rejected, because the disk of PostgreSQL is full. Free space there, or enlarge that disk. Adding ' +
    'volumes does not help.',
);

export type Database = { readonly kv: SharedKv; readonly close: () => Promise<void> };

/**
 * `url` is the URL of PostgreSQL or etcd. The word `managed` stands for the etcd of the site to which the data
 * directory belongs; its nodes must be running.
 */
export async function openDatabase(url: string, directory: string): Promise<Database> {
  const kv =
    url === managedCatalog
      ? await (await import('../site/site-catalog.ts')).openCatalogOfNode(directory)
      : await openCatalogAt(url);
  return { kv, close: () => kv.close() };
}

/** A catalog that no other process can use. */
export type ExclusiveCatalog = {
  readonly kv: Kv;
  /** Unlocks and closes the catalog. With `movedTo`, it is marked as moved there, and no node can use it any more. */
  close(movedTo?: string): Promise<void>;
};

export type ExclusiveOptions = Pick<LockOptions, 'endpoint' | 'copyOf' | 'movingTo' | 'migratesFormat'> & {
  readonly url: string;
  readonly directory: string;
  /** Runs once the catalog is locked, so that the nodes which it stops cannot join again. */
  readonly stopNodes?: (kv: Kv, call: CallOptions) => Promise<void>;
};

/** Locks the catalog, so that no node can join. Rejects with `precondition_failed` if a node is running. */
export async function openExclusively(
  { url, directory, stopNodes, ...options }: ExclusiveOptions,
  call: CallOptions,
): Promise<ExclusiveCatalog> {
  await using stack = new AsyncDisposableStack();
  const { kv, close } = await openDatabase(url, directory);
  stack.defer(close);
  if (options.copyOf !== undefined) await kv.refuseLossyFailover?.(call);
  const holder = { kv, clock: systemClock, process: newId<ProcessId>(systemRandom), durationMs: defaultLeaseMs };
  const lock = await lockCatalog({ ...holder, ...options }, call);
  let flags: { readonly movedTo?: string } = {};
  stack.defer(() => lock.release(flags));
  await stopNodes?.(kv, call);
  const running = (await findRunningNodes(holder, call)).map(({ name }) => name);
  if (running.length > 0)
    throw new CopysetError('precondition_failed', `Stop all nodes first. These are running: ${running.join(', ')}`);
  const opened = stack.move();
  const unlock = (movedTo?: string) => {
    flags = movedTo === undefined ? {} : { movedTo };
    return opened.disposeAsync();
  };
  return { kv: new LeasedKv(kv, lock), close: unlock };
}

type NodeCatalog = Pick<OpenCatalog, 'kv' | 'failed'> & { readonly database: SharedKv; readonly log: Log };

/** The catalog of a node. The database replicates it, so there are no journals on volumes. The caller closes it. */
export function withoutJournals({ kv, failed, database, log }: NodeCatalog): OpenCatalog {
  const space = new CatalogSpace(async (call) => database.space?.(call), log);
  const refuse = () => {
    throw new CopysetError('unsupported', 'the catalog is in a database: restore it with its own tools');
  };
  return {
    ...watchingForDamage(kv, space),
    hasJournals: false,
    hasQuota: database.space !== undefined,
    scarceBytes: database.scarceBytes?.bind(database),
    status: async () => {
      const { revision, incarnation } = await kv.status();
      return { revision, incarnation, journals: [], ...(space.usage === undefined ? {} : { space: space.usage }) };
    },
    // A full database affects all nodes, and they must stay ready for reads and deletes.
    readOnlyReason: () => undefined,
    readOnlyIssue: () => space.refusal,
    isFull: () => space.isFull,
    checkSpace: (call) => space.check(call),
    journalVolumes: () => [],
    journals: () => [],
    scrubJournals: async () => [],
    moveJournals: async () => undefined,
    rebuildCatalog: refuse,
    failed,
    close: async () => undefined,
  };
}

/** Any call, such as that of a client's request, can meet damage or a full database, and `status` must then show it. */
function watchingForDamage(inner: Kv, space: CatalogSpace): Pick<OpenCatalog, 'kv' | 'takeDamage'> {
  let damage: string | undefined;
  const note = (error: unknown): never => {
    if (isCopysetError(error, 'catalog.damaged')) damage = error.message;
    space.noteFailure(error);
    throw error;
  };
  const kv: Wrapper<Kv> = {
    limits: inner.limits,
    get: (key, options) => inner.get(key, options).catch(note),
    range: (query, options) => inner.range(query, options).catch(note),
    commit: (commit, options) => inner.commit(commit, options).catch(note),
    changes: (after, limit, options) => inner.changes(after, limit, options).catch(note),
    confirmReads: (since, options) =>
      inner.confirmReads(since, options).catch(async (error: unknown) => {
        // Reads from a member that has been outvoted since are refused too, but that damage is already resolved.
        if (isCopysetError(error, 'catalog.damaged') && (await inner.verify(options)).problems.length > 0) note(error);
        throw error;
      }),
    // These calls read no records, or have the damage in their result.
    trim: inner.trim.bind(inner),
    status: inner.status.bind(inner),
    verify: inner.verify.bind(inner),
    close: inner.close.bind(inner),
  };
  const takeDamage = () => {
    const taken = damage;
    damage = undefined;
    return taken;
  };
  return { kv, takeDamage };
}

/** Watches how full a catalog with a quota is, and warns long before writes are refused. */
export class CatalogSpace {
  readonly #read: (options: CallOptions) => Promise<SpaceUsage | undefined>;
  readonly #log: Log;
  #nextCheckMs = 0;
  #postgresFullUntilMs = Number.NEGATIVE_INFINITY;
  #problem: string | undefined;
  /** The last known space usage. Undefined if the database has no quota or has not reported its usage yet. */
  usage: SpaceUsage | undefined;

  constructor(read: (options: CallOptions) => Promise<SpaceUsage | undefined>, log: Log) {
    this.#read = read;
    this.#log = log;
  }

  /** Updates `usage`, but queries the database only once a minute while it has space. */
  async check(options: CallOptions): Promise<void> {
    if (systemClock.monotonicMs() < this.#nextCheckMs) return;
    this.#nextCheckMs = systemClock.monotonicMs() + checkSpaceEveryMs;
    const wasFull = this.isFull;
    this.usage = await this.#read(options);
    const problem = spaceProblem(this.usage)?.message;
    const isNews = this.#problem === undefined || (this.isFull && !wasFull);
    if (problem !== undefined && isNews) this.#log.warn(problem, { ...this.usage });
    this.#problem = problem;
    if (problem !== undefined) this.#nextCheckMs = systemClock.monotonicMs() + recheckSpaceMs;
  }

  /** Lets `status` show at once why a commit was refused. */
  noteFailure(error: unknown): void {
    const subcode = isCopysetError(error) ? error.details.obstacle : undefined;
    if (subcode === 'etcd.quota' && !this.isFull) this.#nextCheckMs = 0;
    if (subcode !== 'postgres.disk') return;
    if (this.refusal === undefined) this.#log.warn(fullPostgres.message, { error });
    this.#postgresFullUntilMs = systemClock.monotonicMs() + postgresFullForMs;
  }

  /** The problem for which the database refuses writes, if it does. */
  get refusal(): Issue | undefined {
    if (this.isFull) return spaceProblem(this.usage);
    return systemClock.monotonicMs() < this.#postgresFullUntilMs ? fullPostgres : undefined;
  }

  get isFull(): boolean {
    return this.usage !== undefined && availableBytesIn(this.usage) <= 0;
  }
}

/** Returns a warning with advice if the database is nearly full. */
export function spaceProblem(usage: SpaceUsage | undefined): Issue | undefined {
  if (usage?.isManaged === true) return managedSpaceProblem(usage);
  if (usage === undefined || usage.fileBytes < warnAt * usage.quotaBytes) return undefined;
  const percent = (bytes: number) => `${Math.floor((100 * bytes) / usage.quotaBytes)}%`;
  const reached = `The catalog has reached ${percent(usage.fileBytes)} of etcd's quota.`;
  const problem = `${reached} ${describeEffect(usage)}`;
  const member = usage.member === undefined ? [] : ['--endpoints', usage.member];
  return issue('catalog.quota', {}, (offer) =>
    usage.usedBytes < warnAt * usage.fileBytes
      ? `${problem} Only ${percent(usage.usedBytes)} are in use: run ` +
        `${offer(sh`etcdctl ${member} defrag --cluster`)}, then ${offer(sh`etcdctl ${member} alarm disarm`)}.`
      : `${problem} Raise \`--quota-backend-bytes\` of etcd, or move the catalog to PostgreSQL with ` +
        '`copyset catalog migrate`.',
  );
}

function describeEffect(usage: SpaceUsage): string {
  return availableBytesIn(usage) > 0
    ? 'When it is full, only deletes are accepted.'
    : 'Writes are rejected, and adding disks does not help. Reads and deletes still work.';
}

/** A site defragments its own etcd, so the operator only has to act if the records themselves need the space. */
function managedSpaceProblem(usage: SpaceUsage): Issue | undefined {
  const { usedBytes, quotaBytes } = usage;
  const isNearlyFull = usedBytes >= warnAt * quotaBytes || availableBytesIn(usage) <= 0;
  const isLarge = usedBytes >= adviseMoveAt * quotaBytes;
  if (!isLarge && !isNearlyFull) return undefined;
  const percent = Math.floor((100 * usedBytes) / quotaBytes);
  return issue(isNearlyFull ? 'catalog.quota' : 'catalog.large', {}, (offer) =>
    isLarge
      ? `The catalog uses ${percent}% of etcd's quota. ${describeEffect(usage)} ` +
        `Set up PostgreSQL, and move the catalog there with ${offer('copyset catalog migrate URL')}. ` +
        'The site serves nothing during the move.'
      : "etcd's file is near its quota, so only deletes are accepted. The site frees the unused part by itself " +
        'when all members of etcd are up, out of maintenance, and have disk space for a copy of the file.',
  );
}
