/** Decides from etcd's own counters whether the disk of a member is much slower than that of another one. */

/** The syncs of the write-ahead log since etcd started. */
export type SyncCounters = { readonly count: number; readonly totalMs: number; readonly hasLeader: boolean };

export type SyncTimes = {
  /** The lowest and the highest mean duration of a sync in the latest samples. */
  readonly leastMs: number;
  readonly mostMs: number;
  /** The time since a sync was last seen to end. The leases of the nodes cause several in each second. */
  readonly silentMs: number;
};

/** A request needs several commits and reads in a row, and each of them can wait for two syncs of the leader. */
const slowMs = 200;
const slowFactor = 4;
/** With fewer samples, a single slow sync could move the leadership. */
const samples = 3;
const silenceMs = 3_000;

export class SyncMeter {
  #last: SyncCounters;
  #advancedAtMs: number;
  #meansMs: readonly number[] = [];

  constructor(first: SyncCounters, nowMs: number) {
    this.#last = first;
    this.#advancedAtMs = nowMs;
  }

  /** Whether the latest sample was slow, so that the next one should follow soon. */
  get isSuspicious(): boolean {
    return (this.#meansMs.at(-1) ?? 0) >= slowMs;
  }

  add(counters: SyncCounters, nowMs: number): void {
    const count = counters.count - this.#last.count;
    if (count > 0) this.#meansMs = [...this.#meansMs, (counters.totalMs - this.#last.totalMs) / count].slice(-samples);
    if (count > 0 || !counters.hasLeader) this.#advancedAtMs = nowMs;
    this.#last = counters;
  }

  /**
   * Returns undefined for a member that is cut off. It has nothing to sync, and soon forgets its leader. A member whose
   * disk hangs is blocked, and so remembers its leader.
   */
  times(nowMs: number): SyncTimes | undefined {
    if (!this.#last.hasLeader || this.#meansMs.length === 0) return undefined;
    return {
      leastMs: this.#meansMs.length < samples ? 0 : Math.min(...this.#meansMs),
      mostMs: Math.max(...this.#meansMs),
      silentMs: nowMs - this.#advancedAtMs,
    };
  }
}

export function isSilent({ silentMs }: SyncTimes): boolean {
  return silentMs >= silenceMs;
}

/** Returns how long a sync takes at least, or undefined if that is short enough. */
export function slowSyncMs(times: SyncTimes): number | undefined {
  const syncMs = Math.max(times.leastMs, isSilent(times) ? times.silentMs : 0);
  return syncMs >= slowMs ? Math.round(syncMs) : undefined;
}

/** The worst time of one disk must beat the best time of the other, so disks that slow down together stay equal. */
export function isMuchFaster(other: SyncTimes, own: SyncTimes): boolean {
  const syncMs = slowSyncMs(own);
  return syncMs !== undefined && !isSilent(other) && slowFactor * other.mostMs <= syncMs;
}
