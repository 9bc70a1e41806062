/** Serves a store on a Unix socket, so that the nodes of `copyset dev --nodes` can share one SQLite catalog. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Log } from '../../../base/observe/log.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { listenRpc } from '../../rpc/listen.ts';
import type { RpcHandler, RpcHandlers } from '../../rpc/rpc.ts';
import type { Kv } from '../kv.ts';
import { decodeValue, encodeValue, type KvMethod, kvMethods, kvPeer, operationOf } from './operations.ts';

export function kvHandlers(kv: Kv): RpcHandlers {
  const handlerOf =
    (method: KvMethod): RpcHandler =>
    async (request, { signal }) => {
      const args = [...(decodeValue(request) as unknown[]), { signal } satisfies CallOptions];
      return [encodeValue(await Reflect.apply(kv[method], kv, args))];
    };
  return Object.fromEntries(kvMethods.map((method) => [operationOf(method), handlerOf(method)]));
}

/**
 * Creates the socket at `path`, which should be in a directory that only this user can read. Rejects with
 * `already_exists` if the path is taken, even by the socket of a process that was killed. Closing the server removes
 * the socket and leaves the store open.
 */
export async function serveKv(kv: Kv, path: string, log: Log = silentLog): Promise<{ close(): Promise<void> }> {
  const { secret, ...peer } = kvPeer;
  const listener = await listenRpc({ ...peer, listen: { path }, log });
  listener.serve({ secret, handlers: kvHandlers(kv), mayConnect: async () => true });
  return listener;
}
