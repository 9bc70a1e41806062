/**
 * A record that seems absent may only be damaged, or missing from one member of etcd. Whatever deletes for lack of a
 * record therefore calls `Kv.confirmReads` first. That costs a pass over the catalog, so these helpers share one call
 * between many deletions. See docs/design/catalog-damage.md.
 */

import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { once } from '../../base/collections/memoize.ts';
import { isCopysetError } from '../../base/errors.ts';
import { runForTeam, serverTeam } from '../../base/teams/current-team.ts';
import type { Kv } from '../kv/kv.ts';

/**
 * Call this before the first read, and the returned function after the last one. Further calls of that function get
 * the result of the first.
 */
export async function beginReads(kv: Kv, call: CallOptions): Promise<() => Promise<void>> {
  const options = { signal: call.signal };
  const { revision } = await kv.status(options);
  return once(() => kv.confirmReads(revision, options));
}

export async function readConfirmed<T>(kv: Kv, read: () => Promise<T>, call: CallOptions): Promise<T> {
  const confirm = await beginReads(kv, call);
  const result = await read();
  await confirm();
  return result;
}

/**
 * Returns a test of whether the record with an id is really gone. Use it for one round of a job, and only for records
 * that seem to be gone. All its answers share one confirmation.
 */
export function absenceCheck<Id>(
  kv: Kv,
  list: () => Promise<readonly { readonly id: Id }[]>,
  call: CallOptions,
): (id: Id) => Promise<boolean> {
  let confirmed: ReturnType<typeof list> | undefined;
  return async (id) => {
    confirmed ??= readConfirmed(kv, list, call);
    // The second list has the records that were created since the first one.
    return ![...(await confirmed), ...(await list())].some((record) => record.id === id);
  };
}

const reusedPerTimeTaken = 9;
/** A failure that says nothing about the records is reused for at most this long. */
const maxRetryMs = 1_000;

/**
 * For a job that deletes continuously, and so has no batch to confirm. It awaits `ensure`, and then reads again or
 * commits with expectations. A result is reused, so that confirmations take at most a tenth of the time.
 */
export class RecentConfirmation {
  readonly #kv: Kv;
  readonly #clock: Clock;
  #last: Promise<void> = Promise.resolve();
  #expiresMs = Number.NEGATIVE_INFINITY;

  constructor({ kv, clock }: { readonly kv: Kv; readonly clock: Clock }) {
    this.#kv = kv;
    this.#clock = clock;
  }

  ensure(call: CallOptions): Promise<void> {
    if (this.#clock.monotonicMs() >= this.#expiresMs) this.#last = runForTeam(serverTeam, () => this.#confirm(call));
    return raceAbort(this.#last, call.signal);
  }

  async #confirm(call: CallOptions): Promise<void> {
    const beganMs = this.#clock.monotonicMs();
    this.#expiresMs = Number.POSITIVE_INFINITY;
    let maxReuseMs = Number.POSITIVE_INFINITY;
    try {
      const confirm = await beginReads(this.#kv, call);
      await confirm();
    } catch (error) {
      if (!isCopysetError(error, 'catalog.damaged')) maxReuseMs = call.signal?.aborted === true ? 0 : maxRetryMs;
      throw error;
    } finally {
      const nowMs = this.#clock.monotonicMs();
      this.#expiresMs = nowMs + Math.min(maxReuseMs, reusedPerTimeTaken * (nowMs - beganMs));
    }
  }
}
