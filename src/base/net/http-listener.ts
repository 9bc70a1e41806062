/** HTTP servers for operators, on a Unix socket or a TCP port. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo, ListenOptions, Socket } from 'node:net';
import type { TlsOptions } from 'node:tls';
import { systemClock } from '../clock.ts';
import { CopysetError } from '../errors.ts';
import { listenBacklog, paceHandshakes } from './handshakes.ts';
import { isLoopback } from './loopback.ts';
import { http } from './node-http.ts';
import { httpBudgetOf, joinTinyPieces } from './read-budget.ts';

export type Handler = (request: IncomingMessage, response: ServerResponse) => Promise<void>;

/** This many connections are enough for operators and metrics scrapers. */
export const maxConnections = 256;
/** A connection with more unanswered requests is closed, because all their responses would be held in memory. */
const maxPipelined = 4;
const headTimeoutMs = 10_000;

/** The time in which a whole request must arrive. It does not limit the response. */
const requestTimeoutMs = 30_000;

const slowRequests = new WeakSet<IncomingMessage>();
const anonymousRequests = new WeakSet<IncomingMessage>();

/** Exempts an upload from the time limit. The caller must have authenticated it, and must limit it in another way. */
export function allowSlowBody(request: IncomingMessage): void {
  slowRequests.add(request);
}

/** Lets the connection count as idle until the body has arrived. Call this before reading a body from just anybody. */
export function distrustBody(request: IncomingMessage): void {
  anonymousRequests.add(request);
}

/** Closes all connections of a server, including those that have not finished their TLS handshake. */
const closers = new WeakMap<Server, () => void>();

export async function listen(handler: Handler, where: ListenOptions, tls?: TlsOptions): Promise<Server> {
  // The time limit of node:http for whole requests allows no exceptions.
  const limits = { headersTimeout: headTimeoutMs, requestTimeout: 0 };
  const server: Server =
    tls === undefined
      ? http.createServer(limits)
      : process.getBuiltinModule('node:https').createServer({ ...limits, ...tls, handshakeTimeout: headTimeoutMs });
  if (tls !== undefined) paceHandshakes(server);
  server.on(tls === undefined ? 'connection' : 'secureConnection', (socket) => httpBudgetOf(socket, systemClock));
  closers.set(server, serveWithinLimits(server, handler));
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject).listen({ ...where, backlog: listenBacklog }, resolve);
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

/** The id is kept, because a socket forgets its addresses when it is closed. */
type Connection = { readonly id: unknown; readonly socket: Socket; readonly responses: Set<ServerResponse> };

/**
 * Passes requests to the handler, and keeps one client from using up the server for the others. Returns a function that
 * closes all connections.
 */
function serveWithinLimits(server: Server, handler: Handler): () => void {
  // With TLS, requests come with another socket object than the connection did, but with the same addresses.
  const idOf = (socket: Socket) =>
    socket.remotePort === undefined ? socket : `${socket.localAddress} ${socket.remoteAddress} ${socket.remotePort}`;
  // The connection that was used last is at the end.
  const open = new Map<unknown, Connection>();
  server.prependListener('connection', (socket: Socket) => {
    const id = idOf(socket);
    const added: Connection = { id, socket, responses: new Set() };
    open.set(id, added);
    socket.once('close', () => open.get(id) === added && open.delete(id));
    if (open.size <= maxConnections) return;
    const evicted = chooseIdle([...open.values()]) ?? added;
    open.delete(evicted.id);
    evicted.socket.destroy();
  });
  server.on('request', (request: IncomingMessage, response: ServerResponse) => {
    const id = idOf(request.socket);
    const connection = open.get(id);
    if (connection === undefined || connection.responses.size === maxPipelined) return void request.socket.destroy();
    connection.responses.add(response);
    limitArrival(request);
    response.once('close', () => {
      connection.responses.delete(response);
      if (open.get(id) === connection && open.delete(id)) open.set(id, connection);
    });
    void handler(request, response);
  });
  return () => {
    for (const { socket } of open.values()) socket.destroy();
  };
}

function limitArrival(request: IncomingMessage): void {
  const { headers, socket } = request;
  if (headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) === 0) return;
  joinTinyPieces(request);
  const over = new AbortController();
  const cancel = () => over.abort();
  // A request that was answered early does not report the end of its connection.
  socket.once('close', cancel);
  request.once('end', cancel);
  void systemClock
    .sleep(requestTimeoutMs, over)
    .then(() => !request.complete && !slowRequests.has(request) && socket.destroy(), cancel)
    .finally(() => socket.off('close', cancel));
}

/**
 * Chooses the connection that makes room for a new one. A connection also counts as idle if its client only has to read
 * the response, because anybody can delay that forever. The address with the most idle connections loses its oldest, so
 * that a flood from one machine does not end the TLS handshakes of others.
 */
function chooseIdle(connections: readonly Connection[]): Connection | undefined {
  const waitsForClient = ({ writableEnded, req }: ServerResponse) =>
    writableEnded || (anonymousRequests.has(req) && !req.complete);
  const idle = connections.filter(({ responses }) => responses.values().every(waitsForClient));
  const byAddress = [...Map.groupBy(idle, ({ socket }) => socket.remoteAddress).values()];
  return byAddress.toSorted((left, right) => right.length - left.length)[0]?.[0];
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
