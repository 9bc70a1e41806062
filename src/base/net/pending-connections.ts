/**
 * The connections of a listener whose handshake has not ended. Anyone can open them, so their number and their time are
 * limited. When there are too many, an old one is closed rather than the new one refused; otherwise idle connections
 * could lock out the real nodes or sites.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../clock.ts';
import { CopysetError } from '../errors.ts';

export const maxPendingConnections = 512;

/** The object of a protocol that wraps a socket, and through which the socket must be closed from then on. */
type Connection = { onClose: (reason: CopysetError) => void; close(reason: CopysetError): void };

export type PendingConnection = {
  /** Aborts when the connection is closed before it has been admitted. */
  readonly signal: AbortSignal;
  /** Reports that a connection has taken over the socket. By default, the peer has proved that it has the secret. */
  becomes(connection: Connection, options?: { readonly hasSecret: boolean }): void;
  /** Ends the limits for this connection. */
  admit(): void;
};

type Entry = { readonly address: string; hasSecret: boolean; readonly close: () => void };

export class PendingConnections {
  readonly #clock: Clock;
  readonly #handshakeMs: number;
  /** In the order of their arrival. */
  readonly #entries = new Set<Entry>();

  constructor(clock: Clock, handshakeMs: number) {
    this.#clock = clock;
    this.#handshakeMs = handshakeMs;
  }

  add(socket: Socket): PendingConnection {
    if (this.#entries.size >= maxPendingConnections) this.#leastPromising()?.close();
    const abort = new AbortController();
    let connection: Connection | undefined;
    const admit = () => {
      this.#entries.delete(entry);
      stopTimer();
    };
    const close = () => {
      admit();
      abort.abort();
      if (connection === undefined) socket.destroy();
      else connection.close(new CopysetError('closed', 'the handshake was not completed'));
    };
    const entry: Entry = { address: socket.remoteAddress ?? '', hasSecret: false, close };
    const stopTimer = this.#clock.timer(this.#handshakeMs, close);
    this.#entries.add(entry);
    socket.once('close', close);
    const becomes = (successor: Connection, { hasSecret } = { hasSecret: true }) => {
      socket.off('close', close);
      connection = successor;
      connection.onClose = close;
      entry.hasSecret = hasSecret;
      if (abort.signal.aborted) close();
    };
    return { signal: abort.signal, becomes, admit };
  }

  closeAll(): void {
    for (const { close } of this.#entries) close();
  }

  /** Among the connections without the secret, the oldest one from the address that has the most. */
  #leastPromising(): Entry | undefined {
    const strangers = this.#entries.values().filter(({ hasSecret }) => !hasSecret);
    let most: Entry[] = [];
    for (const group of Map.groupBy(strangers, ({ address }) => address).values()) {
      if (group.length > most.length) most = group;
    }
    return most[0] ?? this.#entries.values().next().value;
  }
}
