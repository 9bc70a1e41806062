/**
 * The HTTP server of the S3 API. It uses raw sockets that share a read buffer, parses heads with llhttp and usually
 * sends a response with one write. node:http would need twice the CPU time for downloads and small requests.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type TLSSocket, Server as TlsServer } from 'node:tls';
import { startTogether } from '../../../../base/async/gather.ts';
import { newQueues } from '../admission.ts';
import { HttpDate } from '../http-date.ts';
import {
  contextOptions,
  endpointsOf,
  type HttpConnection,
  type HttpServer,
  type HttpServerOptions,
  Listener,
  tlsOptions,
} from '../http-server.ts';
import { encryptedSocket, plainSocket } from './client-socket.ts';
import { type SharedState, SocketConnection } from './connection.ts';
import { Llhttp } from './request-parser.ts';
import { WriteBuffer } from './writer.ts';

/** A paused connection keeps up to one read in memory. */
const readBytes = 64 * 1024;
const maxBetweenChecksMs = 1_000;
/** This is far fewer than the load limiter always accepts, so a burst of quick requests does not look like overload. */
const maxStartedTogether = 16;

export async function startHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  const { listener, setCertificate } = new SocketServer(options);
  await listener.listen(options.listen);
  return Object.assign(listener, { setCertificate });
}

class SocketServer {
  readonly listener: Listener<SocketConnection | Handshake>;
  readonly setCertificate: HttpServer['setCertificate'];
  readonly #shared: SharedState;
  readonly #writeBuffer = new WriteBuffer();
  /** The handshake of each open TLS connection, by its endpoints. An entry stays until its socket closes. */
  readonly #handshakes = new Map<string, Handshake>();
  readonly #stopped = new AbortController();
  #isChecking = false;

  constructor(options: HttpServerOptions) {
    const { clock } = options;
    const server = this.#createServer(options).on('close', () => this.#stopIfDrained());
    this.listener = new Listener({ ...options, server });
    if (server instanceof TlsServer)
      this.setCertificate = (certificate) => server.setSecureContext(contextOptions(certificate));
    this.#shared = {
      context: {
        ...options,
        date: new HttpDate(clock),
        queues: newQueues(options),
        isDraining: () => this.listener.isDraining,
      },
      llhttp: new Llhttp(),
      readBuffer: new Uint8Array(readBytes),
      gatherRequests: startTogether(maxStartedTogether),
      onClose: (connection) => this.#forget(connection),
    };
  }

  #createServer({ tls, limits }: HttpServerOptions): Server {
    const settings = { allowHalfOpen: true, noDelay: true };
    if (tls === undefined)
      return createServer({ ...settings, pauseOnConnect: true }, (accepted) => this.#accept(accepted));
    const secure = { ...tlsOptions(tls), ALPNProtocols: ['http/1.1'], handshakeTimeout: limits.headTimeoutMs };
    return createTlsServer({ ...settings, ...secure })
      .prependListener('connection', (accepted: Socket) => this.#beginHandshake(accepted))
      .on('secureConnection', (socket) => this.#endHandshake(socket))
      .on('tlsClientError', (_, socket) => socket.destroy());
  }

  #forget(connection: SocketConnection | Handshake): void {
    this.listener.connections.delete(connection);
    this.#stopIfDrained();
  }

  /** Cancels the timer of `#check`, which would otherwise keep the process alive after the server has stopped. */
  #stopIfDrained(): void {
    if (this.listener.isDraining && this.listener.connections.size === 0) this.#stopped.abort();
  }

  #accept(accepted: Socket): void {
    this.#add(new SocketConnection(this.#shared, (receiver) => plainSocket(accepted, receiver, this.#writeBuffer)));
  }

  #beginHandshake(accepted: Socket): void {
    const endpoints = endpointsOf(accepted);
    const handshake = new Handshake(accepted, this.#shared.context.clock.monotonicMs());
    this.#handshakes.set(endpoints, handshake);
    this.listener.add(handshake);
    accepted.once('close', () => {
      if (this.#handshakes.get(endpoints) === handshake) this.#handshakes.delete(endpoints);
      this.#forget(handshake);
    });
  }

  /** The connection takes the place of its handshake, unless the client has gone or the handshake was evicted. */
  #endHandshake(socket: TLSSocket): void {
    const handshake = this.#handshakes.get(endpointsOf(socket));
    if (handshake !== undefined && this.listener.connections.delete(handshake))
      this.#add(new SocketConnection(this.#shared, (receiver) => encryptedSocket(socket, receiver)));
    else socket.destroy();
  }

  #add(connection: SocketConnection): void {
    this.listener.add(connection);
    if (!this.#isChecking) void this.#check();
  }

  /** Checks the timeouts of all connections with a single timer, until no connection is left. */
  async #check(): Promise<void> {
    const { clock, limits } = this.#shared.context;
    const { headTimeoutMs, keepAliveTimeoutMs, idleTimeoutMs } = limits;
    const everyMs = Math.min(maxBetweenChecksMs, headTimeoutMs / 4, keepAliveTimeoutMs / 4, idleTimeoutMs / 4);
    this.#isChecking = true;
    while (this.listener.connections.size > 0 && !this.#stopped.signal.aborted) {
      await clock.sleep(everyMs, this.#stopped).catch(() => undefined); // Only the signal rejects.
      const nowMs = clock.monotonicMs();
      for (const connection of this.listener.connections)
        if (connection instanceof SocketConnection) connection.check(nowMs);
    }
    this.#isChecking = false;
  }
}

/** A connection during its TLS handshake. It counts toward the limit of connections, and can be closed at any time. */
class Handshake implements HttpConnection {
  readonly address: string;
  readonly sinceMs: number;
  readonly team = undefined;
  readonly isBusy = false;
  readonly unanswered = undefined;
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
