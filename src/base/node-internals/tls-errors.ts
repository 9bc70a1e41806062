/** Closes TLS connections that have failed after their handshake. */
import type { TLSSocket } from 'node:tls';

/**
 * Destroys the socket after any TLS error. Node would leave it open after an invalid record or a refused renegotiation,
 * and after an invalid record it keeps all further input in memory. A node:https server needs this function only if it
 * has a listener for `clientError`.
 */
export function closeOnError(socket: TLSSocket): void {
  onTlsError(socket, () => socket.destroy());
}

/** A socket from `new TLSSocket` reports some errors only with the undocumented event `_tlsError`. */
export function onTlsError(socket: TLSSocket, listener: (error: NodeJS.ErrnoException) => void): void {
  for (const event of ['error', '_tlsError']) socket.on(event, listener);
}
