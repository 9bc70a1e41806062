/** The memory, limits and counters that all coded reads and writes of one process share. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { type Permit, Semaphore } from '../../../base/async/semaphore.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import { MiB } from '../../../base/units.ts';

const poolBytes = 64 * MiB;
/** The memory budget of requests admits far fewer callers than this. */
const maxWaiters = 2 ** 16;
/** A hedge for part of a block costs k reads, so only one read in this many may have one. */
const readsPerHedge = 10;
const maxSavedHedges = 32;

/**
 * Limits the memory of fragments in flight. It is separate from the budget of requests, because a request that holds
 * memory and waits for more could deadlock. For the same reason, a caller holds at most one permit. A caller that needs
 * more than the pool has gets all of it.
 */
class FragmentPool extends Semaphore {
  override acquire(bytes: number, options: CallOptions): Promise<Permit> {
    return super.acquire(Math.min(bytes, this.capacity), options);
  }

  override tryAcquire(bytes: number): Permit | undefined {
    return super.tryAcquire(Math.min(bytes, this.capacity));
  }
}

export class CodingState {
  readonly buffers: BlockMemory;
  readonly readPool = new FragmentPool('memory for fragments', poolBytes, maxWaiters);
  /** The reads that had to decode, and the fragments that were replaced although their checksums were valid. */
  readonly counts = { decodedReads: 0, wrongFragments: 0 };
  /** The monotonic times at which collections of fragments turned out not to contain their block. */
  readonly failedSearches = new BoundedMap<string, number>(4096);
  #savedReads = maxSavedHedges * readsPerHedge;

  constructor(buffers: BlockMemory) {
    this.buffers = buffers;
  }

  countRead(): void {
    this.#savedReads = Math.min(this.#savedReads + 1, maxSavedHedges * readsPerHedge);
  }

  /** Returns whether a read may decode only because a volume is slow, and counts it if so. */
  takeHedge(): boolean {
    if (this.#savedReads < readsPerHedge) return false;
    this.#savedReads -= readsPerHedge;
    return true;
  }
}
