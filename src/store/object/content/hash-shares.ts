/**
 * Limits the hashing that one team can order without sending the bytes, as a copy or the completion of an upload
 * does. Teams have no common queue, so one team cannot make another one wait.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { type Requester, shareOf } from '../../../base/async/fair-shares.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import type { Clock } from '../../../base/clock.ts';
import { getOrCreate } from '../../../base/memoize.ts';

/** With two, a team's small files get past one huge file. */
const maxRunning = 2;
const maxWaiting = 256;
/** This is 100 MB per second, which is about a tenth of what a thread can hash. */
const wastedBytesPerMs = 100_000;
const maxPauseMs = 5 * 60_000;

export type HashSlot = Disposable & {
  /** Reports bytes that were hashed in vain. The team's next verifications begin later, in proportion to them. */
  wasted(bytes: number): void;
};

type Share = { readonly slots: Semaphore; pausedUntilMs: number };

export class HashShares {
  readonly #clock: Clock;
  readonly #shares = new Map<string, Share>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Waits until the requester may begin a verification. Rejects with `busy` if too many of its own are waiting. */
  async acquire(requester: Requester, options: CallOptions): Promise<HashSlot> {
    this.#forgetIdle();
    const share = getOrCreate(this.#shares, shareOf(requester), () => ({
      slots: new Semaphore('verifications of hub-hash by this team', maxRunning, maxWaiting),
      pausedUntilMs: 0,
    }));
    using held = new DisposableStack();
    held.use(await share.slots.acquire(1, options));
    while (this.#pauseMs(share) > 0) await this.#clock.sleep(Math.ceil(this.#pauseMs(share)), options);
    const wasted = (bytes: number) => {
      const pauseMs = Math.min(maxPauseMs, this.#pauseMs(share) + Math.floor(bytes / wastedBytesPerMs));
      share.pausedUntilMs = this.#clock.monotonicMs() + pauseMs;
    };
    return Object.assign(held.move(), { wasted });
  }

  #pauseMs({ pausedUntilMs }: Share): number {
    return Math.max(0, pausedUntilMs - this.#clock.monotonicMs());
  }

  #forgetIdle(): void {
    for (const [name, share] of this.#shares) {
      if (share.slots.inUse === 0 && this.#pauseMs(share) === 0) this.#shares.delete(name);
    }
  }
}
