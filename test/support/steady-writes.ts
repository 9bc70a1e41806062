/**
 * Writes new objects at a fixed rate, and records when each write began and when it was acknowledged. A write does not
 * wait for the previous one and never times out, so the records show exactly when a store accepted writes.
 */
import type { S3Client } from './client.ts';

export type SteadyWrite = {
  readonly bucket: string;
  /** The key is also the object's content. */
  readonly key: string;
  /** Both times are from `performance.now()`. */
  readonly begunMs: number;
  readonly acknowledgedMs: number;
};

export type SteadyOptions = {
  /** The buckets are used round-robin. */
  readonly buckets: readonly string[];
  readonly prefix: string;
  readonly everyMs: number;
};

/** While this many writes are under way, only every `slowdown`-th one is begun, so that a slow store is not swamped. */
const backlog = 8;
const slowdown = 4;

/** `using` stops the writes. Those that are under way can still be acknowledged. */
export class SteadyWrites {
  /** The acknowledged writes, in the order of their answers. */
  readonly acknowledged: SteadyWrite[] = [];
  readonly #timer: NodeJS.Timeout;
  #ticks = 0;
  #begun = 0;
  #ended = 0;

  constructor(client: S3Client, { buckets, prefix, everyMs }: SteadyOptions) {
    this.#timer = setInterval(() => {
      if (++this.#ticks % slowdown !== 0 && this.#begun - this.#ended >= backlog) return;
      const number = this.#begun++;
      const [bucket, key] = [buckets[number % buckets.length] as string, `${prefix}/${number}`];
      const begunMs = performance.now();
      void client
        .put(bucket, key, Buffer.from(key))
        .finally(() => this.#ended++)
        .then(
          () => this.acknowledged.push({ bucket, key, begunMs, acknowledgedMs: performance.now() }),
          () => undefined,
        );
    }, everyMs);
  }

  /** Returns the acknowledged writes that began after this time. */
  begunAfter(ms: number): SteadyWrite[] {
    return this.acknowledged.filter(({ begunMs }) => begunMs > ms);
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}
