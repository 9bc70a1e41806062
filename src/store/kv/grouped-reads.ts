/** Batches the reads that are requested in the same iteration of the event loop into one round trip. */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { afterTurn } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';

type PendingRead<Query, Answer> = { readonly query: Query; readonly settled: PromiseWithResolvers<Answer> };

const maxWaiting = 10_000;

export class GroupedReads<Query, Answer> {
  readonly #maxPerGroup: number;
  readonly #read: (queries: readonly Query[]) => Promise<readonly Answer[]>;
  #waiting: PendingRead<Query, Answer>[] = [];

  /** `read` resolves with one answer per query, in order. */
  constructor(maxPerGroup: number, read: (queries: readonly Query[]) => Promise<readonly Answer[]>) {
    this.#maxPerGroup = maxPerGroup;
    this.#read = read;
  }

  async read(query: Query, { signal }: CallOptions): Promise<Answer> {
    if (this.#waiting.length >= maxWaiting) throw new CopysetError('busy', `${maxWaiting} reads wait for the catalog`);
    if (this.#waiting.length === 0) afterTurn(() => this.#send());
    const waiting: PendingRead<Query, Answer> = { query, settled: Promise.withResolvers() };
    this.#waiting.push(waiting);
    return raceAbort(waiting.settled.promise, signal);
  }

  #send(): void {
    const all = this.#waiting;
    this.#waiting = [];
    for (let at = 0; at < all.length; at += this.#maxPerGroup) void this.#answer(all.slice(at, at + this.#maxPerGroup));
  }

  async #answer(group: readonly PendingRead<Query, Answer>[]): Promise<void> {
    try {
      const answers = await this.#read(group.map(({ query }) => query));
      for (const [at, { settled }] of group.entries()) settled.resolve(answers[at] as Answer);
    } catch (error) {
      for (const { settled } of group) settled.reject(error);
    }
  }
}
