/** Wakes the callers in this process that wait for a link. Callers on other nodes must poll the catalog. */
import type { BucketId } from '../../../contracts/storage/ids.ts';

export class LinkSignals {
  readonly #waiting = new Map<() => void, BucketId>();

  /** The promise resolves when a link of the bucket has committed something. */
  next(bucket: BucketId): Disposable & { readonly promise: Promise<void> } {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#waiting.set(resolve, bucket);
    return { promise, [Symbol.dispose]: () => void this.#waiting.delete(resolve) };
  }

  notify(bucket: BucketId): void {
    for (const [resolve, waitedFor] of this.#waiting) if (waitedFor === bucket) resolve();
  }
}
