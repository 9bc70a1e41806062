/**
 * Decides whose blocks cross a link next. Buckets share the link by bytes, through start-time fair queueing (Goyal, Vin
 * and Cheng, SIGCOMM 1996). Work without a bucket gets only the time that no bucket wants.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';

type Waiter = { readonly start: number; readonly bytes: number; readonly grant: () => void };

/**
 * A second permit is granted whatever the size of the first, so that the link is busy while a batch is being stored.
 */
const minPermits = 2;
const maxBuckets = 4_096;

export class FairQueue {
  readonly #capacityBytes: () => number;
  /** The callers limit this queue: each link, each write of the home and the announcements wait here at most once. */
  readonly #waiters = new Set<Waiter>();
  /** Where each bucket's last permit ends, on a scale of bytes that all buckets share. */
  readonly #ends = new BoundedMap<BucketId, number>(maxBuckets);
  #position = 0;
  readonly #all = { permits: 0, bytes: 0 };
  /** A bucket counts only these, so it never waits for the end of work that was begun in idle time. */
  readonly #ofBuckets = { permits: 0, bytes: 0 };

  constructor(capacityBytes: () => number) {
    this.#capacityBytes = capacityBytes;
  }

  /** Waits for a permit, and returns the function that releases it. Call that function exactly once. */
  async take(bucket: BucketId | undefined, bytes: number, { signal }: CallOptions): Promise<() => void> {
    throwIfAborted(signal);
    const start = bucket === undefined ? Infinity : Math.max(this.#position, this.#ends.get(bucket) ?? 0);
    if (bucket !== undefined) this.#ends.set(bucket, start + bytes);
    const granted = Promise.withResolvers<void>();
    const waiter = { start, bytes, grant: granted.resolve };
    const end = () => {
      this.#count(waiter, -1);
      this.#grant();
    };
    this.#waiters.add(waiter);
    this.#grant();
    try {
      await raceAbort(granted.promise, signal);
      return end;
    } catch (error) {
      if (!this.#waiters.delete(waiter)) end();
      throw error;
    }
  }

  #grant(): void {
    while (this.#waiters.size > 0) {
      const next = this.#waiters.values().reduce((first, each) => (each.start < first.start ? each : first));
      const running = next.start === Infinity ? this.#all : this.#ofBuckets;
      if (running.permits >= minPermits && running.bytes >= this.#capacityBytes()) return;
      this.#waiters.delete(next);
      if (next.start !== Infinity) this.#position = next.start;
      this.#count(next, 1);
      next.grant();
    }
  }

  #count({ start, bytes }: Waiter, sign: 1 | -1): void {
    for (const running of start === Infinity ? [this.#all] : [this.#all, this.#ofBuckets]) {
      running.permits += sign;
      running.bytes += sign * bytes;
    }
  }
}
