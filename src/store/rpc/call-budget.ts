/**
 * Limits the calls that a node runs for all other nodes, and the memory of their requests and responses. This budget is
 * separate from that of the S3 API; otherwise two nodes that are full of uploads would wait for each other. A queue
 * (see `RpcCallOptions`) gets at most half of the memory and a small part of the calls, so a hung disk leaves enough
 * for the others.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { MemoryBudget } from '../../base/async/memory-budget.ts';
import type { Permit } from '../../base/async/semaphore.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { maxInlineBytes } from './frames.ts';

export const maxCallsPerQueue = 2048;
export const maxCalls = 16 * maxCallsPerQueue;

export class CallBudget {
  readonly #memory: MemoryBudget;
  readonly #callsByQueue = new Map<string, number>();
  #calls = 0;

  constructor(capacityBytes: number, clock: Clock) {
    this.#memory = new MemoryBudget({
      capacityBytes,
      smallBytes: maxInlineBytes,
      reservedForSmallBytes: Math.floor(capacityBytes / 8),
      reservedForLargeBytes: Math.floor((capacityBytes * 3) / 4),
      clock,
      maxWaitMs: Number.POSITIVE_INFINITY,
    });
  }

  get usedBytes(): number {
    return this.#memory.inUse;
  }

  get calls(): number {
    return this.#calls;
  }

  /** Counts a call until `leave`. Throws `busy` if there are too many. */
  enter(queue: string): void {
    const calls = this.#callsByQueue.get(queue) ?? 0;
    if (calls >= maxCallsPerQueue || this.#calls >= maxCalls) {
      throw new CopysetError('busy', `the node has too many calls for ${queue}`);
    }
    this.#callsByQueue.set(queue, calls + 1);
    this.#calls += 1;
  }

  leave(queue: string): void {
    const calls = (this.#callsByQueue.get(queue) ?? 0) - 1;
    if (calls > 0) this.#callsByQueue.set(queue, calls);
    else this.#callsByQueue.delete(queue);
    this.#calls -= 1;
  }

  tryReserve(queue: string, bytes: number): Permit | undefined {
    return this.#memoryOf(queue).tryAcquire(this.#charge(bytes));
  }

  reserve(queue: string, bytes: number, options: CallOptions): Promise<Permit> {
    return this.#memoryOf(queue).acquireMore(this.#charge(bytes), options);
  }

  #memoryOf(queue: string) {
    return this.#memory.forRequester({ key: queue, team: queue, address: '' });
  }

  /**
   * A message counts as at most a quarter of the budget, so that a block of any size fits even while a disk hangs. The
   * memory in use is therefore limited by the budget or by four messages, whichever is more.
   */
  #charge(bytes: number): number {
    return Math.min(bytes, Math.floor(this.#memory.capacity / 4));
  }
}
