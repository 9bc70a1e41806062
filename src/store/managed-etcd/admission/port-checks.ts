/** Finds blocked ports before a node joins. etcd's ports would otherwise be tried only months later, in a failure. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { boundAddresses, type NodePlace, parseAddress } from '../addresses.ts';

const timeoutMs = 5_000;

/** Answers every connection to the node's three ports with `greeting`, until `stack` is closed. */
export async function greetAtPorts(stack: AsyncDisposableStack, place: NodePlace, greeting: string): Promise<void> {
  for (const listen of Object.values(boundAddresses(place))) {
    const server = createServer((socket) => socket.on('error', () => undefined).end(greeting, () => socket.destroy()));
    await once(server.listen(listen), 'listening');
    stack.use(server);
  }
}

/** Returns the addresses that accept no connection within 5 s, or that do not send `greeting` if one is given. */
export async function blockedPorts(
  addresses: readonly string[],
  { greeting, signal }: CallOptions & { readonly greeting?: string },
): Promise<string[]> {
  const isOpen = async (address: string) => {
    using limit = deadline(systemClock, timeoutMs, `connecting to ${address}`, { signal });
    const socket = connect(parseAddress(address));
    try {
      const [data] = await once(socket, greeting === undefined ? 'connect' : 'data', { signal: limit.signal });
      return greeting === undefined || String(data) === greeting;
    } catch {
      return false; // A firewall may refuse, reset or drop the connection.
    } finally {
      socket.destroy();
    }
  };
  const answers = await Promise.all(addresses.map(isOpen));
  throwIfAborted(signal);
  return addresses.filter((_, at) => !answers[at]);
}
