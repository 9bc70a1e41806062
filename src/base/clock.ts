/** Clocks and deadlines. Use monotonic time for durations and deadlines; wall time can jump. */

import { abortedError, type CallOptions, LinkedAbort, raceAbort } from './async/abort.ts';
import { CopysetError } from './errors.ts';

export type Clock = {
  /** Milliseconds since the epoch, UTC; can jump. */
  wallMs(): number;
  /** Milliseconds since an arbitrary moment; never decreases. */
  monotonicMs: () => number;
  /** Resolves after `ms`; rejects with `request.aborted` at once when the signal aborts. */
  sleep(ms: number, options?: CallOptions): Promise<void>;
  /** Calls `act` after `ms`, unless the returned function is called first. */
  timer(ms: number, act: () => void): () => void;
};

/** The clocks of two nodes agree if they differ by at most this. That leaves clients 10 of the 15 minutes of S3. */
export const maxNodeSkewMs = 5 * 60_000;

function sleepByTimer(ms: number, { signal }: CallOptions = {}): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(abortedError(signal));
    const timer = setTimeout(() => {
      signal?.removeEventListener('abort', onAbort);
      resolve();
    }, ms);
    const onAbort = () => {
      clearTimeout(timer);
      reject(abortedError(signal as AbortSignal));
    };
    signal?.addEventListener('abort', onAbort);
  });
}

export const systemClock: Clock = {
  wallMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  sleep: sleepByTimer,
  timer: (ms, act) => {
    const timer = setTimeout(act, ms);
    return () => clearTimeout(timer);
  },
};

/** Whether the clock measures durations with the system's clock, whatever its date is. */
export function isRealTime(clock: Pick<Clock, 'monotonicMs'>): boolean {
  return clock.monotonicMs === systemClock.monotonicMs;
}

/** Runs `act` after the I/O callbacks of the current event loop iteration, to handle several events together. */
export function afterIteration(act: () => void): void {
  setImmediate(act);
}

/**
 * A wall clock that ignores later changes of the system time. Use it to compute ages, not to show times to people.
 */
export function steadyClock(clock: Clock): Clock {
  const offsetMs = clock.wallMs() - clock.monotonicMs();
  return withWallClock(clock, () => offsetMs + clock.monotonicMs());
}

/** The same clock with another source of the date. */
export function withWallClock(clock: Clock, wallMs: () => number): Clock {
  return {
    wallMs,
    monotonicMs: isRealTime(clock) ? systemClock.monotonicMs : clock.monotonicMs.bind(clock),
    sleep: clock.sleep.bind(clock),
    timer: clock.timer.bind(clock),
  };
}

/**
 * Whether a recorded time is so far in the future that one of the two clocks was wrong. Its age is then unknown, and a
 * cleanup that waited for it might wait for years.
 */
export function isMisdated(atMs: number, clock: Clock): boolean {
  return atMs > clock.wallMs() + 3_600_000;
}

/** Whether `work` settles within `ms`. Rejects only if the signal aborts. `work` is never cancelled. */
export async function settlesWithin(
  work: Promise<unknown>,
  ms: number,
  { clock, signal }: CallOptions & { readonly clock: Pick<Clock, 'timer'> },
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const settled = () => resolve(true);
  work.then(settled, settled);
  const cancel = clock.timer(ms, () => resolve(false));
  try {
    return await raceAbort(promise, signal);
  } finally {
    cancel();
  }
}

/** A signal that aborts when a time limit expires. Call `abort` to abort it earlier for another reason. */
export type Deadline = Disposable & { readonly signal: AbortSignal; abort(reason: unknown): void };

/**
 * Creates a deadline that aborts with `timeout` after `ms`, or when `signal` aborts. Dispose of the deadline (`using`)
 * to release its timer and listener.
 */
export function deadline(clock: Clock, ms: number, what: string, { signal }: CallOptions = {}): Deadline {
  const cancel = clock.timer(ms, () =>
    expired.abort(new CopysetError('timeout', `${what} did not finish within ${ms} ms`)),
  );
  const expired = new LinkedAbort(signal, cancel);
  return expired;
}

/** Works like `deadline`, but each call of `renew` starts the time again. */
export function idleDeadline(
  clock: Clock,
  ms: number,
  what: string,
  { signal }: CallOptions = {},
): Deadline & { readonly renew: () => void } {
  const expire = () => expired.abort(new CopysetError('timeout', `${what} made no progress for ${ms} ms`));
  let cancel = clock.timer(ms, expire);
  const expired = new LinkedAbort(signal, () => cancel());
  const renew = () => {
    cancel();
    if (!expired.signal.aborted) cancel = clock.timer(ms, expire);
  };
  return Object.assign(expired, { renew });
}

/** Unlike the timers of a clock, this one does not keep the process alive. */
export function ifStillRunningAfter(ms: number, act: () => void): void {
  setTimeout(act, ms).unref();
}
