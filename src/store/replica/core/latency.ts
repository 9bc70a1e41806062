/**
 * Tracks the read latency of volumes, to choose the fastest volume and to decide when to send a hedged request. This
 * code does not read a clock; callers pass in the times.
 */

export type LatencyOptions = {
  /** The number of recent reads from which the percentile is computed. */
  readonly window: number;
  /** The weight of the newest read in the smoothed mean. */
  readonly smoothing: number;
  /** The half-life of a measurement. Measurements decay so that a slow volume is tried again after a while. */
  readonly halfLifeMs: number;
};

/**
 * The window is large to keep the 95th percentile stable. Suppose that 3% of all reads are slow. With a window of 128
 * reads, the percentile lands on a slow read about 9% of the time, and hedged requests are then sent far too late. With
 * 512 reads, this happens less than 1% of the time.
 */
const defaults: LatencyOptions = { window: 512, smoothing: 0.2, halfLifeMs: 10_000 };

/** The percentile is recomputed each time this fraction of the window has been replaced. */
const refreshFraction = 1 / 8;

/** A smoothed mean and the 95th percentile of the last reads of one volume. */
export class LatencyTracker {
  readonly #options: LatencyOptions;
  readonly #recentMs: Float64Array;
  #recorded = 0;
  #smoothedMs = 0;
  #lastAtMs = 0;
  #p95Ms: number | undefined;

  constructor(options: LatencyOptions = defaults) {
    this.#options = options;
    this.#recentMs = new Float64Array(options.window);
  }

  /** Records the duration of a read. `atMs` is a time of the monotonic clock. */
  record(ms: number, atMs: number): void {
    const { window, smoothing } = this.#options;
    // The older the mean is, the less it counts. Otherwise a volume that has recovered would need many rare tries.
    const weight = this.#recorded === 0 ? 1 : Math.max(smoothing, 1 - this.#decayAt(atMs));
    this.#smoothedMs += weight * (ms - this.#smoothedMs);
    this.#recentMs[this.#recorded % window] = ms;
    this.#lastAtMs = atMs;
    const refreshEvery = Math.ceil(window * refreshFraction);
    this.#recorded += 1;
    if (this.#recorded <= refreshEvery || this.#recorded % refreshEvery === 1)
      this.#p95Ms = p95(this.#recentMs.subarray(0, this.#recorded));
  }

  /** The smoothed mean latency, or 0 before the first read. */
  get smoothedMs(): number {
    return this.#smoothedMs;
  }

  /** The expected duration of a read now. */
  expectedMs(atMs: number): number {
    return this.#smoothedMs * this.#decayAt(atMs);
  }

  /** The 95th percentile of the latency, or undefined before the first read. */
  get p95Ms(): number | undefined {
    return this.#p95Ms;
  }

  #decayAt(atMs: number): number {
    return 0.5 ** (Math.max(0, atMs - this.#lastAtMs) / this.#options.halfLifeMs);
  }
}

function p95(valuesMs: Float64Array): number | undefined {
  const sorted = valuesMs.toSorted();
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * 0.95))];
}
