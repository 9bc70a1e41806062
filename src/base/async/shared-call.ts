/** Lets concurrent callers share a read without getting an old result. */

import { runForTeam, serverTeam } from '../teams/current-team.ts';
import { type CallOptions, raceAbort, throwIfAborted } from './abort.ts';

type Run<T> = { readonly result: Promise<T>; readonly abandoned: AbortController; callers: number };

/**
 * Returns a function that runs `work`, one run at a time. A caller never joins a run that has begun, because that run
 * may have missed what the caller has just written. It shares the next one. A run is aborted when its last caller has
 * left. It counts as the server's work, because its callers may belong to several teams.
 */
export function shareNextCall<T>(work: (options: CallOptions) => Promise<T>): (options: CallOptions) => Promise<T> {
  let previous: Promise<unknown> = Promise.resolve();
  let next: Run<T> | undefined;
  const schedule = (): Run<T> => {
    const abandoned = new AbortController();
    const result = previous.then(() => {
      next = undefined;
      return runForTeam(serverTeam, () => work({ signal: abandoned.signal }));
    });
    previous = result.catch(() => undefined);
    return { result, abandoned, callers: 0 };
  };
  return async ({ signal }) => {
    throwIfAborted(signal);
    next ??= schedule();
    const run = next;
    run.callers += 1;
    try {
      return await raceAbort(run.result, signal);
    } finally {
      run.callers -= 1;
      if (run.callers === 0 && run !== next && signal?.aborted === true) run.abandoned.abort(signal.reason);
    }
  };
}
