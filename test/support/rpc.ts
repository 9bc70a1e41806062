/** A listener on loopback with connections to it, for tests of everything that runs between nodes. */
import { type ConnectOptions, connectRpc } from '../../src/store/rpc/connect.ts';
import { type ListenOptions, listenRpc, type RpcListener, type RpcService } from '../../src/store/rpc/listen.ts';
import type { RpcConnection, RpcHandlers } from '../../src/store/rpc/rpc.ts';

export const testSecret = new Uint8Array(32).fill(7);
/** Long enough that a busy test machine is not mistaken for a paused node. */
const silenceMs = 30_000;

export type TestRpc = {
  readonly listener: RpcListener;
  readonly address: { readonly host: string; readonly port: number };
  connect(options?: Partial<ConnectOptions>): RpcConnection;
  /** Closes the connections and the listener. */
  close(): Promise<void>;
};

export async function startTestRpc(
  handlers: RpcHandlers,
  options: Partial<ListenOptions & RpcService> = {},
): Promise<TestRpc> {
  const listener = await listenRpc({ listen: { host: '127.0.0.1', port: 0 }, callee: 'b', silenceMs, ...options });
  listener.serve({ secret: testSecret, handlers, mayConnect: async () => true, ...options });
  const address = { host: '127.0.0.1', port: listener.port };
  const connections: RpcConnection[] = [];
  return {
    listener,
    address,
    connect: (more) => {
      const connection = connectRpc({ address, secret: testSecret, caller: 'a', callee: 'b', silenceMs, ...more });
      connections.push(connection);
      return connection;
    },
    close: () => {
      for (const connection of connections) connection.close();
      return listener.close();
    },
  };
}
