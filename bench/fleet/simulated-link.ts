/** The links of machines on a switch, in simulated time. They lose nothing, and transfers share them equally. */
import type { CallOptions } from '../../src/base/async/abort.ts';
import type { Clock } from '../../src/base/clock.ts';
import { MiB } from '../../src/base/units.ts';

/** Transfers are interleaved in pieces of this size. */
const pieceBytes = 2 * MiB;

export class SimulatedLink {
  sentBytes = 0;
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  readonly #busyUntilMs = { sending: 0, receiving: 0 };

  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Resolves when the bytes have passed both this link and the receiver's. */
  async send(receiver: SimulatedLink, bytes: number, call: CallOptions = {}): Promise<void> {
    for (let left = bytes; left > 0; left -= pieceBytes) {
      const piece = Math.min(left, pieceBytes);
      this.sentBytes += piece;
      await this.#clock.sleep(Math.max(this.#queue('sending', piece), receiver.#queue('receiving', piece)), call);
    }
  }

  /** Returns the milliseconds until these bytes have passed. */
  #queue(direction: 'sending' | 'receiving', bytes: number): number {
    const nowMs = this.#clock.monotonicMs();
    const endMs = Math.max(nowMs, this.#busyUntilMs[direction]) + (1000 * bytes) / this.#bytesPerSecond;
    this.#busyUntilMs[direction] = endMs;
    return endMs - nowMs;
  }
}
