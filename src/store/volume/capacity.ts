/** Tracks how much a volume in a storage engine can still store, given its maximum size and the engine's free space. */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';

export type CapacityOptions = {
  /** Names the volume in messages. */
  readonly where: string;
  /** Maximum size of the volume. */
  readonly limitBytes: number;
  readonly clock: Clock;
  /** Asks the engine for its free space. Undefined if the engine cannot report it. */
  readonly measureEngine?: () => Promise<number>;
};

/** How long the volume counts as full after the engine has rejected a write. A successful write ends this early. */
const fullForMs = 60_000;
const lowSpaceFraction = 0.1;

export class Capacity {
  readonly #options: CapacityOptions;
  readonly #used: (() => number)[] = [];
  #limitBytes: number;
  /** Total size of the writes that are running. */
  #writingBytes = 0;
  /** The engine's free space at the last measurement, minus the bytes written since then. */
  #leftInEngine: number;
  /** The running measurement. Concurrent writes wait for it instead of starting their own. */
  #measuring: Promise<void> | undefined;
  #fullUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: CapacityOptions) {
    this.#options = options;
    this.#limitBytes = options.limitBytes;
    this.#leftInEngine = options.measureEngine === undefined ? Infinity : 0;
  }

  /** Changes the maximum size. The new size may be less than the amount that is already stored. */
  setLimit(bytes: number): void {
    this.#limitBytes = bytes;
  }

  /** Counts a part of the volume against the maximum size. `used` returns that part's current size. */
  include(used: () => number): void {
    this.#used.push(used);
  }

  /** Returns the bytes that can be stored now. */
  async measure(options: CallOptions = {}): Promise<number> {
    await raceAbort(this.#measureEngine(), options.signal);
    return this.#options.clock.monotonicMs() < this.#fullUntilMs
      ? 0
      : Math.min(this.#leftUntilLimit(), this.#leftInEngine);
  }

  /** Runs `work`, which writes this many bytes. Rejects with `disk.full` instead if there is not enough space. */
  async write<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    const { where, clock } = this.#options;
    if (bytes > this.#leftUntilLimit()) throw new CopysetError('disk.full', `${where} has reached its maximum size`);
    if (bytes > this.#leftInEngine) await this.#measureEngine();
    if (bytes > this.#leftInEngine) {
      throw new CopysetError('disk.full', `${where} has no space left, or its quota is used up`);
    }
    this.#leftInEngine -= bytes;
    this.#writingBytes += bytes;
    try {
      const written = await work();
      this.#fullUntilMs = Number.NEGATIVE_INFINITY;
      return written;
    } catch (error) {
      if (isCopysetError(error, 'disk.full')) this.#fullUntilMs = clock.monotonicMs() + fullForMs;
      throw error;
    } finally {
      this.#writingBytes -= bytes;
    }
  }

  /** Whether so little space is left that even small amounts of garbage are worth removing. */
  get isShort(): boolean {
    const isRefused = this.#options.clock.monotonicMs() < this.#fullUntilMs;
    return isRefused || this.#leftUntilLimit() < this.#limitBytes * lowSpaceFraction;
  }

  #measureEngine(): Promise<void> {
    const { measureEngine } = this.#options;
    if (measureEngine === undefined) return Promise.resolve();
    this.#measuring ??= measureEngine()
      .then((bytes) => {
        this.#leftInEngine = bytes;
      })
      .finally(() => {
        this.#measuring = undefined;
      });
    return this.#measuring;
  }

  #leftUntilLimit(): number {
    return Math.max(0, this.#limitBytes - this.#used.reduce((sum, used) => sum + used(), this.#writingBytes));
  }
}
