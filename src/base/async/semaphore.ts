/**
 * A semaphore with a bounded queue. Its units can be operations or bytes. Release each permit exactly once, by
 * `release()` or `using`.
 */
import { assert } from '../assert.ts';
import { CopysetError } from '../errors.ts';
import { abortedError, type CallOptions, throwIfAborted } from './abort.ts';

export type Permit = { readonly release: () => void; [Symbol.dispose](): void };

/** A permit that holds nothing, for work that is not limited. */
export const noPermit: Permit = { release: () => undefined, [Symbol.dispose]: () => undefined };

type Waiter = { readonly amount: number; readonly grant: () => void };

/**
 * Hands out `capacity` units in order of arrival. If `maxWaiters` callers are already waiting, further callers are
 * rejected with `busy`.
 */
export class Semaphore {
  readonly #capacity: number;
  readonly #maxWaiters: number;
  readonly #name: string;
  readonly #waiters: Waiter[] = [];
  #free: number;

  constructor(name: string, capacity: number, maxWaiters: number) {
    assert(capacity > 0, `${name}: the capacity is positive`);
    this.#name = name;
    this.#capacity = capacity;
    this.#free = capacity;
    this.#maxWaiters = maxWaiters;
  }

  get capacity(): number {
    return this.#capacity;
  }

  get inUse(): number {
    return this.#capacity - this.#free;
  }

  get waiting(): number {
    return this.#waiters.length;
  }

  /** Returns a permit, or undefined if too few units are free or other callers are already waiting. */
  tryAcquire(amount = 1): Permit | undefined {
    if (this.#waiters.length > 0 || amount > this.#free) return undefined;
    return this.#take(amount);
  }

  /**
   * Waits for a permit. Rejects with `busy` if the queue is full, and with `request.too_large` if `amount` exceeds the
   * capacity.
   */
  async acquire(amount = 1, { signal }: CallOptions = {}): Promise<Permit> {
    throwIfAborted(signal);
    if (amount > this.#capacity) {
      throw new CopysetError(
        'request.too_large',
        `${this.#name}: ${amount} is more than the limit of ${this.#capacity}`,
      );
    }
    if (this.#waiters.length === 0 && amount <= this.#free) return this.#take(amount);
    if (this.#waiters.length >= this.#maxWaiters) {
      throw new CopysetError(
        'busy',
        `${this.#name}: all ${this.#capacity} units are in use, and ${this.#waiters.length} callers are waiting`,
      );
    }
    return this.#enqueue(amount, signal);
  }

  /** Acquires `amount` units, runs `work`, and releases the units. */
  async use<T>(amount: number, work: () => Promise<T>, options: CallOptions = {}): Promise<T> {
    using _ = await this.acquire(amount, options);
    return await work();
  }

  #enqueue(amount: number, signal: AbortSignal | undefined): Promise<Permit> {
    const { promise, resolve, reject } = Promise.withResolvers<Permit>();
    const onAbort = () => {
      this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
      reject(abortedError(signal as AbortSignal));
      this.#serve();
    };
    const waiter: Waiter = {
      amount,
      grant: () => {
        signal?.removeEventListener('abort', onAbort);
        resolve(this.#take(amount));
      },
    };
    this.#waiters.push(waiter);
    signal?.addEventListener('abort', onAbort, { once: true });
    return promise;
  }

  #take(amount: number): Permit {
    this.#free -= amount;
    let held = true;
    const release = () => {
      if (!held) return;
      held = false;
      this.#free += amount;
      if (this.#waiters.length > 0) this.#serve();
    };
    return { release, [Symbol.dispose]: release };
  }

  #serve(): void {
    for (let next = this.#waiters[0]; next !== undefined && next.amount <= this.#free; next = this.#waiters[0]) {
      this.#waiters.shift();
      next.grant();
    }
  }
}
