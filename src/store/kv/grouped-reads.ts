/**
 * Batches the small reads that are requested in the same iteration of the event loop into one round trip. Only a few
 * calls run at a time. Further reads wait here, where their timeout has not begun, and form larger groups. Teams
 * get the places in a group round-robin.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { afterIteration } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { currentParty, runForTeam, serverTeam } from '../../base/teams/current-team.ts';

type PendingRead<Query, Answer> = { readonly query: Query; readonly settled: PromiseWithResolvers<Answer> };

const maxWaitingOfTeam = 10_000;
const maxCalls = 8;

export class GroupedReads<Query, Answer> {
  readonly #maxPerGroup: number;
  readonly #read: (queries: readonly Query[]) => Promise<readonly Answer[]>;
  /** The reads of each team that has some, in the order of the teams' rotation. */
  readonly #waiting = new Map<string, Set<PendingRead<Query, Answer>>>();
  #calls = 0;

  /** `read` resolves with one answer per query, in order. */
  constructor(maxPerGroup: number, read: (queries: readonly Query[]) => Promise<readonly Answer[]>) {
    this.#maxPerGroup = maxPerGroup;
    this.#read = read;
  }

  async read(query: Query, { signal }: CallOptions): Promise<Answer> {
    if (this.#waiting.size === 0) afterIteration(() => runForTeam(serverTeam, () => this.#send()));
    const team = currentParty();
    const own = this.#waiting.getOrInsertComputed(team, () => new Set());
    if (own.size >= maxWaitingOfTeam) throw new CopysetError('busy', `${own.size} reads wait for the catalog`);
    const pending: PendingRead<Query, Answer> = { query, settled: Promise.withResolvers() };
    own.add(pending);
    try {
      return await raceAbort(pending.settled.promise, signal);
    } finally {
      if (own.delete(pending) && own.size === 0) this.#waiting.delete(team);
    }
  }

  #send(): void {
    while (this.#waiting.size > 0 && this.#calls < maxCalls) void this.#answer(this.#takeGroup());
  }

  #takeGroup(): PendingRead<Query, Answer>[] {
    const group: PendingRead<Query, Answer>[] = [];
    // The loop comes back to a team that is added again.
    for (const [team, own] of this.#waiting) {
      const count = this.#waiting.size === 1 ? this.#maxPerGroup - group.length : 1;
      for (const pending of own.values().take(count)) {
        own.delete(pending);
        group.push(pending);
      }
      this.#waiting.delete(team);
      if (own.size > 0) this.#waiting.set(team, own);
      if (group.length === this.#maxPerGroup) break;
    }
    return group;
  }

  async #answer(group: readonly PendingRead<Query, Answer>[]): Promise<void> {
    this.#calls += 1;
    await this.#settle(group);
    this.#calls -= 1;
    if (this.#waiting.size > 0) afterIteration(() => this.#send());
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
