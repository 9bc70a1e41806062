/** A connection during its TLS handshake. It counts toward the limit of connections, and can be closed at any time. */
import type { Socket } from 'node:net';
import type { HttpConnection } from '../http-server.ts';

export class Handshake implements HttpConnection {
  readonly address: string;
  readonly sinceMs: number;
  readonly team = undefined;
  readonly isBusy = false;
  readonly finished = Promise.resolve();
  readonly #socket: Socket;

  constructor(socket: Socket, nowMs: number) {
    this.address = socket.remoteAddress ?? ''; // The address is undefined if the socket is already closed.
    this.sinceMs = nowMs;
    this.#socket = socket;
  }

  cut(): void {
    this.#socket.destroy();
  }

  /** No response can be sent before the handshake has ended. */
  evict(): void {
    this.cut();
  }
}
