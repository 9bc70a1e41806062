/**
 * The bandwidth limit for one peer, as a token bucket that all its transfers share. They are served round-robin, and
 * each slice is what the limit allows in 20 ms. So no transfer stalls behind a large one, and a new limit applies to
 * the next slice.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import type { Clock } from '../../base/clock.ts';

const sliceMs = 20;
/** The size of the token bucket. It makes up for timers that fire late. */
const burstMs = 100;
const none = Number.POSITIVE_INFINITY;

export class Bandwidth {
  readonly #clock: Clock;
  readonly #ownLimit: () => number | undefined;
  /** The queue needs no limit of its own, because each running transfer waits at most once. */
  readonly #lock = new Semaphore('bandwidth', 1, Number.POSITIVE_INFINITY);
  #paidUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, ownLimit: () => number | undefined) {
    this.#clock = clock;
    this.#ownLimit = ownLimit;
  }

  /** The limit in bytes per second. It is infinite if none is set. */
  get limit(): number {
    return this.#ownLimit() ?? none;
  }

  /** Waits until some of the wanted bytes may be sent, and returns how many. The result is at least 1. */
  async take(wantedBytes: number, options: CallOptions): Promise<number> {
    using _permit = await this.#lock.acquire(1, options);
    const bytesPerMs = Math.max(1, this.limit) / 1000;
    if (bytesPerMs === none) return wantedBytes;
    const bytes = Math.min(wantedBytes, Math.ceil(bytesPerMs * sliceMs));
    const nowMs = this.#clock.monotonicMs();
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs - burstMs) + bytes / bytesPerMs;
    if (this.#paidUntilMs > nowMs) await this.#clock.sleep(this.#paidUntilMs - nowMs, options);
    return bytes;
  }
}
