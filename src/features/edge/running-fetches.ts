/** Lets all who want the same block wait for one fetch. */
import { type CallOptions, LinkedAbort, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import { currentTeam } from '../../base/teams/current-team.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { WantedBlock } from '../sites/protocol/messages.ts';

type Block = Pick<WantedBlock, 'name' | 'bytes' | 'of'>;

type Fetch<T> = (block: Block, options: CallOptions) => Promise<T>;
type Run<T> = { readonly result: Promise<T>; readonly abandoned: LinkedAbort; callers: number };

/** The signal aborts all fetches. */
type Options = CallOptions & {
  /**
   * Set this if a fetch waits for a permit of its team. Other teams then do not share it, because they would wait in
   * that team's queue. It is aborted when its last caller has left.
   */
  readonly needsPermit?: boolean;
};

export class RunningFetches<T> {
  readonly #fetch: Fetch<T>;
  readonly #options: Options;
  readonly #running = new Map<string, Run<T>>();

  constructor(fetch: Fetch<T>, options: Options = {}) {
    this.#fetch = fetch;
    this.#options = options;
  }

  has(name: BlockName): boolean {
    return this.#running.has(this.#keyOf(name));
  }

  /** Starts a fetch unless one is running, and waits for it. The signal does not affect other callers. */
  async join(block: Block, { signal }: CallOptions = {}): Promise<T> {
    throwIfAborted(signal);
    const key = this.#keyOf(block.name);
    const running = this.#running.get(key);
    const run = running ?? this.#start(key, block);
    run.callers += 1;
    try {
      return await raceAbort(run.result, signal);
    } catch (error) {
      // The other caller may have named a version that has since been deleted, while this caller's has the same block.
      // Another member may even have lied. So callers try one after another, and each fails only if its own attempt
      // fails.
      if (running === undefined || !isCopysetError(error, 'block.unavailable', 'request.aborted')) throw error;
    } finally {
      run.callers -= 1;
      if (run.callers === 0 && signal?.aborted && this.#options.needsPermit) run.abandoned.abort(undefined);
    }
    return await this.join(block, { signal });
  }

  async settled(): Promise<void> {
    await Promise.allSettled(this.#running.values().map(({ result }) => result));
  }

  #keyOf(name: BlockName): string {
    return this.#options.needsPermit ? `${name} ${currentTeam()}` : name;
  }

  #start(key: string, block: Block): Run<T> {
    const abandoned = new LinkedAbort(this.#options.signal, () => this.#running.delete(key));
    const result = this.#fetch(block, { signal: abandoned.signal }).finally(() => abandoned[Symbol.dispose]());
    const run = { result, abandoned, callers: 0 };
    this.#running.set(key, run);
    return run;
  }
}

/** This many fetches of one team may wait in a queue. */
export const maxWaitingFetches = 16_384;

/** Returns a queue for fetches. No client decides how long a fetch takes, so one team may use the whole capacity. */
export function fetchQueue(name: string, capacity: number): TeamSemaphore {
  return new TeamSemaphore(name, { capacity, capacityOfTeam: capacity, maxWaitersOfTeam: maxWaitingFetches });
}
