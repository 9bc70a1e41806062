/**
 * What the HTTP server of the S3 API guarantees, and how it listens. `socket/` handles its connections.
 *
 * Guarantees
 * - llhttp parses heads and framing strictly. Invalid input gets one error response, and the connection is closed.
 * - Requests of one connection run one after the other, and responses are sent in the same order.
 * - A client that closes its sending side still gets all responses. Slow and silent clients are disconnected, but never
 *   because of a delay that the server caused.
 * - If the server is overloaded, requests wait before their body is read. Refusals have a Retry-After header.
 * - The memory that one connection can use is limited, and no client can use up connections or memory for the others.
 */

import { constants } from 'node:crypto';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { DEFAULT_CIPHERS, type SecureContextOptions, type TlsOptions, Server as TlsServer } from 'node:tls';
import { assert } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { listenBacklog, paceHandshakes } from '../../../base/net/handshakes.ts';
import { threadTime } from '../../../base/teams/thread-time.ts';
import type { RequestId } from '../../../contracts/storage/ids.ts';
import type { S3Limits } from '../limits.ts';
import type { S3Api } from '../s3-api.ts';
import type { ConsoleAddress } from './browser-landing.ts';
import { recordRefusal } from './client-errors.ts';
import { type ConnectionUse, chooseConnectionsToClose } from './connection-limit.ts';
import { GoneClients, probeEveryMs, type Unanswered } from './gone-clients.ts';
import type { S3Audit } from './request-audit.ts';
import type { S3Log } from './request-record.ts';

export type HttpServer = {
  /**
   * Replaces the certificate for new connections. Only a server that was started with a certificate has this method.
   */
  readonly setCertificate?: ((certificate: Certificate) => void) | undefined;
  readonly address: { readonly host: string; readonly port: number };
  /**
   * Stops accepting connections and completes running requests. Closes the remaining connections after `deadlineMs`.
   */
  drain(deadlineMs: number): Promise<void>;
  /** Closes all connections now. Resolves when no request uses the store any more. */
  abort(): Promise<void>;
};

export type HttpConnection = ConnectionUse & {
  /** Whether a request is running. */
  readonly isBusy: boolean;
  /** Resolves when the connection has no running request. Calling `cut` ensures that this happens. */
  readonly finished: Promise<void>;
  cut(reason: CopysetError): void;
  /** Like `cut`, but if no response has begun, the client gets this error and a moment to read it. */
  evict(reason: CopysetError, requestId: RequestId): void;
  /** The running request, until its response begins. */
  readonly unanswered: Unanswered | undefined;
};

export type HttpServerOptions = {
  readonly s3Api: S3Api;
  readonly clock: Clock;
  readonly limits: S3Limits;
  readonly log: S3Log;
  readonly audit?: S3Audit | undefined;
  /** The number of requests that wait for memory. */
  readonly waiting: () => number;
  readonly newRequestId: () => RequestId;
  readonly listen: ListenOptions;
  /** While this returns false, a request with the header `x-copyset-if-not-ready` gets its connection closed. */
  readonly isReady?: (() => boolean) | undefined;
  /** The next two fields decide where the server sends a browser that opens the root path. */
  readonly console?: ConsoleAddress | undefined;
  readonly domains?: readonly string[] | undefined;
  /** If a certificate is given, the server speaks HTTPS instead of HTTP. */
  readonly tls?: Certificate | undefined;
};

type ListenerDependencies = Pick<HttpServerOptions, 'clock' | 'limits' | 'log' | 'newRequestId'> & {
  readonly server: Server;
};

/** Evicted connections that are still open can exceed the limit by this fraction. */
const evictedFraction = 1 / 16;

/** Starts, drains and aborts a server, and limits its connections. */
export class Listener<C extends HttpConnection = HttpConnection> implements HttpServer {
  /** The open connections. A server registers a connection with `add`, and deletes it from this set when it closes. */
  readonly connections = new Set<C>();
  /** The latest connections that were evicted, oldest first. They may still be open. */
  readonly #evicted: C[] = [];
  readonly #deps: ListenerDependencies;
  readonly #goneClients = new GoneClients();
  #cancelProbe: (() => void) | undefined;
  #address: HttpServer['address'] | undefined;
  #closed: Promise<void> | undefined;

  constructor(deps: ListenerDependencies) {
    this.#deps = deps;
  }

  get address() {
    assert(this.#address !== undefined, 'the address is known once it listens');
    return this.#address;
  }

  get isDraining(): boolean {
    return this.#closed !== undefined;
  }

  /** Registers a new connection. If the connection limit is reached, other connections are closed to make room. */
  add(connection: C): void {
    const { limits, log, newRequestId } = this.#deps;
    if (this.connections.size >= limits.maxConnections) {
      const error = new CopysetError(
        'busy',
        `all ${limits.maxConnections} connections are in use, so some were closed`,
      );
      const victims = chooseConnectionsToClose([...this.connections]);
      const requestId = newRequestId();
      for (const victim of victims) {
        this.connections.delete(victim);
        this.#evicted.push(victim);
        victim.evict(error, requestId);
      }
      while (this.#evicted.length > Math.ceil(limits.maxConnections * evictedFraction))
        this.#evicted.shift()?.cut(error);
      recordRefusal(error, { remoteAddress: victims[0]?.address ?? '', requestId, log });
    }
    this.connections.add(connection);
    if (this.#cancelProbe === undefined) this.#probeLater();
  }

  #probeLater(): void {
    const { clock } = this.#deps;
    this.#cancelProbe = clock.timer(probeEveryMs, () => {
      const beforeMs = clock.monotonicMs() - probeEveryMs;
      const slow = [...this.connections].filter(({ isBusy, sinceMs }) => isBusy && sinceMs <= beforeMs);
      this.#goneClients.probe(slow.flatMap(({ unanswered }) => unanswered ?? []));
      if (this.connections.size > 0) this.#probeLater();
      else this.#cancelProbe = undefined;
    });
  }

  async listen(listen: HttpServerOptions['listen']): Promise<void> {
    if (this.#deps.server instanceof TlsServer) paceHandshakes(this.#deps.server);
    this.#deps.server.on('connection', () => threadTime.noteConnection());
    this.#address = await listenOn(this.#deps.server, listen);
  }

  async drain(deadlineMs: number): Promise<void> {
    const cancel = new AbortController();
    const tooLate = this.#deps.clock.sleep(deadlineMs, cancel).then(
      () => this.#cut(),
      () => undefined, // All requests finished before the deadline.
    );
    await this.#close();
    cancel.abort();
    await tooLate;
  }

  async abort(): Promise<void> {
    const closed = this.#close();
    this.#cut();
    await closed;
  }

  async #close(): Promise<void> {
    this.#closed ??= new Promise((resolve) => this.#deps.server.close(() => resolve()));
    for (const connection of this.#evicted.splice(0)) connection.cut(stopping());
    const connections = [...this.connections];
    for (const connection of connections) if (!connection.isBusy) connection.cut(stopping());
    await this.#closed;
    await Promise.all(connections.map(({ finished }) => finished));
    this.#cancelProbe?.();
  }

  #cut(): void {
    for (const connection of this.connections) connection.cut(stopping());
  }
}

function stopping(): CopysetError {
  return new CopysetError('closed', 'the server is stopping');
}

export type ListenOptions = {
  readonly host: string;
  /** The TCP port. Port 0 selects any free port. */
  readonly port: number;
  /** Whether other sockets of the same OS user may listen on the same port and share the connections (SO_REUSEPORT). */
  readonly isShared?: boolean;
};

export type Address = { readonly host: string; readonly port: number };

/**
 * Finds the address on which several sockets will listen with SO_REUSEPORT. Dispose of the result when they do.
 *
 * A given port is checked by briefly listening on it without that option. Otherwise another process that listens there
 * would go unnoticed and would receive some of our connections. For port 0, the port that the kernel selects is kept
 * open, so that the kernel does not give it to another socket meanwhile. No client knows that port yet.
 */
export async function reserveAddress(listen: ListenOptions): Promise<AsyncDisposable & { readonly address: Address }> {
  const server = createServer().on('connection', (socket) => socket.destroy());
  const isKept = listen.port === 0;
  const address = await listenOn(server, { ...listen, isShared: isKept });
  const close = () => new Promise<void>((resolve) => server.close(() => resolve()));
  if (!isKept) await close();
  return { address, [Symbol.asyncDispose]: close };
}

/** Starts listening, and resolves with the address and port that were actually bound. */
export async function listenOn(server: Server, { host, port, isShared = false }: ListenOptions): Promise<Address> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject).listen({ host, port, reusePort: isShared, backlog: listenBacklog }, resolve);
  try {
    await promise;
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const reason = code === 'EADDRINUSE' ? 'the port is already in use; choose another one with --listen' : message;
    throw new CopysetError('request.invalid', `cannot listen on ${host}:${port}: ${reason}`, { cause });
  }
  server.off('error', reject);
  const bound = server.address() as AddressInfo;
  return { host: bound.address, port: bound.port };
}

/** Identifies a connection. With TLS it has two socket objects, which have only their endpoints in common. */
export function endpointsOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}

/** A TLS certificate and its private key, in PEM format. */
export type Certificate = {
  readonly cert: string;
  readonly key: string;
  /** If set, clients need a certificate that one of these authorities signed. */
  readonly clientCa?: string | undefined;
};

/**
 * These are Node's ciphers, but AES-128 comes first, as it does for TLS 1.2. It takes a quarter less time than AES-256.
 */
const ciphers = DEFAULT_CIPHERS.split(':')
  .toSorted((a, b) => Number(b === 'TLS_AES_128_GCM_SHA256') - Number(a === 'TLS_AES_128_GCM_SHA256'))
  .join(':');

export function contextOptions({ cert, key, clientCa }: Certificate): SecureContextOptions {
  // `paceHandshakes` closes a connection that renegotiates, but OpenSSL would first compute the whole answer.
  const secureOptions = constants.SSL_OP_NO_RENEGOTIATION;
  return {
    cert,
    key,
    ciphers,
    secureOptions,
    minVersion: 'TLSv1.2',
    ...(clientCa === undefined ? {} : { ca: clientCa }),
  };
}

export function tlsOptions(certificate: Certificate): TlsOptions {
  const needsClientCertificate = certificate.clientCa !== undefined;
  return {
    ...contextOptions(certificate),
    requestCert: needsClientCertificate,
    rejectUnauthorized: needsClientCertificate,
  };
}
