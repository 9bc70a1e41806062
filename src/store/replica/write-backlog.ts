/**
 * Limits the memory that a slow or hung volume ties up.
 *
 * While a request waits for a write, the block counts against the memory budget, so such writes need no further limit.
 * A write that is still running when its request moves on is no longer counted there. These writes are the volume's
 * backlog. While the backlog is full, new writes to the volume wait. A busy volume works off its backlog, and the
 * writes then start. A hung volume does not, so it gets no further blocks.
 */
import type { Clock } from '../../base/clock.ts';
import { KiB, MiB } from '../../base/units.ts';
import type { Volume } from '../volume/volume.ts';
import { volumeTimeoutMs } from './volume-registry.ts';

export const maxBacklogBytes = 32 * MiB;
/** A smaller block is counted as this many bytes, which limits the number of writes too. */
const minWriteBytes = 256 * KiB;

type BackloggedWrite = {
  readonly clock: Clock;
  /** Resolves when the request no longer waits for the write. */
  readonly movedOn: Promise<void>;
};

class WriteBacklog {
  readonly #waiting = new Set<() => void>();
  #bytes = 0;
  /** The monotonic time at which the backlog last grew or shrank. */
  #changedAtMs = 0;

  get isFull(): boolean {
    return this.#bytes >= maxBacklogBytes;
  }

  /**
   * Waits until a full backlog has capacity again. Resolves with false if the request moves on first, or at once if the
   * backlog has not changed for so long that the volume must be hung.
   */
  async waitForCapacity({ clock, movedOn }: BackloggedWrite): Promise<boolean> {
    if (clock.monotonicMs() - this.#changedAtMs >= volumeTimeoutMs) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const wake = () => resolve(true);
    this.#waiting.add(wake);
    void movedOn.then(() => resolve(false));
    const hasCapacity = await promise;
    this.#waiting.delete(wake);
    return hasCapacity;
  }

  /** Adds a running write to the backlog when its request moves on. Call the returned function when the write ends. */
  track(bytes: number, { clock, movedOn }: BackloggedWrite): () => void {
    let isRunning = true;
    let countedBytes = 0;
    void movedOn.then(() => {
      if (!isRunning) return;
      countedBytes = Math.max(bytes, minWriteBytes);
      this.#change(countedBytes, clock);
    });
    return () => {
      isRunning = false;
      if (countedBytes > 0) this.#change(-countedBytes, clock);
    };
  }

  #change(bytes: number, clock: Clock): void {
    this.#bytes += bytes;
    this.#changedAtMs = clock.monotonicMs();
    if (!this.isFull) for (const wake of this.#waiting) wake();
  }
}

const backlogs = new WeakMap<Volume, WriteBacklog>();

/** Returns the backlog of an open volume. A volume that is opened again starts with an empty one. */
export function backlogOf(volume: Volume): WriteBacklog {
  const backlog = backlogs.get(volume) ?? new WriteBacklog();
  backlogs.set(volume, backlog);
  return backlog;
}

/**
 * Call this when a volume answers again after an outage. Its old writes may hang on dead connections until they time
 * out, and must not hold up new ones.
 */
export function forgetBacklog(volume: Volume): void {
  backlogs.delete(volume);
}
