/**
 * Tracks the writes that are running in this process. A write's blocks are unreferenced until it commits, so garbage
 * collection must know when all writes that began before a given moment have ended. A commit counts as running until
 * its outcome is known, even if its request was cancelled. If the outcome cannot be determined, the commit counts as
 * running for another `unknownMs`.
 *
 * In a site of several nodes, each node waits for its own writes and then says so in its lease
 * (cluster/membership.ts).
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { CallTable } from '../../base/async/call-table.ts';
import type { Clock } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import { type Kv, type Revision, withCommit } from '../kv/kv.ts';

type Write = { readonly sinceMs: number; readonly isCommit: boolean; readonly ended: PromiseWithResolvers<void> };

/**
 * A position in the catalog's order. Every write either ends before the barrier is passed, or begins after `revision`.
 */
export type WriteBarrier = {
  readonly revision: Revision;
  /** Resolves when no write that began before `revision` can commit any more. */
  passed(options?: CallOptions): Promise<void>;
  /** Describes the writes that keep the barrier from being passed, for operators. Undefined if there are none. */
  waitingFor(): string | undefined;
};

export type RaiseBarrier = (options?: CallOptions) => Promise<WriteBarrier>;

/** The writes that were running at one moment. */
export type WriteSnapshot = {
  /** Describes the writes that are still running, or returns undefined if all have ended. */
  running(): { readonly count: number; readonly oldestSinceMs: number } | undefined;
  /** Resolves when all writes in the snapshot have ended. */
  ended(options?: CallOptions): Promise<void>;
};

export class RunningWrites {
  readonly #clock: Clock;
  readonly #unknownMs: number;
  /** The running writes, oldest first. */
  readonly #writes = new CallTable<Write>();
  #nextId = 0;
  /** The monotonic time at which a commit last ended with an unknown outcome. */
  #unknownSinceMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, unknownMs }: { readonly clock: Clock; readonly unknownMs: number }) {
    this.#clock = clock;
    this.#unknownMs = unknownMs;
  }

  /** Registers a write. Call the returned function when the write has ended. */
  begin(): () => void {
    return this.#begin(false);
  }

  #begin(isCommit: boolean): () => void {
    const write = { sinceMs: this.#clock.wallMs(), isCommit, ended: Promise.withResolvers<void>() };
    const id = this.#nextId++;
    this.#writes.set(id, write);
    return () => {
      this.#writes.delete(id);
      write.ended.resolve();
    };
  }

  snapshot(): WriteSnapshot {
    const writes = this.#writes.entries();
    return {
      running: () => {
        const since = writes.flatMap(([id]) => this.#writes.get(id)?.sinceMs ?? []);
        if (this.#unknownLeftMs() > 0) since.push(this.#clock.wallMs() - this.#unknownMs + this.#unknownLeftMs());
        return since.length === 0 ? undefined : { count: since.length, oldestSinceMs: Math.min(...since) };
      },
      ended: async (options = {}) => {
        await allEnded(
          writes.map(([, write]) => write),
          options,
        );
        // A write that was cancelled may have sent a commit after the snapshot, which can still take effect.
        await allEnded(
          this.#writes.values().filter(({ isCommit }) => isCommit),
          options,
        );
        while (this.#unknownLeftMs() > 0) await this.#clock.sleep(this.#unknownLeftMs(), options);
      },
    };
  }

  /** The barrier for a catalog that only this process writes. */
  async raiseBarrier(kv: Kv, options: CallOptions = {}): Promise<WriteBarrier> {
    // The revision is read first, so that a write which is not in the snapshot began after it.
    const { revision } = await kv.status(options);
    const writes = this.snapshot();
    const waitingFor = () => {
      const running = writes.running();
      if (running === undefined) return undefined;
      return `running writes: ${running.count}, the oldest since ${new Date(running.oldestSinceMs).toISOString()}`;
    };
    return { revision, passed: (call) => writes.ended(call), waitingFor };
  }

  #unknownLeftMs(): number {
    return this.#unknownSinceMs + this.#unknownMs - this.#clock.monotonicMs();
  }

  /** Wraps the catalog so that its commits count as running writes. */
  track(kv: Kv): Kv {
    return withCommit(kv, async (commit, { signal } = {}) => {
      throwIfAborted(signal);
      const end = this.#begin(true);
      // The signal is not passed on, because the outcome matters even if the caller has stopped waiting.
      const outcome = kv.commit(commit);
      outcome.then(end, (error: unknown) => {
        if (isCopysetError(error, 'kv.unknown_outcome')) this.#unknownSinceMs = this.#clock.monotonicMs();
        end();
      });
      return await raceAbort(outcome, signal);
    });
  }
}

async function allEnded(writes: readonly Write[], { signal }: CallOptions): Promise<void> {
  await raceAbort(Promise.all(writes.map(({ ended }) => ended.promise)), signal);
}
