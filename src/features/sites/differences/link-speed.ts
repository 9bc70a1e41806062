/** Judges whether plain blocks reach a peer so fast that encoding them would only slow them down. */
import type { Clock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';

/** A process encodes about this fast. */
export const fastBytesPerSecond = 200e6;

const sampleBytes = 256 * MiB;
const sampleMs = (1000 * sampleBytes) / fastBytesPerSecond;
/** A shorter burst may fit into the buffers of the sockets, and would look fast on any link. */
const minBurstBytes = 8 * MiB;

/** A *burst* lasts while at least one plain block is being sent. The time between bursts does not count. */
export class LinkSpeed {
  /** The result of the last sample. A link counts as slow until it has proven to be fast. */
  isFast = false;
  readonly #clock: Clock;
  #running = 0;
  #burst = { sinceMs: 0, bytes: 0 };
  #sample = { ms: 0, bytes: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Passes the pieces on. A piece counts as sent when the consumer asks for the next one. */
  async *measure(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    if (this.#running === 0) this.#burst = { sinceMs: this.#clock.monotonicMs(), bytes: 0 };
    this.#running += 1;
    try {
      for await (const piece of pieces) {
        yield piece;
        this.#count(piece.byteLength);
      }
    } finally {
      this.#running -= 1;
    }
  }

  #count(sentBytes: number): void {
    this.#burst.bytes += sentBytes;
    if (this.#burst.bytes < minBurstBytes) return;
    const nowMs = this.#clock.monotonicMs();
    this.#sample.ms += nowMs - this.#burst.sinceMs;
    this.#sample.bytes += this.#burst.bytes;
    this.#burst = { sinceMs: nowMs, bytes: 0 };
    // A sample ends early once it has taken too long to be fast, so a link that becomes slow is noticed in seconds.
    if (this.#sample.bytes < sampleBytes && this.#sample.ms < sampleMs) return;
    this.isFast = this.#sample.ms < sampleMs;
    this.#sample = { ms: 0, bytes: 0 };
  }
}
