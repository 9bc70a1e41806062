/**
 * Serves the admin API in two places: on a Unix socket in the data directory (mode 0600) for the operator, and on a TCP
 * port for access keys.
 */
import { chmod, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { SecureContextOptions, TlsOptions, Server as TlsServer } from 'node:tls';
import { type Gate, operator } from './caller.ts';
import type { HandlerOptions } from './handle.ts';
import { type Handler, listen, stopListening, urlOf } from './listener.ts';
import { socketAddress } from './socket-address.ts';
import { socketName } from './wire.ts';

export type AdminOptions = HandlerOptions & {
  /** The data directory. The caller must have locked it, so any socket in it is left over from an earlier process. */
  readonly directory: string;
  readonly listen: { readonly host: string; readonly port: number };
  /** Decides about the calls on the TCP port. */
  readonly gate: Gate;
  readonly tls?: TlsOptions | undefined;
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
  const { directory, gate, tls } = options;
  const local = await listenLocally(
    directory,
    lazyHandler(options, () => operator),
  );
  const remote = await listen(lazyHandler(options, gate), options.listen, tls).catch(async (error: unknown) => {
    await local.close();
    throw error;
  });
  return {
    socketPath: join(directory, socketName),
    url: urlOf(remote),
    setCertificate: (certificate) => (remote as unknown as TlsServer).setSecureContext(certificate),
    close: async () => {
      await Promise.all([local.close(), stopListening(remote)]);
    },
  };
}

/** Loads the router at the first call, so that it does not delay the start of the server. */
function lazyHandler(options: HandlerOptions, gate: Gate): Handler {
  let handler: Handler | undefined;
  return async (request, response) => {
    // Clients ask with this method whether the server answers at all.
    if (request.method === 'OPTIONS') return void response.writeHead(204).end();
    try {
      const { handlerOf } = await import('./handle.ts');
      handler ??= handlerOf(options, gate);
      await handler(request, response);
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
