/**
 * Sums up a range of the catalog for `status`. A call reads one page. If the range is longer, it is scanned in the
 * background, and callers get the last result. Only a call starts a scan.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { type KeyRange, scanPages } from '../../catalog/stored.ts';
import type { ObjectContext } from '../../object/context.ts';

type Context = Pick<ObjectContext, 'kv' | 'clock'>;

type Summing<T> = {
  readonly range: KeyRange;
  readonly empty: () => T;
  readonly add: (sum: T, value: Uint8Array) => T;
};

const pageSize = 500;
const restPerPageMs = 5;
/** The range is scanned again after this time, or after `pauseFactor` times the duration of the last scan. */
const minPauseMs = 30_000;
const pauseFactor = 20;
const minShownAgeMs = 600_000;

type Summary<T> = {
  readonly sum: T;
  /** False if the sum covers only the first page, because no scan has ended yet. */
  readonly isAll: boolean;
  /** The time since the scan began, if that is long enough to matter. */
  readonly ageMs?: number;
};

export class RangeSummary<T> {
  readonly #context: Context;
  readonly #summing: Summing<T>;
  #scanned: { readonly sum: T; readonly startMs: number } | undefined;
  /** The time of the next scan. It is infinite while one runs. */
  #dueAtMs = Number.NEGATIVE_INFINITY;

  constructor(context: Context, summing: Summing<T>) {
    this.#context = context;
    this.#summing = summing;
  }

  async read(options: CallOptions): Promise<Summary<T>> {
    const { range, empty, add } = this.#summing;
    const { entries, more } = await this.#context.kv.range({ ...range, limit: pageSize }, options);
    const nowMs = this.#context.clock.monotonicMs();
    if (!more) this.#scanned = undefined;
    // A scan fails if the catalog is closed or unavailable, which the next caller learns from its own read.
    if (more && nowMs >= this.#dueAtMs) this.#scan().catch(throwIfBug);
    if (this.#scanned === undefined)
      return { sum: entries.reduce((sum, { value }) => add(sum, value), empty()), isAll: !more };
    const ageMs = Math.round(nowMs - this.#scanned.startMs);
    return { sum: this.#scanned.sum, isAll: true, ...(ageMs >= minShownAgeMs && { ageMs }) };
  }

  async #scan(): Promise<void> {
    const { kv, clock } = this.#context;
    const { range, empty, add } = this.#summing;
    const startMs = clock.monotonicMs();
    this.#dueAtMs = Number.POSITIVE_INFINITY;
    try {
      let sum = empty();
      for await (const entries of scanPages(kv, range)) {
        for (const { value } of entries) sum = add(sum, value);
        await clock.sleep(restPerPageMs);
      }
      this.#scanned = { sum, startMs };
    } finally {
      const endMs = clock.monotonicMs();
      this.#dueAtMs = endMs + Math.max(minPauseMs, pauseFactor * (endMs - startMs));
    }
  }
}
