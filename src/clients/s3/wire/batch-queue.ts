/**
 * Gathers concurrent calls into batches. A full batch leaves at once. Any other waits until none is under way, so a
 * lone call is not delayed, and batches grow while the endpoint is busy.
 */
import { afterIteration } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';

/** These are a quarter of the store's limits, so that it works on one batch while the next one is filled. */
const fullEntries = 250;
const fullBytes = 4 * MiB;

type Waiting<Entry, Result> = {
  readonly entry: Entry;
  readonly resolve: (result: Result | undefined) => void;
  readonly reject: (error: unknown) => void;
};

export class BatchQueue<Entry, Result> {
  readonly #send: (entries: readonly Entry[]) => Promise<readonly Result[] | undefined>;
  #waiting: Waiting<Entry, Result>[] = [];
  #waitingBytes = 0;
  #running = 0;

  /** `send` resolves with a result for each entry, or with undefined if they must be sent one by one. */
  constructor(send: (entries: readonly Entry[]) => Promise<readonly Result[] | undefined>) {
    this.#send = send;
  }

  /** Resolves with the entry's share of the result of `send`, or rejects with its error. */
  add(entry: Entry, bytes: number): Promise<Result | undefined> {
    const { promise, resolve, reject } = Promise.withResolvers<Result | undefined>();
    this.#waitingBytes += bytes;
    const count = this.#waiting.push({ entry, resolve, reject });
    if (count === fullEntries || this.#waitingBytes >= fullBytes) void this.#start();
    else if (count === 1) this.#startIfIdle();
    return promise;
  }

  #startIfIdle(): void {
    afterIteration(() => {
      if (this.#running === 0 && this.#waiting.length > 0) void this.#start();
    });
  }

  async #start(): Promise<void> {
    const batch = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#running += 1;
    try {
      const results = await this.#send(batch.map(({ entry }) => entry));
      for (const [at, { resolve }] of batch.entries()) resolve(results?.[at]);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    this.#running -= 1;
    this.#startIfIdle();
  }
}
