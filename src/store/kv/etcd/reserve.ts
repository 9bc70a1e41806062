/**
 * Keeps the end of etcd's quota free. At the quota, etcd refuses every transaction with a put, so nodes could neither
 * renew their leases nor delete objects. The driver therefore refuses ordinary commits earlier.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { becauseOf } from '../../../base/error-subcodes.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { Commit } from '../kv.ts';
import { isAcceptedWhenFull } from '../limits.ts';
import { availableBytesIn, type SpaceUsage } from './space.ts';

/** When the catalog is full, a commit that deletes keys may still put this many bytes. */
const maxPutBytesWhenFull = 4096;
/** etcd writes to its file every 100 ms, and its metrics show a commit only then. */
const metricsLagMs = 150;
const measureEveryMs = { ample: 60_000, tight: 2_000 };

export class Reserve {
  readonly #read: (options: CallOptions) => Promise<SpaceUsage | undefined>;
  readonly #clock: Clock;
  readonly #stop = new AbortController();
  #usage: SpaceUsage | undefined;
  #isFull = false;
  /** This client may write so many bytes before it must wait for another measurement. */
  #allowedBytes = MiB;
  #nextMeasurementMs = Number.NEGATIVE_INFINITY;
  #measuring: Promise<void> | undefined;

  constructor(read: (options: CallOptions) => Promise<SpaceUsage | undefined>, clock: Clock) {
    this.#read = read;
    this.#clock = clock;
  }

  /** The latest measurement. */
  get usage(): SpaceUsage | undefined {
    return this.#usage;
  }

  /** Rejects with `disk.full` if the commit must not use the reserve, and nothing else is left. */
  async admit(commit: Commit, { signal }: CallOptions): Promise<void> {
    if (isAcceptedWhenFull(commit, maxPutBytesWhenFull)) return;
    const isSpent = this.#allowedBytes <= 0;
    if ((isSpent && !this.#isFull) || this.#clock.monotonicMs() >= this.#nextMeasurementMs) {
      this.#measuring ??= this.#measure().catch(throwIfBug);
      if (isSpent) await raceAbort(this.#measuring, signal);
    }
    if (this.#isFull)
      throw new CopysetError('disk.full', "the catalog has nearly reached etcd's quota", {
        details: becauseOf('etcd.quota'),
      });
    for (const { key, value } of commit.put ?? []) this.#allowedBytes -= key.byteLength + value.byteLength;
  }

  /** Takes note of a measurement. If no member has ever reported its usage, only etcd enforces the quota. */
  observe(measured: SpaceUsage | undefined): void {
    const usage = measured ?? this.#usage;
    this.#usage = usage;
    const availableBytes = usage === undefined ? Number.POSITIVE_INFINITY : availableBytesIn(usage);
    this.#isFull = availableBytes <= 0;
    // Records need more space than their bytes, and other clients write too.
    this.#allowedBytes = availableBytes / 4;
    const isAmple = usage !== undefined && 2 * availableBytes > usage.quotaBytes;
    this.#nextMeasurementMs = this.#clock.monotonicMs() + measureEveryMs[isAmple ? 'ample' : 'tight'];
  }

  stop(): void {
    this.#stop.abort();
  }

  async #measure(): Promise<void> {
    const call = { signal: this.#stop.signal };
    await this.#clock.sleep(metricsLagMs, call);
    this.observe(await this.#read(call));
    this.#measuring = undefined;
  }
}
