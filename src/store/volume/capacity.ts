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

/**
 * Removes the garbage of a volume. `reclaimSpace` resolves with true when it has removed some, and false if it cannot.
 */
type Reclaimer = { readonly reclaimableBytes: number; reclaimSpace(): Promise<boolean> };

/** How long the volume counts as full after the engine has rejected a write. A successful write ends this early. */
const fullForMs = 60_000;
const lowSpaceFraction = 0.1;

export class Capacity {
  readonly #options: CapacityOptions;
  readonly #used: (() => number)[] = [];
  #reclaimer: Reclaimer | undefined;
  #isEngineShort = false;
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

  reclaimWith(reclaimer: Reclaimer): void {
    this.#reclaimer = reclaimer;
  }

  /** Returns the bytes that can be stored. Garbage does not add to the engine's space, which a merge needs first. */
  async measure(options: CallOptions = {}): Promise<number> {
    await raceAbort(this.#measureEngine(), options.signal);
    return this.#options.clock.monotonicMs() < this.#fullUntilMs
      ? 0
      : Math.min(this.#leftUntilLimit(this.#reclaimer?.reclaimableBytes), this.#leftInEngine);
  }

  /** Runs `work`, which writes this many bytes. Rejects with `disk.full` instead if there is not enough space. */
  async write<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    const { where, clock } = this.#options;
    while (bytes > this.#leftUntilLimit()) {
      if (!(await this.#reclaimer?.reclaimSpace()))
        throw new CopysetError('disk.full', `${where} has reached its maximum size`);
    }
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
    return isRefused || this.#isEngineShort || this.#leftUntilLimit() < this.#limitBytes * lowSpaceFraction;
  }

  #measureEngine(): Promise<void> {
    const { measureEngine } = this.#options;
    if (measureEngine === undefined) return Promise.resolve();
    this.#measuring ??= measureEngine()
      .then((bytes) => {
        this.#leftInEngine = bytes;
        this.#isEngineShort = bytes < (this.#usedBytes() + bytes) * lowSpaceFraction;
      })
      .finally(() => {
        this.#measuring = undefined;
      });
    return this.#measuring;
  }

  #leftUntilLimit(reclaimedBytes = 0): number {
    return Math.max(0, this.#limitBytes - this.#usedBytes() + reclaimedBytes);
  }

  #usedBytes(): number {
    return this.#used.reduce((sum, used) => sum + used(), this.#writingBytes);
  }
}
