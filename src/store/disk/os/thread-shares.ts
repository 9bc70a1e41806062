/**
 * Divides Node's I/O threads among the disks. A call that hangs keeps its thread, so a few hung disks could take them
 * all. The first call of a disk therefore always starts, while further calls compete for only half of the threads.
 */
import { access } from 'node:fs/promises';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';

/** This is half of the threads that bin/runtime.mjs asks for. */
const sharedThreads = 64;
const maxThreadsPerDisk = 32;

type Share = { running: number; readonly waiting: Set<() => void> };

export class ThreadShares {
  /** The disks that have running calls, by their root. */
  readonly #shares = new Map<string, Share>();
  /** The disks that have waiting calls. They are served round-robin in this order. */
  readonly #queue = new Set<Share>();
  #shared = 0;

  /** The signal ends only the wait for a thread. */
  async run<T>(root: string, work: () => Promise<T>, options?: CallOptions): Promise<T> {
    const share = this.#shares.getOrInsertComputed(root, () => ({ running: 0, waiting: new Set<() => void>() }));
    if (!this.#take(share)) await this.#wait(share, options?.signal);
    try {
      return await work();
    } finally {
      share.running -= 1;
      if (share.running > 0) this.#shared -= 1;
      this.#serve();
      if (share.running === 0) this.#shares.delete(root);
    }
  }

  #take(share: Share): boolean {
    if (share.running > 0) {
      if (this.#shared >= sharedThreads || share.running >= maxThreadsPerDisk) return false;
      this.#shared += 1;
    }
    share.running += 1;
    return true;
  }

  async #wait(share: Share, signal: AbortSignal | undefined): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    share.waiting.add(resolve);
    this.#queue.add(share);
    try {
      await raceAbort(promise, signal);
    } catch (error) {
      // A call that has just been given a thread goes on, so that it returns the thread.
      if (share.waiting.delete(resolve)) throw error;
    }
  }

  #serve(): void {
    for (const share of this.#queue) {
      const [start] = share.waiting;
      if (start !== undefined && !this.#take(share)) continue;
      this.#queue.delete(share);
      if (start === undefined) continue;
      share.waiting.delete(start);
      this.#queue.add(share);
      start();
    }
  }
}

/** Resolves when all earlier calls have been given a thread, because the pool starts them in order. */
export async function passThreadPool(): Promise<void> {
  // The empty path fails without asking any disk.
  await Promise.allSettled([access('')]);
}
