/**
 * A queue that is fair to teams. The team that holds the least goes next, so many waiting requests gain it nothing.
 * Teams that hold equally much are served in rotation, and the requests of one team in order of arrival.
 */

import { abortedError, type CallOptions, throwIfAborted } from '../async/abort.ts';
import type { Permit } from '../async/semaphore.ts';

type Condition = (team: string, amount: number) => boolean;
type Waiter = { readonly team: string; readonly amount: number; readonly grant: () => void };

/** The caller chooses the unit of the amounts, such as requests or bytes. It must also bound the number of waiters. */
export class TeamQueue {
  readonly #fits: Condition;
  readonly #isWithinShare: Condition;
  readonly #heldByTeam = new Map<string, number>();
  /** The teams that wait, in the order of their rotation. */
  readonly #waiters = new Map<string, Set<Waiter>>();
  #held = 0;

  /**
   * A team may take an amount if both conditions hold. While the next amount does not fit, all teams wait, so that
   * small amounts cannot starve a large one. A team that would exceed its own share is passed over.
   */
  constructor(fits: Condition, isWithinShare: Condition = () => true) {
    this.#fits = fits;
    this.#isWithinShare = isWithinShare;
  }

  get held(): number {
    return this.#held;
  }

  /** The number of teams that hold something. */
  get holders(): number {
    return this.#heldByTeam.size;
  }

  /** The teams that hold something. */
  get teams(): string[] {
    return [...this.#heldByTeam.keys()];
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  heldBy(team: string): number {
    return this.#heldByTeam.get(team) ?? 0;
  }

  waitersOf(team: string): number {
    return this.#waiters.get(team)?.size ?? 0;
  }

  /** Whether the amount fits and no waiter goes first. */
  mayTake(team: string, amount: number): boolean {
    if (this.#waiters.has(team) || !this.#isWithinShare(team, amount)) return false;
    const next = this.#next();
    if (next !== undefined && this.heldBy(next.team) <= this.heldBy(team)) return false;
    return this.#fits(team, amount);
  }

  tryTake(team: string, amount: number): boolean {
    if (!this.mayTake(team, amount)) return false;
    this.add(team, amount);
    return true;
  }

  /** Resolves when the amount has been taken. If the signal aborts before that, it rejects and takes nothing. */
  async take(team: string, amount: number, { signal }: CallOptions = {}): Promise<void> {
    throwIfAborted(signal);
    if (this.tryTake(team, amount)) return;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const onAbort = () => {
      this.#remove(waiter);
      reject(abortedError(signal as AbortSignal));
      this.serve();
    };
    const grant = () => {
      signal?.removeEventListener('abort', onAbort);
      resolve();
    };
    const waiter = { team, amount, grant };
    this.#waiters.getOrInsertComputed(team, () => new Set()).add(waiter);
    signal?.addEventListener('abort', onAbort, { once: true });
    this.serve();
    await promise;
  }

  /** Takes the amount even if it does not fit. */
  add(team: string, amount: number): void {
    const held = this.heldBy(team) + amount;
    this.#held += amount;
    if (held === 0) this.#heldByTeam.delete(team);
    else this.#heldByTeam.set(team, held);
  }

  release(team: string, amount: number): void {
    this.add(team, -amount);
    this.serve();
  }

  /** Returns a permit for an amount that has been taken. Only its first release has an effect. */
  permitFor(team: string, amount: number): Permit {
    let isHeld = true;
    const release = () => {
      if (!isHeld) return;
      isHeld = false;
      this.release(team, amount);
    };
    return { release, [Symbol.dispose]: release };
  }

  /** Starts the waiters that fit. Call this if `fits` has changed for any reason other than a release. */
  serve(): void {
    for (let next = this.#next(); next !== undefined && this.#fits(next.team, next.amount); next = this.#next()) {
      this.#remove(next);
      const others = this.#waiters.get(next.team);
      this.#waiters.delete(next.team);
      if (others !== undefined) this.#waiters.set(next.team, others);
      this.add(next.team, next.amount);
      next.grant();
    }
  }

  #next(): Waiter | undefined {
    if (!this.hasWaiters) return undefined;
    let next: Waiter | undefined;
    for (const [first] of this.#waiters.values()) {
      if (first === undefined || !this.#isWithinShare(first.team, first.amount)) continue;
      if (next === undefined || this.heldBy(first.team) < this.heldBy(next.team)) next = first;
    }
    return next;
  }

  #remove(waiter: Waiter): void {
    const waiters = this.#waiters.get(waiter.team);
    waiters?.delete(waiter);
    if (waiters?.size === 0) this.#waiters.delete(waiter.team);
  }
}
