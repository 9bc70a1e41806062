/** The receiver's side of a bandwidth limit. It delays the requests, because their answers arrive in one piece. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { TokenBucket } from '../../../base/async/token-bucket.ts';
import type { Clock } from '../../../base/clock.ts';

export type Payment = { readonly bytes: number; readonly bytesPerSecond: number; readonly isSmall: boolean };

/** Resolves when the bytes may cross the link. */
export type Pay = (payment: Payment, options: CallOptions) => Promise<void>;

const microsecondsPerSecond = 1e6;

/**
 * The token bucket for the blocks from one site. Its tokens are the link's time, and each payment has the price of the
 * limit for which its request was sized. So no payment takes long, however the limit changes while it waits.
 */
export class LinkBucket {
  readonly #tokens: TokenBucket;
  /** Large payments end one after the other, so their answers do too. The windows bound this queue. */
  readonly #mutex = new Semaphore('payments for large blocks', 1, Infinity);

  constructor(clock: Clock) {
    this.#tokens = new TokenBucket(clock);
    this.#tokens.setRate(microsecondsPerSecond);
  }

  /** A large payment is made in slices, which small payments overtake. Rejects only if the signal aborts. */
  readonly pay: Pay = async ({ bytes, bytesPerSecond, isSmall }, options) => {
    const price = Math.ceil((microsecondsPerSecond * bytes) / bytesPerSecond);
    if (isSmall) return void (await this.#tokens.take(price, options));
    using _ = await this.#mutex.acquire(1, options);
    for (let left = price; left > 0;) left -= (await this.#tokens.takeSlice(left, options)).amount;
  };
}
