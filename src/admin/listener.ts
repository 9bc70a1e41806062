/** HTTP servers for operators, on a Unix socket or a TCP port. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo, ListenOptions } from 'node:net';
import { CopysetError } from '../base/errors.ts';
import { http } from '../base/node-http.ts';

export type Handler = (request: IncomingMessage, response: ServerResponse) => Promise<void>;

/** Enough for operators and metrics scrapers. */
const maxConnections = 256;
const headTimeoutMs = 10_000;

export async function listen(handler: Handler, where: ListenOptions): Promise<Server> {
  const server = http.createServer(
    { headersTimeout: headTimeoutMs },
    (request, response) => void handler(request, response),
  );
  server.maxConnections = maxConnections;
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

export function urlOf(server: Server): string {
  const { address, family, port } = server.address() as AddressInfo;
  return family === 'IPv6' ? `http://[${address}]:${port}` : `http://${address}:${port}`;
}

/** Closes all connections. */
export async function stopListening(server: Server): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  server.close(() => resolve());
  server.closeAllConnections();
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

function isLoopback(host: string): boolean {
  return host === 'localhost' || /^127(\.\d{1,3}){3}$/.test(host) || /^(::1|\[::1\])$/.test(host);
}
