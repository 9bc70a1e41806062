/**
 * Limits the TLS handshakes that one iteration of the event loop works on. Each costs about a millisecond, and
 * thousands of clients can send their messages at the same moment. So once enough handshakes have done work, the other
 * sockets are not read for the rest of the iteration. Silent sockets do not count.
 *
 * Node does not report the first step of TLS 1.2, and stopping a socket takes time too. So only some hundred sockets
 * are read at all: those that have last connected or done work, and the others in rotation.
 */
import type { Server, Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { afterIteration, systemClock } from '../clock.ts';
import { setReading, socketBelow } from '../node-internals/socket-handle.ts';
import { closeOnError } from '../node-internals/tls-errors.ts';
import { KiB } from '../units.ts';

/** The connections that may wait to be accepted. Node's default is 511, and Linux allows `net.core.somaxconn`. */
export const listenBacklog = 4096;

const handshakesPerIteration = 32;
const newestSockets = 16;
const socketsPerRotation = 256;
const rotationMs = 10;
/** OpenSSL accepts a hello of 128 KiB in records of one byte each, which takes as long as 30 handshakes. */
const maxHandshakeBytes = 64 * KiB;

/** Applies the limit to a server of node:tls or node:https, and closes its connections after any error of TLS. */
export function paceHandshakes(server: Server): void {
  const handshakes = new Handshakes();
  server.on('connection', (socket) => handshakes.begin(socket));
  server.on('keylog', (_: Buffer, secure: Socket) => handshakes.noteWork(socketBelow(secure)));
  server.prependListener('secureConnection', (secure: TLSSocket) => {
    handshakes.end(socketBelow(secure));
    // TLS 1.2 would let a client begin another handshake, which neither this limit nor the connection's budget sees.
    secure.disableRenegotiation();
    closeOnError(secure);
  });
}

export class Handshakes {
  readonly #newest = new Set<Socket>();
  readonly #inRotation = new Set<Socket>();
  /** The sockets that are not read, in the order in which they will be read again. */
  readonly #waiting = new Set<Socket>();
  /** The sockets that have done work in this iteration of the event loop, and those that are stopped until it ends. */
  readonly #worked = new Set<Socket>();
  readonly #stopped = new Set<Socket>();
  #isRotating = false;
  #isWatching = false;
  /** Whether sockets were stopped since the last rotation. They then keep their places. */
  #wasBusy = false;

  begin(socket: Socket): void {
    socket.once('close', () => this.#forget(socket));
    this.#addNewest(socket);
    if (!this.#isWatching) this.#closeOversized();
  }

  /** Call this when the handshake computes its keys. */
  noteWork(socket: Socket): void {
    if (this.#inRotation.delete(socket)) this.#addNewest(socket);
    if (this.#worked.has(socket)) return;
    if (this.#worked.size === 0) afterIteration(() => this.#endIteration());
    if (this.#worked.add(socket).size < handshakesPerIteration) return;
    this.#wasBusy = true;
    for (const other of this.#newest.union(this.#inRotation).difference(this.#worked)) {
      this.#stopped.add(other);
      if (!other.destroyed) setReading(other, false);
    }
  }

  end(socket: Socket): void {
    this.#forget(socket);
    this.noteWork(socket);
  }

  #forget(socket: Socket): void {
    if ((this.#waiting.has(socket) || this.#stopped.has(socket)) && !socket.destroyed) setReading(socket, true);
    for (const group of [this.#newest, this.#inRotation, this.#waiting, this.#stopped]) group.delete(socket);
  }

  /** Node does not report the reads of a handshake, so a timer has to count their bytes. */
  #closeOversized(): void {
    const reading = [...this.#newest, ...this.#inRotation];
    for (const socket of reading) if (socket.bytesRead > maxHandshakeBytes) socket.destroy();
    this.#isWatching = reading.length + this.#waiting.size > 0;
    if (this.#isWatching) systemClock.timer(rotationMs, () => this.#closeOversized());
  }

  #endIteration(): void {
    for (const socket of this.#stopped) if (!this.#waiting.has(socket) && !socket.destroyed) setReading(socket, true);
    this.#stopped.clear();
    this.#worked.clear();
  }

  #addNewest(socket: Socket): void {
    this.#newest.add(socket);
    // A new TLS socket starts to read in the next tick, even if it was stopped before.
    process.nextTick(() => this.#trimNewest());
  }

  #trimNewest(): void {
    if (this.#newest.size <= newestSockets) return;
    this.#move(1, this.#newest, this.#waiting);
    if (!this.#isRotating) this.#rotate();
  }

  #rotate(): void {
    const excess = this.#inRotation.size + this.#waiting.size - socketsPerRotation;
    if (excess > 0 && !this.#wasBusy) this.#move(excess, this.#inRotation, this.#waiting);
    this.#wasBusy = false;
    if (this.#worked.size < handshakesPerIteration)
      this.#move(socketsPerRotation - this.#inRotation.size, this.#waiting, this.#inRotation);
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
