/**
 * Turns accepted sockets into authenticated ones. `PendingConnections` limits the number and the duration of
 * handshakes.
 */
import type { Socket } from 'node:net';
import { TLSSocket, type TLSSocketOptions } from 'node:tls';
import { type Clock, settlesWithin } from '../../../../base/clock.ts';
import { Handshakes } from '../../../../base/net/handshakes.ts';
import { type PendingConnection, PendingConnections } from '../../../../base/net/pending-connections.ts';
import { closeOnError } from '../../../../base/node-internals/tls-errors.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { fixedBytes, frameKinds } from '../../../../store/rpc/frames.ts';
import { identityInTicket } from './block-protocol.ts';
import { newSecureContext } from './protocol.ts';

/**
 * The time between the starts of two reads of the keys is a multiple of what a read takes. Strangers can cause these
 * reads, but every new connection waits for one, and so does the client whose request it will carry.
 */
const refreshInterval = { factor: 4, minMs: 5, maxMs: 50 };

/** What the other end of a connection has proven to know. */
export type Proof = { readonly identity: string; readonly key: Uint8Array };

type GateOptions = {
  readonly clock: Clock;
  readonly log: Log;
  readonly handshakeMs: number;
  readonly findKey: (identity: string) => Uint8Array | undefined;
  readonly refreshKeys: () => Promise<void>;
  readonly onSecure: (socket: TLSSocket, proof: Proof) => void;
  /** Takes a block connection, whose caller has not proven its identity yet. It is undefined for another version. */
  readonly onAttach: (socket: Socket, identity: string | undefined, pending: PendingConnection) => void;
};

export class Gate {
  readonly #options: GateOptions;
  readonly #secureContext = newSecureContext();
  readonly #handshakes = new Handshakes();
  readonly #pendingConnections: PendingConnections;
  /** Resolves when the next refresh may start. */
  #pause: Promise<unknown> = Promise.resolve();
  /** The refresh that has not started yet. All connections that arrive before it starts wait for it. */
  #nextRefresh: Promise<void> | undefined;

  constructor(options: GateOptions) {
    this.#options = options;
    this.#pendingConnections = new PendingConnections(options.clock, options.handshakeMs);
  }

  /** The socket must be paused. Never rejects. */
  async admit(socket: Socket): Promise<void> {
    const { clock, handshakeMs } = this.#options;
    const pending = this.#pendingConnections.add(socket);
    // Errors need no handling, because a `close` event follows each one.
    socket.on('error', () => undefined);
    // The keys that are already known must keep working while the catalog does not answer.
    await settlesWithin(this.#refresh(), handshakeMs / 10, { clock });
    if (socket.destroyed) return;
    // Node fails a socket whose reads somebody else has started, so they must begin before `Handshakes` takes over.
    socket.read(0);
    this.#handshakes.begin(socket);
    socket.once('data', (first: Buffer) => {
      if (first[0] === frameKinds.attach) return this.#readAttach(socket, pending, first);
      socket.pause().unshift(first);
      this.#startTls(socket, pending);
    });
    socket.resume();
  }

  close(): void {
    this.#pendingConnections.closeAll();
  }

  /** The caller sends nothing after its first frame, so the socket has no unread bytes when it changes threads. */
  #readAttach(socket: Socket, pending: PendingConnection, bytes: Buffer): void {
    if (bytes.byteLength < fixedBytes + (bytes[1] ?? 0)) {
      socket.once('data', (more: Buffer) => this.#readAttach(socket, pending, Buffer.concat([bytes, more])));
      return;
    }
    this.#handshakes.end(socket);
    this.#options.onAttach(socket, identityInTicket(bytes.subarray(fixedBytes), this.#options.findKey), pending);
  }

  /** The listener has no certificate, so the handshake succeeds only with a known key. */
  #startTls(socket: Socket, pending: PendingConnection): void {
    let proof: Proof | undefined;
    const pskCallback = (_: unknown, identity: string) => {
      const key = this.#options.findKey(identity);
      proof = key && { identity, key };
      return key ?? null;
    };
    const options = { isServer: true, secureContext: this.#secureContext, pskCallback };
    const secure = new TLSSocket(socket, options as TLSSocketOptions);
    closeOnError(secure);
    this.#handshakes.noteWork(socket);
    secure.on('keylog', () => this.#handshakes.noteWork(socket));
    secure.once('secure', () => {
      this.#handshakes.end(socket);
      if (proof === undefined || !secure.isSessionReused()) return void secure.destroy();
      pending.admit();
      this.#options.onSecure(secure, proof);
    });
  }

  #refresh(): Promise<void> {
    const { clock, log, refreshKeys } = this.#options;
    this.#nextRefresh ??= this.#pause.then(() => {
      this.#nextRefresh = undefined;
      const beganAtMs = clock.monotonicMs();
      const done = refreshKeys().catch((error: unknown) => log.debug('Cannot read the keys of other sites', { error }));
      this.#pause = done.then(() => clock.sleep(pauseAfter(clock.monotonicMs() - beganAtMs)));
      return done;
    });
    return this.#nextRefresh;
  }
}

function pauseAfter(tookMs: number): number {
  const { factor, minMs, maxMs } = refreshInterval;
  const intervalMs = Math.min(maxMs, Math.max(minMs, factor * tookMs));
  return Math.max(0, intervalMs - tookMs);
}
