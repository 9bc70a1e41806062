/** Helpers for promises: waiting for all, and limiting how much runs in parallel. */
import { type CallOptions, throwIfAborted } from './abort.ts';
import { CallTable } from './call-table.ts';
import { Semaphore } from './semaphore.ts';

/** A value or a promise. A function that returns this type may throw instead of rejecting. */
export type Awaitable<T> = T | Promise<T>;

/** Like `Promise.all`, but waits until all promises have settled. If several reject, the earliest in the list wins. */
export async function allDone<T extends readonly Promise<unknown>[] | []>(works: T): Promise<Results<T>> {
  const values: unknown[] = [];
  for (const result of await Promise.allSettled<unknown>(works as readonly Promise<unknown>[])) {
    if (result.status === 'rejected') throw result.reason;
    values.push(result.value);
  }
  return values as Results<T>;
}

type Results<T extends readonly unknown[]> = { -readonly [At in keyof T]: Awaited<T[At]> };

/** Maps the items with at most `limit` concurrent calls of `work`. The results are in the order of the items. */
export async function mapBounded<T, R>(
  items: readonly T[],
  limit: number,
  work: (item: T, at: number) => Promise<R>,
): Promise<R[]> {
  const results: R[] = new Array(items.length);
  const pending = items.entries();
  const worker = async () => {
    for (const [at, item] of pending) results[at] = await work(item, at);
  };
  const outcomes = await Promise.allSettled(Array.from({ length: Math.min(limit, items.length) }, worker));
  const failed = outcomes.find((outcome) => outcome.status === 'rejected');
  if (failed !== undefined) throw failed.reason;
  return results;
}

export type EachBounds<T> = {
  readonly atOnce: number;
  readonly maxBytes: number;
  /** Memory that an item needs while it is processed. An item larger than `maxBytes` is processed alone. */
  readonly bytesOf: (item: T) => number;
};

/** Processes items in parallel. After a failure, waits for the running ones, then rejects with the first failure. */
export async function eachBounded<T>(
  items: AsyncIterable<T> | Iterable<T>,
  bounds: EachBounds<T>,
  work: (item: T) => Promise<void>,
  options: CallOptions = {},
): Promise<void> {
  const slots = new Semaphore('work at once', bounds.atOnce, 1);
  const bytes = new Semaphore('bytes at once', bounds.maxBytes, bounds.atOnce);
  const running = new Set<Promise<void>>();
  let failure: { readonly reason: unknown } | undefined;
  try {
    for await (const item of items) {
      throwIfAborted(options.signal);
      const slot = await slots.acquire(1, options);
      if (failure !== undefined) break;
      const run = bytes
        .use(Math.min(bounds.maxBytes, Math.max(1, bounds.bytesOf(item))), () => work(item), options)
        .catch((reason: unknown) => {
          failure ??= { reason };
        })
        .finally(() => {
          running.delete(run);
          slot.release();
        });
      running.add(run);
    }
  } finally {
    await Promise.all(running);
  }
  if (failure !== undefined) throw failure.reason;
}

export class InFlight {
  readonly #works = new CallTable<Promise<unknown>>();
  #nextId = 0;

  /** Tracks `work` until it settles, and returns its result. */
  async track<T>(work: Promise<T>): Promise<T> {
    const id = this.#nextId++;
    this.#works.set(id, work);
    try {
      return await work;
    } finally {
      this.#works.delete(id);
    }
  }

  /** Resolves when all work that is running now has succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#works.values());
  }
}
