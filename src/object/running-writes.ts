/**
 * The writes that run in this process. A write refers to its blocks only when it commits, so garbage collection must
 * know when all writes that began before some moment have ended. A commit counts as running until its outcome is known,
 * also when its request was cancelled; if nobody can tell the outcome, it counts for `unknownMs` more.
 *
 * When several processes share a catalog, the collector asks each of them. A process that does not answer must first
 * lose its lease, which its commits expect.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../base/async/abort.ts';
import type { Clock } from '../base/clock.ts';
import { isCopysetError } from '../base/errors.ts';
import { type Kv, withCommit } from '../kv/kv.ts';

type Write = { readonly sinceMs: number; readonly ended: PromiseWithResolvers<void> };

/** Writes that ran at one moment. */
export type WriteSnapshot = {
  /** Those that still run; undefined if there are none. */
  running(): { readonly count: number; readonly oldestSinceMs: number } | undefined;
  /** Resolves when none of them runs any more. */
  ended(options?: CallOptions): Promise<void>;
};

export class RunningWrites {
  readonly #clock: Clock;
  readonly #unknownMs: number;
  /** Oldest first. */
  readonly #writes = new Set<Write>();
  /** The last commit without a known outcome, by monotonic time. */
  #unknownSinceMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, unknownMs }: { readonly clock: Clock; readonly unknownMs: number }) {
    this.#clock = clock;
    this.#unknownMs = unknownMs;
  }

  /** Call the result when the write has ended. */
  begin(): () => void {
    const write = { sinceMs: this.#clock.wallMs(), ended: Promise.withResolvers<void>() };
    this.#writes.add(write);
    return () => {
      this.#writes.delete(write);
      write.ended.resolve();
    };
  }

  snapshot(): WriteSnapshot {
    const writes = [...this.#writes];
    return {
      running: () => {
        const since = writes.filter((write) => this.#writes.has(write)).map(({ sinceMs }) => sinceMs);
        if (this.#unknownLeftMs() > 0) since.push(this.#clock.wallMs() - this.#unknownMs + this.#unknownLeftMs());
        return since.length === 0 ? undefined : { count: since.length, oldestSinceMs: Math.min(...since) };
      },
      ended: async (options = {}) => {
        await raceAbort(Promise.all(writes.map(({ ended }) => ended.promise)), options.signal);
        while (this.#unknownLeftMs() > 0) await this.#clock.sleep(this.#unknownLeftMs(), options);
      },
    };
  }

  #unknownLeftMs(): number {
    return this.#unknownSinceMs + this.#unknownMs - this.#clock.monotonicMs();
  }

  /** The same catalog; its commits count as running writes. */
  track(kv: Kv): Kv {
    return withCommit(kv, async (commit, { signal } = {}) => {
      throwIfAborted(signal);
      const end = this.begin();
      const outcome = kv.commit(commit); // without the signal: the outcome matters even if the caller has left
      outcome.then(end, (error: unknown) => {
        if (isCopysetError(error, 'kv.unknown_outcome')) this.#unknownSinceMs = this.#clock.monotonicMs();
        end();
      });
      return await raceAbort(outcome, signal);
    });
  }
}
