/**
 * A memory budget for request and response bodies, shared fairly between clients (see fair-shares.ts). A new request is
 * rejected at once if it would wait too long, so that the client finds out before it sends its body. A request that was
 * already admitted waits as long as necessary.
 */

import type { Clock } from '../clock.ts';
import { CopysetError } from '../errors.ts';
import { FairShares, type Requester, type ShareOptions, type ShareRequest } from '../teams/fair-shares.ts';
import { type CallOptions, LinkedAbort, raceAbort, throwIfAborted } from './abort.ts';
import type { Permit } from './semaphore.ts';

export type Reservation = Permit & {
  /** Reduces the reservation to this many bytes and releases the rest. */
  shrinkTo(bytes: number): void;
};

type AcquireOptions = CallOptions & {
  /** Replaces the budget's limit on the wait. */
  readonly maxWaitMs?: number;
};

/** One requester's view of the budget. `capacity`, `inUse` and `waiting` describe the whole budget. */
export type BodyMemory = {
  /** Undefined for the server's own work. */
  readonly team: string | undefined;
  readonly capacity: number;
  readonly inUse: number;
  readonly waiting: number;
  /** The maximum size of one reservation. */
  readonly maxBytes: number;
  /**
   * Reserves memory for a new request. Rejects with `busy` if the wait would be too long, and with `request.too_large`
   * if the bytes can never fit.
   */
  acquire(bytes: number, options?: AcquireOptions): Promise<Reservation>;
  /** Reserves memory for a request that was already admitted. Waits without a time limit. */
  acquireMore(bytes: number, options?: CallOptions): Promise<Reservation>;
  /** Reserves memory for optional work. Returns undefined instead of waiting. */
  tryAcquire(bytes: number): Reservation | undefined;
  /** Returns a view of the same budget that charges all reservations to `requester`. */
  forRequester(requester: Requester): BodyMemory;
};

/** Whether all these reservations together would be granted now. Reserves nothing. */
export function fitsNow(memory: BodyMemory, sizes: readonly number[]): boolean {
  const reservations = sizes.map((bytes) => memory.tryAcquire(bytes));
  for (const reservation of reservations) reservation?.release();
  return !reservations.includes(undefined);
}

/** Reserves the memory for a stored block. A block that exceeds the largest reservation gets that much. */
export function acquireForBlock(memory: BodyMemory, bytes: number, options: CallOptions): Promise<Reservation> {
  return memory.acquire(Math.min(Math.max(1, bytes), memory.maxBytes), options);
}

export type MemoryBudgetOptions = ShareOptions & {
  readonly clock: Clock;
  /** The maximum time that a new request waits for memory, including the `waitedMs` of its requester. */
  readonly maxWaitMs: number;
  /**
   * Set this if waiting requests hold nothing. This many of a team may then wait, and none is rejected on an estimate,
   * which can be wrong at the start of a burst.
   */
  readonly maxWaitersOfTeam?: number;
};

type QueuedRequest = ShareRequest & {
  readonly sinceMs: number;
  readonly aheadBytes: number;
  readonly grant: () => void;
};

/** Until a requester's rate is known, it may queue at most this many times the capacity. */
const initialQueueFactor = 4;
/** The weight of the latest wait in the moving average. */
const latestWeight = 0.3;

export class MemoryBudget implements BodyMemory {
  readonly #options: MemoryBudgetOptions;
  readonly #shares: FairShares;
  readonly #requester: Requester | undefined;

  /** Only `forRequester` passes `shares` and `requester`. */
  constructor(options: MemoryBudgetOptions, shares = new FairShares(options), requester?: Requester) {
    this.#options = options;
    this.#shares = shares;
    this.#requester = requester;
  }

  forRequester(requester: Requester): BodyMemory {
    return new MemoryBudget(this.#options, this.#shares, requester);
  }

  get team(): string | undefined {
    return this.#requester?.team;
  }

  get capacity(): number {
    return this.#options.capacityBytes;
  }

  get maxBytes(): number {
    return this.#shares.maxBytesFor(Number.POSITIVE_INFINITY);
  }

  get inUse(): number {
    return this.#shares.usedBytes;
  }

  get waiting(): number {
    return this.#shares.waiting;
  }

  async acquire(bytes: number, options: AcquireOptions = {}): Promise<Reservation> {
    const leftMs = Math.max(0, this.#options.maxWaitMs - Math.round(this.#requester?.waitedMs ?? 0));
    const { signal, maxWaitMs = leftMs } = options;
    throwIfAborted(signal);
    if (this.#isQueueFull(bytes, maxWaitMs)) throw this.#busy(maxWaitMs);
    using timeout = new LinkedAbort(signal);
    const wanted = this.#request(bytes, timeout.signal);
    if ('release' in wanted) return wanted;
    const cancel = this.#options.clock.timer(maxWaitMs, () => timeout.abort(this.#busy(maxWaitMs)));
    return await wanted.finally(cancel);
  }

  async acquireMore(bytes: number, { signal }: CallOptions = {}): Promise<Reservation> {
    throwIfAborted(signal);
    return await this.#request(bytes, signal);
  }

  tryAcquire(bytes: number): Reservation | undefined {
    const request = { bytes, requester: this.#requester };
    return this.#shares.tryTake(request) ? this.#reservation(request) : undefined;
  }

  #isQueueFull(bytes: number, maxWaitMs: number): boolean {
    const { maxWaitersOfTeam } = this.#options;
    if (maxWaitersOfTeam === undefined) return this.#expectedWaitMs(bytes) > maxWaitMs;
    return this.#shares.waitingOfTeam({ bytes, requester: this.#requester }) >= maxWaitersOfTeam;
  }

  /**
   * Estimates the wait from the requester's own queue: how long its oldest request has waited, and how fast the queue
   * has been served recently.
   */
  #expectedWaitMs(bytes: number): number {
    const ahead = this.#shares.queueOf({ bytes, requester: this.#requester });
    const first = ahead?.queue[0] as QueuedRequest | undefined;
    if (ahead === undefined || first === undefined) return 0;
    const { capacityBytes, clock } = this.#options;
    const totalBytes = ahead.waitingBytes + bytes;
    const isTooMuch = ahead.msPerByte === 0 && totalBytes > initialQueueFactor * capacityBytes;
    return Math.max(clock.monotonicMs() - first.sinceMs, isTooMuch ? Infinity : 0, totalBytes * ahead.msPerByte);
  }

  #request(bytes: number, signal: AbortSignal | undefined): Reservation | Promise<Reservation> {
    const maxBytes = this.#shares.maxBytesFor(bytes);
    if (bytes > maxBytes) {
      throw new CopysetError('request.too_large', `memory for bodies: ${bytes} is more than the limit of ${maxBytes}`);
    }
    const { promise, resolve } = Promise.withResolvers<Reservation>();
    const request = { bytes, requester: this.#requester };
    const waiting: QueuedRequest = {
      ...request,
      sinceMs: this.#options.clock.monotonicMs(),
      aheadBytes: (this.#shares.queueOf(request)?.waitingBytes ?? 0) + bytes,
      grant: () => resolve(this.#reservation(waiting)),
    };
    if (this.#shares.takeOrQueue(waiting)) return this.#reservation(waiting);
    return this.#waitFor(waiting, promise, signal);
  }

  async #waitFor(waiting: QueuedRequest, granted: Promise<Reservation>, signal: AbortSignal | undefined) {
    try {
      return await raceAbort(granted, signal);
    } catch (error) {
      if (this.#shares.queueOf(waiting)?.queue.includes(waiting)) this.#grant(this.#shares.cancel(waiting));
      else (await granted).release();
      throw error;
    }
  }

  #reservation(request: ShareRequest): Reservation {
    let heldBytes = request.bytes;
    const shrinkTo = (bytes: number) => {
      const freedBytes = heldBytes - bytes;
      if (freedBytes <= 0) return;
      heldBytes = bytes;
      this.#grant(this.#shares.release(request, freedBytes));
    };
    const release = () => shrinkTo(0);
    return { shrinkTo, release, [Symbol.dispose]: release };
  }

  #grant(granted: readonly ShareRequest[]): void {
    for (const waiting of granted as readonly QueuedRequest[]) {
      this.#updateRate(waiting);
      waiting.grant();
    }
  }

  #updateRate(waiting: QueuedRequest): void {
    const queue = this.#shares.queueOf(waiting);
    if (queue === undefined) return;
    const latest = (this.#options.clock.monotonicMs() - waiting.sinceMs) / waiting.aheadBytes;
    queue.msPerByte = queue.msPerByte === 0 ? latest : queue.msPerByte + latestWeight * (latest - queue.msPerByte);
  }

  #busy(maxWaitMs: number): CopysetError {
    const { capacityBytes } = this.#options;
    const use = `${this.inUse} of ${capacityBytes} bytes are in use, and ${this.waiting} requests wait`;
    return new CopysetError('busy', `memory for bodies: no share is free within ${maxWaitMs} ms; ${use}`);
  }
}
