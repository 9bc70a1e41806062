/**
 * Serves the admin API in two places: on a Unix socket in the data directory (mode 0600) for the operator, and on a TCP
 * port for access keys. The TCP port also passes the requests of browsers to the web console.
 */

import { chmod, rm } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import type { SecureContextOptions, TlsOptions, Server as TlsServer } from 'node:tls';
import { type Handler, listen, maxConnections, stopListening, urlOf } from '../../../base/net/http-listener.ts';
import { runRequest } from '../../../base/teams/current-team.ts';
import { TeamPlaces } from '../../../base/teams/team-places.ts';
import { type Gate, operator } from '../../../contracts/admin/caller.ts';
import { socketAddress } from '../../../contracts/admin/socket-address.ts';
import { endpointHeader, openApiPath, pathPrefix, socketName } from '../../../contracts/admin/wire.ts';
import type { HandlerOptions, Server } from './handle.ts';

export type AdminOptions = HandlerOptions & {
  /** The data directory. The caller must have locked it, so any socket in it is left over from an earlier process. */
  readonly directory: string;
  readonly listen: { readonly host: string; readonly port: number };
  /** The URL of the S3 API, which commands ask for on the socket. */
  readonly endpoint?: string;
  /** Decides about the calls on the TCP port. */
  readonly gate: Gate;
  readonly tls?: TlsOptions | undefined;
  /** Creates the web console, when the first browser needs it. */
  readonly browsers?: ((admin: AdminForBrowsers) => Promise<BrowserServer>) | undefined;
};

export type AdminForBrowsers = Pick<Server, 'running'> & {
  /** Returns a handler of the admin API that admits its callers with this gate. */
  readonly adminApi: (gate: Gate) => Handler;
};

export type BrowserServer = {
  readonly handle: Handler;
  /** Resolves when the requests of the closed connections have ended. */
  ended(): Promise<void>;
};

export type AdminServer = {
  readonly socketPath: string;
  /** URL of the TCP port. */
  readonly url: string;
  /** Replaces the certificate for new connections. The server must have been started with `tls`. */
  setCertificate(certificate: SecureContextOptions): void;
  /** Closes all connections. */
  close(): Promise<void>;
};

export async function startAdmin(options: AdminOptions): Promise<AdminServer> {
  const { directory, endpoint, gate, tls } = options;
  const running = new TeamPlaces('admin calls', maxConnections);
  const adminApi = (own: Gate) =>
    lazyHandler(options, async () => (await import('./handle.ts')).handlerOf({ ...options, gate: own, running }));
  let browsers: Promise<BrowserServer> | undefined;
  const signed = adminApi(gate);
  const unsigned = lazyHandler(options, async () => {
    browsers = options.browsers?.({ adminApi, running });
    return (await browsers)?.handle ?? signed;
  });
  const handler: Handler = (request, response) =>
    runRequest(() => (isForConsole(request) ? unsigned : signed)(request, response));
  const ofOperator = adminApi(() => operator);
  const local = await listenLocally(directory, (request, response) => {
    if (request.method === 'OPTIONS' && endpoint !== undefined) response.setHeader(endpointHeader, endpoint);
    return ofOperator(request, response);
  });
  const remote = await listen(handler, options.listen, tls).catch(async (error: unknown) => {
    await local.close();
    throw error;
  });
  return {
    socketPath: join(directory, socketName),
    url: urlOf(remote),
    setCertificate: (certificate) => (remote as unknown as TlsServer).setSecureContext(certificate),
    close: async () => {
      await Promise.all([local.close(), stopListening(remote)]);
      await browsers?.then(
        (server) => server.ended(),
        () => undefined,
      );
    },
  };
}

/** Serves the admin API only on the Unix socket. */
export function startLocalAdmin(options: HandlerOptions & Pick<AdminOptions, 'directory'>) {
  const own = { ...options, gate: () => operator, running: new TeamPlaces('admin calls', maxConnections) };
  const load = async () => (await import('./handle.ts')).handlerOf(own);
  return listenLocally(options.directory, lazyHandler(options, load));
}

/** A call of the admin API belongs to the console if it has no signature, and shows any sign of a browser. */
function isForConsole({ url = '', headers }: IncomingMessage): boolean {
  if (url === openApiPath || headers.authorization?.startsWith('AWS')) return false;
  return !url.startsWith(pathPrefix) || ['cookie', 'origin', 'sec-fetch-site'].some((name) => name in headers);
}

/** Loads a handler at the first request, so that it does not delay the start of the server. */
function lazyHandler(options: HandlerOptions, load: () => Promise<Handler>): Handler {
  let handler: Promise<Handler> | undefined;
  return async (request, response) => {
    // Clients ask with this method whether the server answers at all.
    if (request.method === 'OPTIONS') return void response.writeHead(204).end();
    try {
      handler ??= load();
      await (await handler)(request, response);
    } catch (error) {
      options.log.error('Admin request failed.', { error });
      response.destroy();
    }
  };
}

async function listenLocally(directory: string, handler: Handler): Promise<{ readonly close: () => Promise<void> }> {
  const socketPath = join(directory, socketName);
  const address = socketAddress(socketPath);
  try {
    await rm(socketPath, { force: true });
    const server = await listen(handler, { path: address.path });
    await chmod(socketPath, 0o600);
    return {
      close: async () => {
        await stopListening(server);
        address.release();
      },
    };
  } catch (error) {
    address.release();
    throw error;
  }
}
