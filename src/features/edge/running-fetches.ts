/** Lets all who want the same block wait for one fetch. */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import type { BlockName } from '../../base/block-name.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { WantedBlock } from '../sites/link/messages.ts';

type Block = Pick<WantedBlock, 'name' | 'bytes' | 'of'>;

export class RunningFetches<T> {
  readonly #fetch: (block: Block) => Promise<T>;
  readonly #running = new Map<BlockName, Promise<T>>();

  constructor(fetch: (block: Block) => Promise<T>) {
    this.#fetch = fetch;
  }

  has(name: BlockName): boolean {
    return this.#running.has(name);
  }

  /** Starts a fetch unless one is running, and waits for it. The signal ends only this caller's wait. */
  join(block: Block, { signal }: CallOptions = {}): Promise<T> {
    const running = this.#running.get(block.name);
    if (running === undefined) return raceAbort(this.#start(block), signal);
    return raceAbort(running, signal).catch((error: unknown) => {
      // The other caller may have named a version that has since been deleted, while this caller's has the same block.
      // Another member may even have lied. So callers take turns in their order, and each fails only in its own turn.
      if (!isCopysetError(error, 'block.unavailable')) throw error;
      return this.join(block, { signal });
    });
  }

  async settled(): Promise<void> {
    await Promise.allSettled(this.#running.values());
  }

  #start(block: Block): Promise<T> {
    const running = this.#fetch(block).finally(() => this.#running.delete(block.name));
    this.#running.set(block.name, running);
    return running;
  }
}
