/** Measures the link from one site, and derives from that how much to request and whether differences pay. */
import type { Clock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';

const basePeriodMs = 500;
/** A longer time is that of a slow transfer, and not the delay of the link. */
const maxRoundTripMs = 1_000;
/** With Linux's default buffers, a connection carries about this much in a round trip. */
const bytesPerRoundTrip = 1.5 * MiB;
const usualBlockBytes = 8 * MiB;
/** A process encodes differences about this fast. */
export const fastBytesPerSecond = 200e6;
/** Differences say nothing about the link's speed. After they have flowed for this long, plain bytes measure it. */
const probeAfterMs = 120_000;
const slotMs = 20;
const maxPeriodMs = 16_000;

/** Counts recent bytes on a clock that runs only during work. So an idle link keeps the rate that it had. */
class BusyMeter {
  readonly #clock: Clock;
  readonly #slots: { readonly atMs: number; bytes: number }[] = [];
  #running = 0;
  #busyMs = 0;
  #sinceMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get busyMs(): number {
    return this.#busyMs + (this.#running > 0 ? this.#clock.monotonicMs() - this.#sinceMs : 0);
  }

  /** The clock runs until the result is disposed of. */
  begin(): Disposable {
    if (this.#running++ === 0) this.#sinceMs = this.#clock.monotonicMs();
    const end = () => {
      if (this.#running === 1) this.#busyMs = this.busyMs;
      this.#running -= 1;
    };
    return { [Symbol.dispose]: end };
  }

  add(bytes: number): void {
    const atMs = this.busyMs;
    const last = this.#slots.at(-1);
    if (last !== undefined && atMs - last.atMs < slotMs) last.bytes += bytes;
    else this.#slots.push({ atMs, bytes });
    while ((this.#slots[0]?.atMs ?? atMs) < atMs - maxPeriodMs) this.#slots.shift();
  }

  bytesWithin(periodMs: number): number {
    const fromMs = this.busyMs - periodMs;
    const first = this.#slots.findLastIndex(({ atMs }) => atMs < fromMs) + 1;
    return this.#slots.slice(first).reduce((sum, { bytes }) => sum + bytes, 0);
  }
}

/** Only the large blocks are counted, because a trickle of small ones would make any link look slow. */
export class LinkMeter {
  /** The bytes of the blocks that have left the window, however they came. */
  readonly delivered: BusyMeter;
  /** The bytes of the answers to requests without a base. */
  readonly plain: BusyMeter;
  #roundTripMs = maxRoundTripMs;
  /** The times of `delivered` and `plain` at which the link's speed was last known. */
  #measuredAt = { deliveredMs: 0, plainMs: 0 };

  constructor(clock: Clock) {
    this.delivered = new BusyMeter(clock);
    this.plain = new BusyMeter(clock);
  }

  /** Takes the duration of any request. The shortest one counts as the round trip. */
  noteDuration(ms: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs, ms);
    const plainMs = this.plain.busyMs;
    if (plainMs - this.#measuredAt.plainMs > 2 * this.#ratePeriodMs)
      this.#measuredAt = { deliveredMs: this.delivered.busyMs, plainMs };
  }

  /** Whether requests should leave their bases out for a few seconds, because the rate is too old. */
  get needsProbe(): boolean {
    return this.delivered.busyMs - this.#measuredAt.deliveredMs > probeAfterMs;
  }

  /** Returns how long a request for these bytes takes because of the link's delay alone. */
  delayMsOf(bytes: number): number {
    return this.#roundTripMs * (1 + bytes / bytesPerRoundTrip);
  }

  /**
   * What was delivered in half a second and the round trips of two requests. Every block that is delivered adds its
   * size, so the window doubles with each round of requests until the link is full.
   */
  get windowBytes(): number {
    return this.delivered.bytesWithin(this.#windowPeriodMs);
  }

  get bytesPerSecond(): number {
    return (1000 * this.plain.bytesWithin(this.#ratePeriodMs)) / this.#ratePeriodMs;
  }

  get #windowPeriodMs(): number {
    return basePeriodMs + 2 * this.delayMsOf(usualBlockBytes);
  }

  get #ratePeriodMs(): number {
    return Math.max(1_000, this.#windowPeriodMs);
  }
}
