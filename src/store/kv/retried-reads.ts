/**
 * Wraps a `Kv` so that it repeats the calls that its database has not answered. A job that reads the catalog for hours
 * must not start over because of an election or a moment of overload.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import { type Kv, withCommit } from './kv.ts';

/** The pauses between attempts add up to about a minute, which outlasts the failover of a database. */
const pausesMs = [100, 200, 500, 1_000, 2_000, 4_000, 8_000, 15_000, 30_000];
/** Each confirmation costs a pass over the catalog, and none succeeds for the reads before a lossy failover. */
const confirmationPausesMs = [1_000, 5_000];
const unanswered = ['kv.unreachable', 'kv.unknown_outcome', 'timeout', 'busy', 'not_serving'] as const;

/** Repeats a call while the database does not answer. The call must be harmless if it takes effect twice. */
export async function untilAnswered<T>(
  call: () => Promise<T>,
  clock: Clock,
  { signal }: CallOptions = {},
  pauses = pausesMs,
): Promise<T> {
  for (const pauseMs of pauses) {
    try {
      return await call();
    } catch (error) {
      if (signal?.aborted || !isCopysetError(error, ...unanswered)) throw error;
    }
    await clock.sleep(pauseMs, { signal });
  }
  return call();
}

export type RetriedKv = Wrapper<Kv> & {
  /**
   * Resolves with the incarnation in which the view was first used, and rejects with `conflict` if there is another by
   * now. A job calls this before it declares its commits complete, because a failover need not make any read fail.
   */
  readonly requireSameIncarnation: (options?: CallOptions) => Promise<string>;
};

/**
 * Returns a view of the store that repeats a read if the database did not answer. Commits are never repeated. If the
 * database returns with another incarnation, it may have lost what the job has read or written. That read and all later
 * ones then reject with `conflict`, so each run of a job needs its own view.
 */
export function withRetriedReads(kv: Kv, clock: Clock): RetriedKv {
  const incarnations = new Set<string>();
  const throwIfChanged = () => {
    if (incarnations.size <= 1) return;
    throw new CopysetError('conflict', "The catalog's database has failed over, and may have lost recent changes", {
      details: { hint: 'run the job again' },
    });
  };
  const requireSameIncarnation = async (options?: CallOptions) => {
    const { incarnation } = await untilAnswered(() => kv.status(options), clock, options);
    incarnations.add(incarnation);
    throwIfChanged();
    return incarnation;
  };
  const retried = async <T>(read: () => Promise<T>, options?: CallOptions) => {
    if (incarnations.size === 0) await requireSameIncarnation(options);
    let attempts = 0;
    const attempt = () => {
      attempts += 1;
      return read();
    };
    const result = await untilAnswered(attempt, clock, options);
    if (attempts > 1) await requireSameIncarnation(options);
    throwIfChanged();
    return result;
  };
  return {
    requireSameIncarnation,
    limits: kv.limits,
    commit: async (commit, options) => {
      if (incarnations.size === 0) await requireSameIncarnation(options);
      return kv.commit(commit, options);
    },
    trim: kv.trim.bind(kv),
    verify: kv.verify.bind(kv),
    confirmReads: (since, options) => {
      const confirm = async () => {
        // This cheap read waits for the end of an outage.
        await retried(() => kv.status(options), options);
        await kv.confirmReads(since, options);
      };
      return untilAnswered(confirm, clock, options, confirmationPausesMs);
    },
    close: kv.close.bind(kv),
    get: (key, options) => retried(() => kv.get(key, options), options),
    range: (query, options) => retried(() => kv.range(query, options), options),
    changes: (after, limit, options) => retried(() => kv.changes(after, limit, options), options),
    status: (options) => retried(() => kv.status(options), options),
  };
}

/** Returns a view that repeats commits too. Each of them must be harmless if it takes effect twice. */
export function withRepeatedCommits(kv: RetriedKv, clock: Clock): Kv {
  return withCommit(kv, async (commit, options) => {
    let attempts = 0;
    const attempt = () => {
      attempts += 1;
      return kv.commit(commit, options);
    };
    const result = await untilAnswered(attempt, clock, options);
    if (attempts > 1) await kv.requireSameIncarnation(options);
    return result;
  });
}
