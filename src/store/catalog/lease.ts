/**
 * A process that writes a shared catalog holds a lease: a record with its fencing token, and a heartbeat that it
 * renews. Another process may end or take the lease once it has seen no new heartbeat for the lease's whole duration.
 * Only durations are compared, each on one clock, so clocks need not agree.
 *
 * - Writes do not depend on time. Every commit expects the lease record, so it fails once the lease has ended, even if
 *   the holder was paused and does not know that yet (Martin Kleppmann, "How to do distributed locking", 2016).
 * - Reads do depend on time. A holder whose heartbeats have failed for almost the whole duration has *lapsed*: it must
 *   not use what it reads, because the lease may have ended. The next successful heartbeat proves that it has not.
 */

import { assert } from '../../base/assert.ts';
import { anySignal, type CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { isSubcode } from '../../base/error-subcodes.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { requireFormatLevel, requireReleasedLevel } from '../../contracts/storage/format-level.ts';
import type { ProcessId } from '../../contracts/storage/ids.ts';
import type { Commit, CommitResult, Entry, Expectation, Kv } from '../kv/kv.ts';
import { type Heartbeat, heartbeatCodec, type LeaseKeys, type LeaseRecord, leaseCodec } from './records/lease.ts';
import { storeCodec, storeKey } from './records/store-entry.ts';
import { readRecord } from './stored.ts';

export type LeaseOptions = {
  readonly kv: Kv;
  readonly clock: Clock;
  readonly keys: LeaseKeys;
  /** Unique for this start of the process. */
  readonly process: ProcessId;
  /** A holder that has crashed can be replaced after this time. */
  readonly durationMs: number;
  /** Called once for each lapse, when the holder notices it. */
  readonly onLapse?: (() => void) | undefined;
  /** Whether the holder will migrate the catalog, which may therefore have the format of an earlier release. */
  readonly migratesFormat?: boolean;
};

/** A lease and its heartbeat, as they were read. */
export type LeaseEntries = { readonly lease: Entry | undefined; readonly heartbeat: Entry | undefined };

/** A holder sends this report about itself in every heartbeat. */
export type HeartbeatReport = Omit<Heartbeat, 'count' | 'wallMs'>;

/** A crashed process is replaced after this time. */
export const defaultLeaseMs = 4_000;
/** The number of heartbeats in one duration, so that a few may fail. */
export const heartbeatsPerLease = 5;
/** How often a waiting process reads the lease in one duration. */
const pollsPerLease = 40;
/** The holder lapses after this part of the duration, in case its clock is slow. */
const safeShare = 0.9;
/** A commit is sent again at most this often because the holder itself has rewritten the lease record. */
const maxResends = 8;
const urgent = { isEssential: true, isUrgent: true };

type Waiting = CallOptions & {
  /** Called whenever the holder has renewed its lease. If it throws, the wait ends with that error. */
  readonly onRenewal?: (holder: LeaseRecord) => void;
};

/** Waits until the lease is free, or its holder has been silent for the whole duration. Outlives database failures. */
export async function waitUntilFree(options: LeaseOptions, { onRenewal, signal }: Waiting = {}): Promise<LeaseEntries> {
  const { kv, clock, keys, process, durationMs } = options;
  let seen: LeaseEntries | undefined;
  let unchangedSinceMs = 0;
  for (; ; await clock.sleep(durationMs / pollsPerLease, { signal })) {
    const now = await readLease(kv, keys, { signal }).catch(undefinedIfAway);
    if (now === undefined) continue;
    const holder = now.lease && leaseCodec.decode(now.lease.value);
    // This process is the holder if an earlier attempt to take the lease had an unknown outcome.
    if (holder === undefined || holder.isReleased === true || holder.process === process) return now;
    if (seen !== undefined && isSame(seen, now)) {
      if (clock.monotonicMs() - unchangedSinceMs >= durationMs) return now;
      continue;
    }
    if (seen !== undefined) onRenewal?.(holder);
    seen = now;
    unchangedSinceMs = clock.monotonicMs();
  }
}

async function readLease(kv: Kv, keys: LeaseKeys, call: CallOptions): Promise<LeaseEntries> {
  const [lease, heartbeat] = await Promise.all([kv.get(keys.lease, call), kv.get(keys.heartbeat, call)]);
  return { lease, heartbeat };
}

/** Every write gives a record a new revision. */
export function isSame(left: LeaseEntries, right: LeaseEntries): boolean {
  return left.lease?.revision === right.lease?.revision && left.heartbeat?.revision === right.heartbeat?.revision;
}

/** For `catch`: returns undefined if the database did not answer, and rethrows any other error. */
export function undefinedIfAway(error: unknown): undefined {
  if (!isCopysetError(error, 'kv.unreachable', 'kv.unknown_outcome', 'timeout', 'busy')) throw error;
}

type NewLease = {
  /** The result of `waitUntilFree`. */
  readonly free: LeaseEntries;
  readonly record: Omit<LeaseRecord, 'token' | 'process'>;
  readonly report?: HeartbeatReport;
  /** The commit that takes the lease goes through this store, for example to expect another lease. */
  readonly through?: Pick<Kv, 'commit'>;
};

/**
 * Returns undefined if the lease has changed since it was found free, or if the outcome is unknown. Wait again then.
 */
export async function takeLease(
  options: LeaseOptions,
  { free, record: given, report = {}, through = options.kv }: NewLease,
  call: CallOptions = {},
): Promise<Lease | undefined> {
  const { clock, keys, process } = options;
  const base = await readTokenBase(options, call).catch(undefinedIfAway);
  if (base === undefined) return undefined;
  const token = 1 + Math.max(base, free.lease === undefined ? 0 : leaseCodec.decode(free.lease.value).token);
  const record = leaseCodec.encode({ ...given, token, process });
  const started = momentOf(clock);
  const put = [
    { key: keys.lease, value: record },
    { key: keys.heartbeat, value: encodeHeartbeat(report, 0, started) },
  ];
  const commit = { expect: stillAs(keys, free), put, ...urgent };
  const result = await through.commit(commit, call).catch(undefinedIfAway);
  return result?.committed === true ? new Lease(options, { record, report, started }) : undefined;
}

/**
 * A restored store has none of the original's leases, but its tokens must be higher than theirs. A lease is the first
 * thing that a process writes to a shared catalog, so this function also refuses a catalog in an unsupported format.
 */
async function readTokenBase({ kv, migratesFormat = false }: LeaseOptions, call: CallOptions): Promise<number> {
  const store = (await readRecord(kv, storeCodec, storeKey, call))?.record;
  if (store !== undefined)
    (migratesFormat ? requireReleasedLevel : requireFormatLevel)(store.formatLevel, 'The catalog');
  return store?.tokenBase ?? 0;
}

/** The commit that ends the lease of another process. It fails if that process has renewed the lease meanwhile. */
export function expulsion(keys: LeaseKeys, silent: LeaseEntries & { readonly lease: Entry }): Commit {
  const value = leaseCodec.encode({ ...leaseCodec.decode(silent.lease.value), isReleased: true });
  return { expect: stillAs(keys, silent), put: [{ key: keys.lease, value }], ...urgent };
}

function stillAs(keys: LeaseKeys, { lease, heartbeat }: LeaseEntries): Expectation[] {
  const still = (key: Uint8Array, entry: Entry | undefined): Expectation =>
    entry === undefined ? { kind: 'absent', key } : { kind: 'value', key, value: entry.value };
  return [still(keys.lease, lease), still(keys.heartbeat, heartbeat)];
}

type Moment = { readonly monotonicMs: number; readonly wallMs: number };

function momentOf(clock: Clock): Moment {
  return { monotonicMs: clock.monotonicMs(), wallMs: clock.wallMs() };
}

function encodeHeartbeat(report: HeartbeatReport, count: number, { wallMs }: Moment): Uint8Array {
  return heartbeatCodec.encode({ ...report, count, wallMs: Math.max(0, Math.floor(wallMs)) });
}

export class Lease {
  /** Increases with every new holder. */
  readonly token: number;
  /** Resolves when another process has ended or taken the lease. The holder must then stop. */
  readonly lost: Promise<CopysetError>;
  readonly #options: LeaseOptions;
  readonly #lose: (reason: CopysetError) => void;
  readonly #stopped = new AbortController();
  readonly #renewing: Promise<void>;
  #alarm = new AbortController();
  #nextHeartbeat = Promise.withResolvers<boolean>();
  /** The lease record that every commit expects. Invariant: it has this process and `token`. */
  #record: Uint8Array;
  #report: HeartbeatReport;
  /** The moment before the latest successful heartbeat was sent. */
  #renewed: Moment;
  /** When the current lapse was noticed, and its end by a renewal or with the lease. */
  #lapse: { readonly sinceMs: number; readonly end: PromiseWithResolvers<void> } | undefined;
  /** The number of lapses that have ended with a renewal. */
  #endedLapses = 0;
  /** Why the lease has ended. Invariant: once it is set, it stays set, and no further commit is sent. */
  #reason: CopysetError | undefined;
  /** The error of the latest heartbeat, if the database has answered it with a reason, such as its quota. */
  #refusal: CopysetError | undefined;

  /** Use `takeLease`. */
  constructor(options: LeaseOptions, taken: { record: Uint8Array; report: HeartbeatReport; started: Moment }) {
    const { promise, resolve } = Promise.withResolvers<CopysetError>();
    this.lost = promise;
    this.#lose = resolve;
    this.token = leaseCodec.decode(taken.record).token;
    this.#options = options;
    this.#record = taken.record;
    this.#report = taken.report;
    this.#renewed = taken.started;
    this.#renewing = this.#renew();
  }

  /** Why this process must not use what it reads; undefined if it may. */
  get problem(): CopysetError | undefined {
    if (this.#reason !== undefined) return this.#reason;
    if (!this.#checkLapse()) return undefined;
    const cause = this.#refusal;
    if (cause !== undefined)
      return new CopysetError('not_serving', `this node cannot renew its lease: ${cause.message}`, { cause });
    return new CopysetError('not_serving', 'the catalog does not answer, so this node may not be up to date');
  }

  /**
   * Returns a function that says whether the lease may have ended at any time since this call. The answer comes from
   * the holder's own clock, so a database that loses its last commits cannot change it.
   */
  watchForLapse(): () => boolean {
    const endedLapses = this.#endedLapses;
    return () => this.#reason !== undefined || this.#checkLapse() || this.#endedLapses !== endedLapses;
  }

  /**
   * Waits for the end of a lapse, but only during its first lease duration, so that calls fail at once in a long
   * outage. Check `problem` afterwards.
   */
  async waitForRenewal({ signal }: CallOptions = {}): Promise<void> {
    const { clock, durationMs } = this.#options;
    if (this.#reason !== undefined || !this.#checkLapse() || this.#lapse === undefined) return;
    const leftMs = this.#lapse.sinceMs + durationMs - clock.monotonicMs();
    if (leftMs > 0) await settlesWithin(this.#lapse.end.promise, leftMs, { clock, signal });
  }

  /** Commits only while the lease is held, and rejects with `not_serving` otherwise. Adds one operation. */
  async commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    const { kv, keys } = this.#options;
    for (let resends = 0; resends <= maxResends; resends++) {
      if (this.#reason !== undefined) throw this.#reason;
      const guard = { kind: 'value', key: keys.lease, value: this.#record } as const;
      const result = await kv.commit({ ...commit, expect: [guard, ...(commit.expect ?? [])] }, options);
      if (result.committed) return result;
      if (result.failed > 0) return { committed: false, failed: result.failed - 1 };
      if (this.#record === guard.value) await this.#readRecord(options);
    }
    throw new CopysetError('busy', `the lease record changed ${maxResends} times during one commit`);
  }

  /** Whether these bytes are the lease record that this holder's commits expect. */
  hasRecord(value: Uint8Array): boolean {
    return equalBytes(value, this.#record);
  }

  /** Changes the lease record. No commit that was sent before can take effect afterwards, however late it arrives. */
  async rewrite(change: Partial<LeaseRecord>, options: CallOptions = {}): Promise<void> {
    const before = leaseCodec.decode(this.#record);
    const after = { ...before, ...change };
    const isSameHolder = after.token === this.token && after.process === this.#options.process;
    assert(isSameHolder && after.number === before.number, 'a holder keeps its token, its process and its number');
    const value = leaseCodec.encode(after);
    await this.commit({ put: [{ key: this.#options.keys.lease, value }], ...urgent }, options);
    this.#record = value;
  }

  /** Changes what the heartbeats say, and sends the next one at once. Resolves with whether that one succeeded. */
  report(change: HeartbeatReport): Promise<boolean> {
    this.#report = { ...this.#report, ...change };
    this.#alarm.abort();
    return this.#nextHeartbeat.promise;
  }

  /**
   * Lets another process take the lease at once. Call this when nothing writes any more. A failure is ignored unless
   * `movedTo` is given, because the others then only wait a little longer.
   */
  async release({ signal, movedTo }: CallOptions & { readonly movedTo?: string } = {}): Promise<void> {
    this.#stopped.abort(new CopysetError('closed', 'the lease was released'));
    await this.#renewing;
    try {
      await this.rewrite({ isReleased: true, ...(movedTo === undefined ? {} : { movedTo }) }, { signal });
    } catch (error) {
      if (movedTo !== undefined) throw error;
      throwIfBug(error);
    } finally {
      this.#reason ??= new CopysetError('not_serving', 'this process has released its lease');
    }
  }

  /** Returns whether the lease has lapsed, and notes when a lapse begins or ends. */
  #checkLapse(): boolean {
    const { clock, durationMs, onLapse } = this.#options;
    // The monotonic clock stands still while a virtual machine is suspended, so the wall clock counts too.
    const ageMs = Math.max(clock.monotonicMs() - this.#renewed.monotonicMs, clock.wallMs() - this.#renewed.wallMs);
    if (ageMs < durationMs * safeShare) {
      if (this.#lapse !== undefined) this.#endedLapses++;
      this.#lapse?.end.resolve();
      this.#lapse = undefined;
    } else if (this.#lapse === undefined) {
      this.#lapse = { sinceMs: clock.monotonicMs(), end: Promise.withResolvers() };
      onLapse?.();
    }
    return this.#lapse !== undefined;
  }

  /** The record has changed: either a `rewrite` has succeeded without this process knowing, or the lease has ended. */
  async #readRecord(options: CallOptions): Promise<void> {
    const { kv, keys, process } = this.#options;
    const before = this.#record;
    const entry = await kv.get(keys.lease, options);
    const record = entry && leaseCodec.decode(entry.value);
    if (entry !== undefined && record?.process === process && record.token === this.token && !record.isReleased) {
      if (this.#record === before) this.#record = entry.value;
      return;
    }
    this.#reason ??= new CopysetError('not_serving', 'this process was silent for too long and has lost its lease');
    this.#lose(this.#reason);
    this.#stopped.abort(this.#reason);
  }

  async #renew(): Promise<void> {
    const { clock, keys, durationMs } = this.#options;
    const { signal } = this.#stopped;
    signal.addEventListener('abort', () => this.#lapse?.end.resolve());
    let started = this.#renewed;
    for (let count = 1; ; count++) {
      // The time of a slow heartbeat counts as the pause, or a single timeout would use up the lease.
      const pauseMs = Math.max(0, started.monotonicMs + durationMs / heartbeatsPerLease - clock.monotonicMs());
      const pause = { signal: anySignal(signal, this.#alarm.signal) };
      await clock.sleep(pauseMs, pause).catch(throwIfBug);
      const heartbeat = this.#nextHeartbeat;
      if (signal.aborted) return heartbeat.resolve(false);
      this.#alarm = new AbortController();
      this.#nextHeartbeat = Promise.withResolvers();
      started = momentOf(clock);
      const put = [{ key: keys.heartbeat, value: encodeHeartbeat(this.#report, count, started) }];
      try {
        await this.commit({ put, ...urgent }, { signal }).finally(() => this.#checkLapse());
        this.#renewed = started;
        this.#refusal = undefined;
        this.#checkLapse();
        heartbeat.resolve(true);
      } catch (error) {
        this.#refusal = isCopysetError(error) && isSubcode(error.details.obstacle) ? error : undefined;
        heartbeat.resolve(false);
        throwIfBug(error); // After any other failure, `problem` reports the lapse in time.
      }
    }
  }
}
