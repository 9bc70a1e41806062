/**
 * Lets a loop poll something that may be slow, without waiting long for it. A call that outlasts its caller goes on,
 * and the next caller with the same key gets its result. So there is one call at a time for each key.
 */
import { type Clock, settlesWithin } from '../clock.ts';
import type { CallOptions } from './abort.ts';

type Call<T> = { readonly result: Promise<T>; endedMs?: number };

/** A result that no caller has fetched is outdated after this time. */
const keepMs = 5_000;

export class SlowCalls<Key, T> {
  readonly #clock: Clock;
  readonly #calls = new Map<Key, Call<T>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Settles like the call for this key, which is started with `start` if there is none. Resolves with `pending` if the
   * call has not ended after `waitMs`.
   */
  async poll(
    key: Key,
    start: () => Promise<T>,
    { waitMs, signal }: CallOptions & { readonly waitMs: number },
  ): Promise<T | 'pending'> {
    const clock = this.#clock;
    for (const [each, { endedMs = Infinity }] of this.#calls)
      if (clock.monotonicMs() - endedMs > keepMs) this.#calls.delete(each);
    const call = this.#calls.get(key) ?? this.#start(key, start());
    if (!(await settlesWithin(call.result, waitMs, { clock, signal }))) return 'pending';
    if (this.#calls.get(key) === call) this.#calls.delete(key);
    return call.result;
  }

  #start(key: Key, result: Promise<T>): Call<T> {
    const call: Call<T> = { result };
    const end = () => {
      call.endedMs = this.#clock.monotonicMs();
    };
    result.then(end, end);
    this.#calls.set(key, call);
    return call;
  }
}
