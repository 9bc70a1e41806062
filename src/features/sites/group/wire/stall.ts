/** Limits each wait for the other end of a connection. The duration of a whole transfer is never limited. */
import { raceAbort } from '../../../../base/async/abort.ts';
import { afterIteration, type Clock } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';

export type Patience = { readonly clock: Clock; readonly ms: number; readonly signal: AbortSignal | undefined };

/** Settles as `step` does. Rejects with `timeout` if that takes too long, and at once if the signal aborts. */
export async function unlessStalled<T>(step: Promise<T>, { clock, ms, signal }: Patience): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const giveUp = () => reject(new CopysetError('timeout', `nothing arrived for ${ms / 1000} s`));
  // After a pause of this process, timers fire first. The sockets are read once more before the wait ends.
  const cancel = clock.timer(ms, () => afterIteration(giveUp));
  step.then(resolve, reject);
  try {
    return await raceAbort(promise, signal);
  } finally {
    cancel();
  }
}

/** Yields the pieces of a stream. The time that the consumer needs does not count. The caller must close the stream. */
export async function* piecesOf(stream: AsyncIterable<Uint8Array>, patience: Patience): AsyncGenerator<Uint8Array> {
  const pieces = stream[Symbol.asyncIterator]();
  for (;;) {
    const next = await unlessStalled(pieces.next(), patience);
    if (next.done === true) return;
    yield next.value;
  }
}
