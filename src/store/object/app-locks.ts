/** Implements app-lock-contract.ts, and ends expired locks. catalog/app-locks.ts describes the protocol. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { once } from '../../base/collections/memoize.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Rest } from '../../base/jobs/runner.ts';
import { runUrgently } from '../../base/teams/current-team.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import { checkKey } from '../../contracts/s3/names.ts';
import { acquireLock, expireLocks, isInForce, listLocks, releaseLock, renewLock } from '../catalog/app-locks.ts';
import { BucketView } from '../catalog/bucket-view.ts';
import { type AppLockRecord, allAppLocks, appLockCodec } from '../catalog/records/app-lock.ts';
import { storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { isStandby } from '../catalog/replicated.ts';
import { readRecord, restWhileEmpty, type Scanned, scanRecords } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import type { AppLocks, LockInfo, NewLock } from './app-lock-contract.ts';
import type { ObjectContext } from './context.ts';

/** After a failover, a bucket grants no lock for the longest TTL that it has seen. */
const maxTtlSeconds = 60;
const maxHolderBytes = 256;
/** All grants and releases change the ledger, so a burst from one team could starve the others. */
const oneForEachTeam = { capacity: Infinity, capacityOfTeam: 1, maxWaitersOfTeam: 2_000 };

export function appLocks({ kv, stamps, limits }: ObjectContext): AppLocks {
  const catalog = { kv, wallMs: () => stamps.next().modifiedAtMs };
  const grants = new TeamSemaphore('requests for locks', oneForEachTeam);
  // A release has an urgent permit, which renewals need too. So it must not wait behind grants.
  const releases = new TeamSemaphore('releases of locks', oneForEachTeam);
  return {
    acquireLock: async (lock, options) => {
      checkNewLock(lock);
      const request = { ...lock, accessKey: options.accessKey, maxLocks: limits.maxLocksPerKey };
      // Behind the other commits of its team, a grant would keep finding that another team has changed the ledger.
      return infoOf(await grants.use(1, () => runUrgently(() => acquireLock(catalog, request, options)), options));
    },
    renewLock: async (lock, options = {}) => infoOf(await runUrgently(() => renewLock(catalog, lock, options))),
    releaseLock: (lock, options = {}) =>
      releases.use(1, () => runUrgently(() => releaseLock(catalog, lock, options)), options),
    listLocks: async (bucket, query, options = {}) => (await listLocks(kv, bucket, query, options)).map(infoOf),
  };
}

function checkNewLock({ name, ttlMs, holder = '' }: NewLock): void {
  checkKey(name);
  if (ttlMs % 1000 !== 0 || ttlMs < 1000 || ttlMs > maxTtlSeconds * 1000)
    throw new CopysetError('request.invalid', `The ttl of a lock must be 1 to ${maxTtlSeconds} whole seconds`);
  if (Buffer.byteLength(holder) > maxHolderBytes || /\p{Cc}/u.test(holder))
    throw new CopysetError('request.invalid', `The holder must be at most ${maxHolderBytes} bytes of plain text`);
}

function infoOf({ name, token, ttlMs, acquiredAtMs, holder }: AppLockRecord): LockInfo {
  return { name, token, ttlMs, acquiredAtMs, holder };
}

const locksPerCommit = 32;
/** With more locks, rounds are left out, so that the job reads at most this many per round on average. */
const locksPerRound = 2_000;

/**
 * Ends the locks whose records have not changed for their TTL. Only this process's monotonic clock measures that time,
 * so clocks need not agree. A process that takes over this job starts all TTLs again. A standby hears of no
 * renewals, so the TTLs of its copies begin only when it becomes the home.
 */
export class LockExpiry {
  /** The pause between rounds. A lock ends at most two pauses after its TTL, unless rounds are left out. */
  static readonly pauseMs = 500;
  readonly #kv: Kv;
  readonly #clock: Clock;
  readonly #buckets: BucketView;
  /** When each state of a lock was first seen. */
  #seenAtMs = new Map<string, number>();
  #roundsSinceScan = 0;

  constructor(kv: Kv, clock: Clock, buckets = new BucketView(kv, clock)) {
    this.#buckets = buckets;
    this.#kv = kv;
    this.#clock = clock;
  }

  async round(options: CallOptions = {}): Promise<Rest | undefined> {
    this.#roundsSinceScan += 1;
    if (this.#roundsSinceScan * locksPerRound < this.#seenAtMs.size) return undefined;
    this.#roundsSinceScan = 0;
    const seenAtMs = new Map<string, number>();
    const expired: Scanned<AppLockRecord>[] = [];
    const buckets = once(() => this.#buckets.byId(options));
    const store = once(async () => (await readRecord(this.#kv, storeCodec, storeKey, options))?.record);
    for await (const lock of scanRecords(this.#kv, appLockCodec, allAppLocks, options)) {
      const { bucketId, name, token, renewals, ttlMs, validity } = lock.record;
      const bucket = (await buckets()).get(bucketId);
      const waits = bucket !== undefined && isStandby(bucket) && isInForce(lock.record, bucket, await store());
      const state = `${bucketId} ${token} ${validity?.epoch} ${validity?.changeCount} ${renewals} ${waits} ${name}`;
      const nowMs = this.#clock.monotonicMs();
      const sinceMs = this.#seenAtMs.get(state) ?? nowMs;
      seenAtMs.set(state, sinceMs);
      if (!waits && nowMs - sinceMs >= ttlMs) expired.push(lock);
    }
    this.#seenAtMs = seenAtMs;
    for (let at = 0; at < expired.length; at += locksPerCommit)
      await expireLocks(this.#kv, expired.slice(at, at + locksPerCommit), options);
    return seenAtMs.size === 0 ? restWhileEmpty(this.#kv, allAppLocks) : undefined;
  }
}
