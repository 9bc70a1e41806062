/** Keeps a short, regular task going during long work. */
import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';

/**
 * Runs `work`, and calls `task` every `periodMs` until it ends. A task that fails aborts the work. Neither is still
 * running when the result settles.
 */
export async function alongside<T>(
  work: (call: CallOptions) => Promise<T>,
  task: () => Promise<unknown>,
  { clock, periodMs, signal }: CallOptions & { readonly clock: Clock; readonly periodMs: number },
): Promise<T> {
  using stop = new LinkedAbort(signal);
  const working = work({ signal: stop.signal });
  const ended = Promise.allSettled([working]);
  try {
    while (!(await settlesWithin(ended, periodMs, { clock }))) await task();
  } catch (error) {
    stop.abort(error);
    await ended;
    throw error;
  }
  return await working;
}
