/** Vitest keeps the real timers for its waits. These replacements poll on virtual time. */
import { expect, vi } from 'vitest';
import { after, sleep } from '../scheduler.ts';

type Patience = { readonly timeout?: number; readonly interval?: number; readonly message?: string };

/** Repeats the attempt until it succeeds, and rejects with its last error if the time is over before that. */
async function waitFor<T>(attempt: () => T | Promise<T>, patience: Patience | number = {}): Promise<T> {
  const { timeout = 20_000, interval = 50 } = typeof patience === 'number' ? { timeout: patience } : patience;
  const failure = new Error(`A wait has failed after ${timeout} ms of virtual time.`);
  const limit = Promise.withResolvers<never>();
  const timer = after(timeout, () => limit.reject(failure));
  for (;;) {
    const [result] = await Promise.race([Promise.allSettled([Promise.try(attempt)]), limit.promise]);
    if (result.status === 'fulfilled') {
      timer.cancel();
      return result.value;
    }
    failure.cause = result.reason;
    await Promise.race([sleep(interval), limit.promise]);
  }
}

/** Unlike in `waitFor`, an error ends the wait. */
async function waitUntil<T>(read: () => T | Promise<T>, patience?: Patience | number): Promise<T> {
  const result = await waitFor(async () => {
    const [settled] = await Promise.allSettled([Promise.try(read)]);
    expect(settled.status === 'rejected' || settled.value).toBeTruthy();
    return settled;
  }, patience);
  if (result.status === 'rejected') throw result.reason;
  return result.value;
}

function poll(read: () => unknown, patience?: Patience, { isNegated = false } = {}): object {
  const match = async (matcher: string, args: unknown[]) => {
    const plain = expect(await read(), patience?.message);
    const assertion = isNegated ? plain.not : plain;
    Reflect.get(assertion, matcher).apply(assertion, args);
  };
  const get = (_: object, name: string) =>
    name === 'not'
      ? poll(read, patience, { isNegated: true })
      : (...args: unknown[]) => waitFor(() => match(name, args), patience);
  return new Proxy({}, { get });
}

export function installWaits(): void {
  Object.assign(expect, { poll });
  Object.assign(vi, { waitFor, waitUntil });
}
