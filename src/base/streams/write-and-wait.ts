/** Writes to a client and waits for the result. */
import type { Writable } from 'node:stream';
import { CopysetError } from '../errors.ts';

/**
 * Resolves when the caller may reuse `bytes`. Rejects with `request.aborted` if the client has disconnected. Writes to
 * a lost connection fail at once, so a loop that ignored their errors would never let the event `close` happen.
 */
export function writeAndWait(stream: Writable, bytes: Uint8Array): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  stream.write(bytes, (cause) => {
    if (cause) reject(new CopysetError('request.aborted', 'the client disconnected', { cause }));
    else resolve();
  });
  return promise;
}
