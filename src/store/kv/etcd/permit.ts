/**
 * One client of a store at a time has this permit, so that a hundred nodes do not all compare a member that has
 * restarted. This only saves work. Nothing goes wrong if two clients have the permit at once.
 */
import { anySignal, type CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { type Member, transact } from './member.ts';
import { deleteOf, putOf, readOf, unchangedSince } from './transaction.ts';

type PermitOptions = CallOptions & { readonly key: Uint8Array; readonly clock: Clock };

const pollMs = 200;
const renewEveryMs = 1_000;
const abandonedAfterMs = 3_000;

/** Waits until the key is absent or no longer renewed. Then it writes and renews the key until it is disposed of. */
export async function takePermit(via: Member, options: PermitOptions): Promise<AsyncDisposable> {
  const { key, clock } = options;
  await claim(via, options);
  const done = new AbortController();
  const renew = async (signal: AbortSignal) => {
    for (;;) {
      await clock.sleep(renewEveryMs, { signal });
      await transact(via, { success: [putOf(key)] }, {}).catch(throwIfBug);
    }
  };
  const renewing = renew(anySignal(done.signal, options.signal)).catch(throwIfBug);
  return {
    [Symbol.asyncDispose]: async () => {
      done.abort();
      await renewing;
      await transact(via, { success: [deleteOf(key)] }, {}).catch(throwIfBug);
    },
  };
}

async function claim(via: Member, { key, clock, signal }: PermitOptions): Promise<void> {
  for (let seen = { revision: 0, atMs: 0 }; ; await clock.sleep(pollMs, { signal })) {
    const { pages } = await transact(via, { success: [readOf({ key })] }, { signal });
    const revision = pages[0]?.records[0]?.revision ?? 0;
    if (revision !== seen.revision) seen = { revision, atMs: clock.monotonicMs() };
    if (revision !== 0 && clock.monotonicMs() - seen.atMs < abandonedAfterMs) continue;
    const transaction = { compare: [unchangedSince(key, revision)], success: [putOf(key)] };
    if ((await transact(via, transaction, { signal })).succeeded) return;
  }
}
