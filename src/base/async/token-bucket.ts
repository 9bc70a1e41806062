/**
 * Limits a rate, and allows a burst of one second.
 *
 * A caller waits until everything that was taken before it is paid for, and then takes its tokens on credit. So a
 * caller that gives up has cost nothing, and an overloaded bucket still hands out its full rate.
 *
 * Whole amounts, short transfers and long transfers have separate queues, so that no kind starves another. The queues
 * need no bound of their own, because each request waits only once at a time.
 */
import type { Clock } from '../clock.ts';
import type { CallOptions } from './abort.ts';
import { Semaphore } from './semaphore.ts';

/** A slice has what the rate allows in this time. */
const sliceMs = 20;
/** Slices shrink so that all waiting transfers get one within about this time. Their clients then never time out. */
const roundMs = 1000;
/** Callers other than long transfers may start this much too early, so that they need not wait for each slice. */
const headStartMs = 2 * sliceMs;
/** A waiting caller notices a new rate after this time. */
const recheckMs = 100;

/** `waitedMs` is 0 unless the bucket was empty. */
export type Taken = { readonly amount: number; readonly waitedMs: number };

export class TokenBucket {
  readonly #clock: Clock;
  readonly #whole = newQueue();
  readonly #short = newQueue();
  readonly #long = newQueue();
  #perMs = Infinity;
  /** The balance is negative while tokens are owed. */
  #balance = Infinity;
  #repaid = 0;
  #emptyMs = 0;
  /** The whole amount that a long transfer has waited behind. Its slice may be as large, or it would hardly move. */
  #overtaken = 0;
  #refilledAtMs: number;

  /** The bucket limits nothing until it gets a rate. */
  constructor(clock: Clock) {
    this.#clock = clock;
    this.#refilledAtMs = clock.monotonicMs();
  }

  /**
   * The rate also applies to callers that are waiting. Undefined removes the limit. A lower rate shrinks the debt in
   * proportion, because repaying all of it could stop every caller for minutes.
   */
  setRate(perSecond: number | undefined): void {
    this.#refill();
    const perMs = (perSecond ?? Infinity) / 1000;
    const forgiven = perMs < this.#perMs ? Math.max(0, -this.#balance) * (1 - perMs / this.#perMs) : 0;
    this.#balance += forgiven;
    this.#repaid += forgiven;
    this.#perMs = perMs;
    this.#balance = perSecond === undefined ? Infinity : Math.min(this.#balance, perSecond);
  }

  /** The total time for which the bucket has been empty. */
  get emptyMs(): number {
    this.#refill();
    return this.#emptyMs;
  }

  /** Takes tokens without waiting. Later callers wait for them instead. */
  charge(amount: number): void {
    this.#refill();
    this.#balance -= amount;
  }

  /** Returns tokens that were taken but not used. */
  giveBack(amount: number): void {
    this.#refill();
    this.#repaid += Math.min(amount, Math.max(0, -this.#balance));
    this.#balance += amount;
  }

  /** Waits for the whole amount. Rejects only if the signal aborts. */
  take(amount: number, options: CallOptions): Promise<Taken> {
    return this.#take(this.#whole, () => amount, options);
  }

  /** Waits for a part of a positive amount, which is at least 1. Rejects only if the signal aborts. */
  takeSlice(wanted: number, options: CallOptions): Promise<Taken> {
    const queue = wanted <= this.#slice ? this.#short : this.#long;
    return this.#take(queue, () => Math.min(wanted, Math.max(this.#slice, this.#overtaken)), options);
  }

  get #slice(): number {
    return Math.ceil(this.#perMs * Math.min(sliceMs, roundMs / (this.#short.waiting + this.#long.waiting)));
  }

  async #take(queue: Semaphore, chooseAmount: () => number, options: CallOptions): Promise<Taken> {
    const before = this.emptyMs;
    using _permit = await queue.acquire(1, options);
    await this.#awaitRepayment(queue === this.#long ? 0 : headStartMs, options);
    const amount = chooseAmount();
    this.charge(amount);
    if (queue === this.#whole) this.#overtaken = amount;
    if (queue === this.#long) this.#overtaken = 0;
    return { amount, waitedMs: Math.floor(this.#emptyMs - before) };
  }

  /** Waits only for the present debt, because the other queues may keep the bucket empty forever. */
  async #awaitRepayment(earlyMs: number, options: CallOptions): Promise<void> {
    this.#refill();
    const goal = this.#repaid - this.#balance;
    while (this.#balance < 0) {
      const leftMs = (goal - this.#repaid) / this.#perMs - earlyMs;
      if (leftMs < 1) return;
      await this.#clock.sleep(Math.min(leftMs, recheckMs), options);
      this.#refill();
    }
  }

  #refill(): void {
    const nowMs = this.#clock.monotonicMs();
    const elapsedMs = nowMs - this.#refilledAtMs;
    this.#refilledAtMs = nowMs;
    if (this.#perMs === Infinity) return;
    const earned = elapsedMs * this.#perMs;
    const repaid = Math.min(earned, Math.max(0, -this.#balance));
    this.#repaid += repaid;
    this.#emptyMs += repaid / this.#perMs;
    this.#balance = Math.min(this.#balance + earned, 1000 * this.#perMs);
  }
}

function newQueue(): Semaphore {
  return new Semaphore('a token bucket', 1, Infinity);
}
