/** Chooses the three addresses of a node: its node port, and etcd's ports for clients and for peers. */
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { createServer, isIPv6 } from 'node:net';
import { type Address, address } from '../../base/config/value.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { isLoopback } from '../../base/net/loopback.ts';
import { isWildcard, machineAddresses, ownHost } from '../../base/net/own-address.ts';
import { systemRandom } from '../../base/random.ts';
import type { NodeAddresses } from '../catalog/records/site.ts';
import type { NodeSettings } from '../cluster/open-node.ts';

export type AddressSettings = Pick<NodeSettings, 'nodeListen' | 'nodeAddress'> & { readonly listen: Address };

export type NodePlace = {
  readonly addresses: NodeAddresses;
  /** Where the node port listens. Its host is an IP address or a wildcard, and etcd listens there too. */
  readonly bind: Address;
};

type Known = {
  /** The addresses that the node has had so far. */
  readonly previous?: NodeAddresses | undefined;
  /** Addresses of other nodes. They show which network of this machine the site uses. */
  readonly others: readonly string[];
  /** The IP addresses that the operator has given for the site's nodes. */
  readonly namedHosts?: readonly string[];
};

const defaultNodePort = 9001;
/** etcd's ports are this far above the node port: 9004 and 9005 by default. */
const etcdOffsets = { client: 3, peer: 4 };
/** The kernel gives no port of this range to an outgoing connection, which could take it while the node is off. */
const loopbackPorts = { first: 20_000, count: 12_000 };
/** An address for documentation (RFC 5737), which selects the default route. Nothing is sent there. */
const elsewhere = '192.0.2.1:9';

/** Throws `request.invalid` unless the text is `host:port`. */
export function parseAddress(text: string): Address {
  const parsed = address.read(text);
  if (parsed === undefined) throw new CopysetError('request.invalid', `${text} is not an address with a port`);
  return parsed;
}

/** The node keeps its ports. A new node on loopback gets free ones, so that several nodes can share a machine. */
export async function placeNode(settings: AddressSettings, known: Known): Promise<NodePlace> {
  const { listen, nodeListen, nodeAddress } = settings;
  const wanted = hostToListenAt(settings);
  const { address: bindHost } = await lookup(wanted, { order: 'ipv4first' }).catch((cause: Error) => {
    throw new CopysetError('request.invalid', `cannot find the address of ${wanted}: ${cause.message}`, { cause });
  });
  const host = nodeAddress?.host ?? (isWildcard(wanted) ? await reachableHost(listen, wanted, known) : wanted);
  refuseMoveToLoopback(host, known);
  if (nodeAddress === undefined && known.previous === undefined) refuseNameOfLoopback(host, bindHost);
  const taken = [listen.port];
  const portFor = async (use: keyof NodeAddresses, usual: number) => {
    if (known.previous !== undefined) return parseAddress(known.previous[use]).port;
    return isLoopback(bindHost) ? await freePort(bindHost, taken) : usual;
  };
  const port = nodeListen?.port || nodeAddress?.port || (await portFor('address', defaultNodePort));
  taken.push(port);
  const client = await portFor('client', port + etcdOffsets.client);
  taken.push(client);
  const peer = await portFor('peer', port + etcdOffsets.peer);
  const at = (each: number) => address.print({ host, port: each });
  return {
    addresses: { address: at(nodeAddress?.port || port), client: at(client), peer: at(peer) },
    bind: { host: bindHost, port },
  };
}

function hostToListenAt({ listen, nodeListen, nodeAddress }: AddressSettings): string {
  if (nodeListen !== undefined) return nodeListen.host;
  if (nodeAddress === undefined) return listen.host;
  return isIPv6(nodeAddress.host) || isIPv6(listen.host) ? '::' : '0.0.0.0';
}

/** Debian's /etc/hosts gives the machine's own name the address 127.0.1.1. */
function refuseNameOfLoopback(host: string, bindHost: string): void {
  if (isLoopback(host) || !isLoopback(bindHost)) return;
  const problem = `On this machine, ${host} means ${bindHost}, which other machines cannot reach`;
  const advice = `Listen at an IP address or 0.0.0.0. To keep the name, add --node-address ${host}:${defaultNodePort}`;
  throw new CopysetError('request.invalid', `${problem}. ${advice}`);
}

/** An operator who hides the S3 API behind a local proxy must not cut the node off from its site. */
function refuseMoveToLoopback(host: string, { previous, others }: Known): void {
  if (previous === undefined || others.length === 0 || !isLoopback(host)) return;
  if (isLoopback(parseAddress(previous.address).host)) return;
  const advice = `Set node-listen to an address that they reach, such as ${previous.address}`;
  throw new CopysetError('request.invalid', `The other nodes could not call this one at ${host}. ${advice}`);
}

/** Returns where each of the node's ports listens. */
export function boundAddresses({ addresses, bind }: NodePlace): Record<keyof NodeAddresses, Address> {
  const at = (advertised: string) => ({ host: bind.host, port: parseAddress(advertised).port });
  return { address: bind, client: at(addresses.client), peer: at(addresses.peer) };
}

/** A node keeps its host while the machine has that address, unless the operator has named another of its own. */
async function reachableHost(listen: Address, wildcard: string, known: Known): Promise<string> {
  const { previous, others, namedHosts = [] } = known;
  const before = previous && parseAddress(previous.address).host;
  const current = machineAddresses();
  const named = namedHosts.filter((each) => current.includes(each) && (wildcard === '::' || !isIPv6(each)));
  if (named[0] !== undefined) return named.find((each) => each === before) ?? named[0];
  if (before !== undefined && (current.includes(before) || current.length === 0)) return before;
  const targets = others.length === 0 && isWildcard(listen.host) ? [elsewhere] : others;
  const host = await ownHost(`etcd://${targets.join()}`, { s3: listen.host, wildcard });
  if (wildcard !== '::' || !isLoopback(host)) return host;
  // The machine has only IPv6. A link-local address would need the name of an interface on every caller.
  return current.find((each) => !each.startsWith('fe80:')) ?? host;
}

/** Returns a port that is free on a loopback address, and is likely to stay so. */
export async function freePort(host: string, taken: readonly number[] = []): Promise<number> {
  for (let attempt = 0; attempt < 100; attempt++) {
    const port = loopbackPorts.first + systemRandom.integer(loopbackPorts.count);
    try {
      await checkPortIsFree({ host, port }, 'this node');
      if (!taken.includes(port)) return port;
    } catch (error) {
      if (!isCopysetError(error, 'already_exists')) throw error;
    }
  }
  throw new CopysetError('already_exists', `${host} has no free port`);
}

/** Rejects with `already_exists` if the port is in use, and with `request.invalid` if it cannot be opened at all. */
export async function checkPortIsFree(listen: Address, user: string): Promise<void> {
  const server = createServer((socket) => socket.destroy());
  try {
    await once(server.listen(listen), 'listening');
    await once(server.close(), 'close');
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const problem = `${address.print(listen)} cannot be opened for ${user}`;
    const details = { hint: 'stop the program that has it, or choose another one with --listen or --node-listen' };
    if (code === 'EADDRINUSE') throw new CopysetError('already_exists', `${problem}: the port is in use`, { details });
    const reason = code === 'EADDRNOTAVAIL' ? `${listen.host} is not an address of this machine` : message;
    throw new CopysetError('request.invalid', `${problem}: ${reason}`, { cause });
  }
}
