/**
 * Batches the small reads that are requested in the same iteration of the event loop into one round trip. Only a few
 * calls run at a time. Further reads wait here, where their timeout has not begun, and form larger groups.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { afterTurn } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';

type PendingRead<Query, Answer> = { readonly query: Query; readonly settled: PromiseWithResolvers<Answer> };

const maxWaiting = 10_000;
const maxCalls = 8;

export class GroupedReads<Query, Answer> {
  readonly #maxPerGroup: number;
  readonly #read: (queries: readonly Query[]) => Promise<readonly Answer[]>;
  readonly #waiting = new Set<PendingRead<Query, Answer>>();
  #calls = 0;

  /** `read` resolves with one answer per query, in order. */
  constructor(maxPerGroup: number, read: (queries: readonly Query[]) => Promise<readonly Answer[]>) {
    this.#maxPerGroup = maxPerGroup;
    this.#read = read;
  }

  async read(query: Query, { signal }: CallOptions): Promise<Answer> {
    if (this.#waiting.size >= maxWaiting) throw new CopysetError('busy', `${maxWaiting} reads wait for the catalog`);
    if (this.#waiting.size === 0) afterTurn(() => this.#send());
    const pending: PendingRead<Query, Answer> = { query, settled: Promise.withResolvers() };
    this.#waiting.add(pending);
    try {
      return await raceAbort(pending.settled.promise, signal);
    } finally {
      this.#waiting.delete(pending);
    }
  }

  #send(): void {
    while (this.#waiting.size > 0 && this.#calls < maxCalls) {
      const group = this.#waiting.values().take(this.#maxPerGroup).toArray();
      for (const pending of group) this.#waiting.delete(pending);
      void this.#answer(group);
    }
  }

  async #answer(group: readonly PendingRead<Query, Answer>[]): Promise<void> {
    this.#calls += 1;
    await this.#settle(group);
    this.#calls -= 1;
    if (this.#waiting.size > 0) afterTurn(() => this.#send());
  }

  /** A group whose answer is too large is read in halves, so that no read fails because of the others. */
  async #settle(group: readonly PendingRead<Query, Answer>[]): Promise<void> {
    try {
      const answers = await this.#read(group.map(({ query }) => query));
      for (const [at, { settled }] of group.entries()) settled.resolve(answers[at] as Answer);
    } catch (error) {
      if (group.length > 1 && isCopysetError(error, 'request.too_large')) {
        const half = Math.ceil(group.length / 2);
        await this.#settle(group.slice(0, half));
        await this.#settle(group.slice(half));
      } else for (const { settled } of group) settled.reject(error);
    }
  }
}
