/** How the admin client reaches a server. */
import type { IncomingMessage } from 'node:http';
import type { CallOptions } from '../../base/async/abort.ts';

export type AdminRequest = CallOptions & { readonly method: string; readonly path: string; readonly body: string };

export type Transport = {
  /** The data directories or URLs of the servers that can take a call. There is at least one. */
  servers(): readonly string[];
  /** Sends a request on a new connection. Rejects with `not_serving` only if the server has not received it. */
  send(server: string, request: AdminRequest): Promise<IncomingMessage>;
};
