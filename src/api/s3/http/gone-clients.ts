/**
 * Ends the requests of clients that have gone, in whatever queue they wait.
 *
 * A client that closes its connection looks like one that has only finished sending and still wants its response. So
 * such a client gets `100 Continue`, which it must ignore (RFC 9110, section 15.2). If it has gone, its kernel answers
 * with a reset. The next write then fails and closes the socket, which cancels the request.
 */
import type { Socket } from 'node:net';
import { descriptorOf } from '../../../base/node-internals/socket-handle.ts';
import { libc } from '../../../base/os/libc.ts';

/** A request whose response has not begun. */
export type Unanswered = {
  readonly socket: Socket;
  /** HTTP/1.0 has no such responses. */
  readonly allowsInterim: boolean;
};

export const probeEveryMs = 100;
/** A client that cannot be asked counts as gone after this many rounds. */
const roundsWithoutProbe = 10;

export class GoneClients {
  /** The number of earlier rounds in which the client of a request had stopped sending. */
  readonly #rounds = new WeakMap<Unanswered, number>();

  /** Call this every `probeEveryMs`. */
  probe(requests: readonly Unanswered[]): void {
    if (requests.length === 0) return;
    // Node.js does not notice the end of a socket from which it is not reading, as during the wait of an upload.
    const hasHungUp = libc?.hasHungUp(requests.map(({ socket }) => descriptorOf(socket)));
    for (const [at, request] of requests.entries())
      if (hasHungUp?.[at] === true || request.socket.readableEnded) this.#probeOne(request);
  }

  #probeOne(request: Unanswered): void {
    const { socket, allowsInterim } = request;
    const round = (this.#rounds.get(request) ?? 0) + 1;
    this.#rounds.set(request, round);
    if (!socket.writable || socket.writableLength > 0) return;
    // The pauses double, because some clients accept only a few interim responses.
    if (allowsInterim && Number.isInteger(Math.log2(round))) socket.write('HTTP/1.1 100 Continue\r\n\r\n');
    if (!allowsInterim && round >= roundsWithoutProbe) socket.destroy();
  }
}
