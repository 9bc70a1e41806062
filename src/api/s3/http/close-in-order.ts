/** Ends a connection on which the server has nothing more to say. */
import type { Socket } from 'node:net';
import type { Clock } from '../../../base/clock.ts';
import type { S3Limits } from '../limits.ts';

/**
 * Sends all pending writes, and closes the socket when the client has closed its side, or `lingerMs` later. The caller
 * must go on reading, and drop what arrives.
 *
 * A TLS client answers the server's end with an alert, to which a closed socket would reply with a reset. The client
 * then sends no FIN, so a balancer that sees only the client's packets, such as LVS, still counts the connection.
 */
export function closeInOrder(
  socket: Socket,
  { clock, limits }: { readonly clock: Clock; readonly limits: Pick<S3Limits, 'lingerMs'> },
): void {
  if (!socket.writable) return;
  socket.end(() => {
    if (socket.destroyed) return;
    const cancel = clock.timer(limits.lingerMs, () => socket.destroy());
    socket.once('close', cancel);
  });
}
