/**
 * The node port of a managed node has two entrances besides that of the node protocol. Both are open while the node
 * waits for its catalog. One takes the site key, and the other one the key of an invitation.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { type CopysetError, isCopysetError } from '../../base/errors.ts';
import { connectRpc } from '../rpc/connect.ts';
import type { RpcListener, RpcPort, RpcService } from '../rpc/listen.ts';
import { type JsonOperation, jsonOperation } from '../rpc/rpc.ts';
import type { SiteFile } from '../startup/site/site-file.ts';
import { siteCallSecret } from '../startup/site/site-key.ts';
import { parseAddress } from './addresses.ts';

/** A TLS identity with its secret. */
export type Entrance = { readonly identity: string; readonly secret: Uint8Array };

/** These calls are meant for whichever process has the port. */
const anyProcess = 'any';

/** Asks a node where it is, and what it last knew of its cluster. The request is the caller's address. */
export const votersCall = jsonOperation<string | undefined, Pick<SiteFile, 'self' | 'cluster' | 'voters'>>(
  'site.voters',
);

/** Asks a node for the id with which it was admitted. */
export const nodeIdCall = jsonOperation<undefined, string>('site.node-id');

/** Makes a node restart its store for this reason. Its member keeps running. */
export const restartStoreCall = jsonOperation<string, void>('site.restart-store');

export function siteEntrance(siteKey: string): Entrance {
  return { identity: 'copyset-site', secret: siteCallSecret(siteKey) };
}

/** Without `mayConnect`, it answers everybody who has the secret. */
export function openEntrance(
  port: RpcPort,
  service: Omit<RpcService, 'mayConnect'> & Partial<RpcService>,
): RpcListener {
  const listener = port.listener({ callee: anyProcess });
  listener.serve({ mayConnect: async () => true, ...service });
  return listener;
}

/** Whether a `node.unreachable` of `callNode` means that a process has answered, but does not accept the secret. */
export function isSecretRefused({ cause, message }: CopysetError): boolean {
  return isCopysetError(cause, 'access.denied') || /SSL routines/.test(message);
}

/**
 * Makes one call on a connection of its own. Rejects with `node.unreachable` if the node refuses the secret or is
 * silent for 4 s.
 */
export async function callNode<Request, Response>(
  { address, ...entrance }: Entrance & { readonly address: string },
  operation: JsonOperation<Request, Response>,
  request: Request,
  { signal }: CallOptions,
): Promise<Response> {
  const ends = { caller: anyProcess, callee: anyProcess };
  const connection = connectRpc({ ...entrance, ...ends, address: parseAddress(address) });
  try {
    return await operation.call(connection, request, { signal });
  } finally {
    connection.close();
  }
}
