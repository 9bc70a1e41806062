/** HTTP servers for operators, on a Unix socket or a TCP port. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo, ListenOptions, Socket } from 'node:net';
import type { TlsOptions } from 'node:tls';
import { CopysetError } from '../base/errors.ts';
import { http } from '../base/node-http.ts';
import { isLoopback } from './wire.ts';

export type Handler = (request: IncomingMessage, response: ServerResponse) => Promise<void>;

/** This many connections are enough for operators and metrics scrapers. */
const maxConnections = 256;
const headTimeoutMs = 10_000;

/** The time in which a whole request must arrive. It does not limit the response. */
const requestTimeoutMs = 30_000;

/** Closes all connections of a server, including those that have not finished their TLS handshake. */
const closers = new WeakMap<Server, () => void>();

export async function listen(handler: Handler, where: ListenOptions, tls?: TlsOptions): Promise<Server> {
  const limits = { headersTimeout: headTimeoutMs, requestTimeout: requestTimeoutMs };
  const server: Server =
    tls === undefined
      ? http.createServer(limits)
      : process.getBuiltinModule('node:https').createServer({ ...limits, ...tls, handshakeTimeout: headTimeoutMs });
  server.on('request', (request, response) => void handler(request, response));
  closers.set(server, limitConnections(server));
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject).listen(where, resolve);
  try {
    await promise;
  } catch (cause) {
    const place = where.path ?? `${where.host?.includes(':') ? `[${where.host}]` : where.host}:${where.port}`;
    const { code, message } = cause as NodeJS.ErrnoException;
    const reason = code === 'EADDRINUSE' ? 'the port is already in use; choose another one' : message;
    throw new CopysetError('request.invalid', `cannot listen on ${place}: ${reason}`, { cause });
  }
  return server;
}

/**
 * When a new connection exceeds the limit, closes the connection that has been idle the longest. Otherwise idle
 * connections could block health checks. Returns a function that closes all connections.
 */
function limitConnections(server: Server): () => void {
  // With TLS, requests come with another socket object than the connection did, but with the same addresses.
  const idOf = (socket: Socket) =>
    socket.remotePort === undefined ? socket : `${socket.localAddress} ${socket.remoteAddress} ${socket.remotePort}`;
  const open = new Map<unknown, Socket>();
  const idle = new Set<unknown>();
  const forget = (id: unknown) => open.delete(id) && idle.delete(id);
  server.prependListener('connection', (socket: Socket) => {
    const id = idOf(socket);
    open.set(id, socket);
    idle.add(id);
    socket.once('close', () => open.get(id) === socket && forget(id));
    const [oldest] = idle;
    if (open.size <= maxConnections) return;
    open.get(oldest)?.destroy();
    forget(oldest);
  });
  server.prependListener('request', ({ socket }: IncomingMessage, response: ServerResponse) => {
    const id = idOf(socket);
    idle.delete(id);
    response.once('close', () => open.has(id) && idle.add(id));
  });
  return () => {
    for (const socket of open.values()) socket.destroy();
  };
}

export function urlOf(server: Server): string {
  const { address, family, port } = server.address() as AddressInfo;
  const scheme = 'setSecureContext' in server ? 'https' : 'http';
  return family === 'IPv6' ? `${scheme}://[${address}]:${port}` : `${scheme}://${address}:${port}`;
}

/** Stops the server and closes all of its connections. */
export async function stopListening(server: Server): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  server.close(() => resolve());
  closers.get(server)?.();
  await promise;
}

/**
 * Detects DNS rebinding: a web page can make its own host name resolve to the loopback address and send requests to it.
 */
export function cameByForeignName({ headers }: IncomingMessage, listenHost: string): boolean {
  const name = URL.parse(`http://${headers.host ?? ''}`)?.hostname ?? '';
  return isLoopback(listenHost) && !isLoopback(name);
}

export function refuseName(response: ServerResponse): void {
  response
    .writeHead(421, { 'content-type': 'text/plain' })
    .end('Use the loopback address (127.0.0.1 or [::1]) as host name.\n');
}
