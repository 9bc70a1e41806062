/**
 * What the block calls of one proven identity may use at this node. Every identity has some memory for answers that
 * nobody else can take. Beyond that, it borrows from a pool while the pool has any. Sites and edges have one pool each.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { Bandwidth } from '../../../../base/async/bandwidth.ts';
import { type Permit, Semaphore } from '../../../../base/async/semaphore.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { KiB, MiB } from '../../../../base/units.ts';

/** A larger answer counts as this much, and so runs alone. */
const ownBytes = { large: 32 * MiB, small: 8 * MiB };
/** The memory for the answers that the members of a fleet do not read. */
const unreadBytes = 128 * MiB;
/** The memory for the requests of running calls. A shorter request counts as `least`, which limits their number. */
const requestBytes = { base: 16 * MiB, perMachine: 128 * KiB, least: 4 * KiB };

/** A method uses memory for its checks before it knows the size of its answer. */
const maxRunningCalls = 32;

type AnswerOptions = CallOptions & { readonly isSmall?: boolean | undefined };

export class BlockShare {
  readonly #pool: Semaphore;
  readonly #bandwidth: Bandwidth;
  /** Small answers have their own memory and queue. `enter` limits the number of waiting calls. */
  readonly #small = queuesWith(ownBytes.small);
  readonly #large = queuesWith(ownBytes.large);
  readonly #unread = new Semaphore('memory for unread blocks', unreadBytes, 0);
  #requestBytes = 0;

  /** `limit` returns this site's bandwidth limit for the caller, in bytes per second. */
  constructor(pool: Semaphore, clock: Clock, limit: () => number | undefined) {
    this.#pool = pool;
    this.#bandwidth = new Bandwidth(clock, limit);
  }

  /** Counts a call until the returned function is called. Throws `busy` if the caller has too many. */
  enter(request: Uint8Array, machines = 0): () => void {
    const bytes = Math.max(request.byteLength, requestBytes.least);
    if (this.#requestBytes + bytes > requestBytes.base + requestBytes.perMachine * machines)
      throw new CopysetError('busy', 'The caller has too many calls for blocks');
    this.#requestBytes += bytes;
    return () => {
      this.#requestBytes -= bytes;
    };
  }

  /** Waits until the method of a call may run. */
  run(options: AnswerOptions): Promise<Permit> {
    return (options.isSmall ? this.#small : this.#large).running.acquire(1, options);
  }

  /** Waits for memory. A call that holds a permit must not wait for another one. */
  async reserve(bytes: number, options: AnswerOptions): Promise<Permit> {
    const { memory } = options.isSmall ? this.#small : this.#large;
    return this.#pool.tryAcquire(bytes) ?? (await memory.acquire(Math.min(bytes, memory.capacity), options));
  }

  /** Returns a permit that can replace the one from `reserve`, so that a frozen member does not stop its fleet. */
  tryReserveUnread(bytes: number): Permit | undefined {
    return this.#unread.tryAcquire(bytes);
  }

  /** Waits until the bandwidth limit allows an answer. Answers pay one after the other, so they leave evenly. */
  async pay(bytes: number, options: AnswerOptions): Promise<void> {
    if (!Number.isFinite(this.#bandwidth.limit)) return;
    using _ = await (options.isSmall ? this.#small : this.#large).mutex.acquire(1, options);
    for (let owed = bytes; owed > 0;) owed -= await this.#bandwidth.take(owed, options);
  }
}

function queuesWith(memoryBytes: number) {
  return {
    memory: new Semaphore('memory for the blocks of one caller', memoryBytes, Number.POSITIVE_INFINITY),
    running: new Semaphore('running calls of one caller', maxRunningCalls, Number.POSITIVE_INFINITY),
    mutex: new Semaphore('bandwidth of one caller', 1, Number.POSITIVE_INFINITY),
  };
}
