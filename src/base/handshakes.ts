/**
 * Limits the TLS handshakes that one turn of the event loop works on. Each costs about a millisecond, and thousands of
 * clients can send their messages at the same moment. So only a few of their sockets are read at a time: the newest
 * ones, and some of the others in rotation. A silent client thus holds no place for which another one must wait.
 */
import type { Server, Socket } from 'node:net';
import { systemClock } from './clock.ts';
import { setReading, socketBelow } from './socket-handle.ts';

/** The connections that may wait to be accepted. Node's default is 511, and Linux allows `net.core.somaxconn`. */
export const listenBacklog = 4096;

const socketsPerGroup = 16;
const rotationMs = 2;

/** Applies the limit to a server of node:tls or node:https. */
export function paceHandshakes(server: Server): void {
  const handshakes = new Handshakes();
  server.on('connection', (socket) => handshakes.begin(socket));
  server.prependListener('secureConnection', (secure: Socket) => handshakes.end(socketBelow(secure)));
}

export class Handshakes {
  readonly #newest = new Set<Socket>();
  readonly #inTurn = new Set<Socket>();
  /** The sockets that are not read, in the order of their turns. */
  readonly #waiting = new Set<Socket>();
  #isRotating = false;

  begin(socket: Socket): void {
    this.#newest.add(socket);
    socket.once('close', () => this.end(socket));
    // A new TLS socket starts to read in the next tick, even if it was stopped before.
    process.nextTick(() => this.#makeRoom());
  }

  end(socket: Socket): void {
    this.#newest.delete(socket);
    this.#inTurn.delete(socket);
    if (this.#waiting.delete(socket) && !socket.destroyed) setReading(socket, true);
  }

  #makeRoom(): void {
    if (this.#newest.size <= socketsPerGroup) return;
    this.#move(1, this.#newest, this.#waiting);
    if (!this.#isRotating) this.#rotate();
  }

  #rotate(): void {
    this.#move(socketsPerGroup, this.#inTurn, this.#waiting);
    this.#move(socketsPerGroup, this.#waiting, this.#inTurn);
    this.#isRotating = this.#waiting.size > 0;
    if (this.#isRotating) systemClock.timer(rotationMs, () => this.#rotate());
  }

  #move(count: number, from: Set<Socket>, to: Set<Socket>): void {
    for (const socket of from.values().take(count)) {
      from.delete(socket);
      to.add(socket);
      if (!socket.destroyed) setReading(socket, to !== this.#waiting);
    }
  }
}
