/** The puts that wait until a compaction or merge has freed space for them. They continue in the order of arrival. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';

const maxWaiting = 1024;

export class WaitingPuts {
  readonly #waiting = new Set<(hasFreedSpace: boolean) => void>();

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Resolves with the argument of the next `release`. Rejects with `busy` if too many puts are waiting. */
  async wait({ signal }: CallOptions = {}): Promise<boolean> {
    if (this.#waiting.size >= maxWaiting) throw new CopysetError('busy', 'too many writes are waiting for space');
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#waiting.add(resolve);
    try {
      return await raceAbort(promise, signal);
    } finally {
      this.#waiting.delete(resolve);
    }
  }

  release(hasFreedSpace: boolean): void {
    for (const resolve of this.#waiting) resolve(hasFreedSpace);
    this.#waiting.clear();
  }
}
