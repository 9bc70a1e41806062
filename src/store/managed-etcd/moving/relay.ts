/**
 * etcd calls its members at the addresses in its own list, and needs a quorum to change that list. So if most members
 * have moved, they cannot find each other. A moved member therefore calls the others through this HTTP proxy, which
 * connects each listed address to the place where that member is now. TLS stays between the two members.
 */
import { hash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { type Duplex, pipeline } from 'node:stream';
import { systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { isLoopback } from '../../../base/net/loopback.ts';
import { isWildcard } from '../../../base/net/own-address.ts';
import { type PendingConnection, PendingConnections } from '../../../base/net/pending-connections.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import type { SiteFile } from '../../startup/site/site-file.ts';
import { checkPortIsFree, parseAddress } from '../addresses.ts';
import type { EtcdRun } from '../etcd-process.ts';
import { isSurelyAlone } from './moved-node.ts';

type MovedNode = { readonly file: SiteFile; readonly bindHost: string };

const handshakeMs = 10_000;
const connectTimeoutMs = 2_000;

export function needsRelay(file: SiteFile): boolean {
  return file.self.listedPeers !== undefined && !isSurelyAlone(file);
}

/**
 * A member that moves late cannot call one that has finished, because it expects a certificate for the old address. If
 * the quorum depends on it, the finished member must call it, and needs a relay again.
 */
export function mayMissLateMember({ self, record: { nodes, formerNodes = [] } }: SiteFile): boolean {
  const hasMoved = self.moves !== undefined || formerNodes.some(({ id }) => id === self.id);
  return hasMoved && nodes.some(({ id, listedPeers }) => id !== self.id && listedPeers !== undefined);
}

/**
 * The proxy listens on loopback, and leads only to the peer ports of the site. Its URL has a password, so that other
 * users of the machine cannot occupy it. `stack` closes it.
 */
export async function openRelay(stack: DisposableStack, node: MovedNode): Promise<EtcdRun['relay']> {
  const server = createServer((_, response) => response.destroy());
  const login = `etcd:${randomUUID()}`;
  const expected = hash('sha256', `Basic ${btoa(login)}`);
  const pendingConnections = new PendingConnections(systemClock, handshakeMs);
  const waiting = new WeakMap<Duplex, PendingConnection>();
  server.on('connection', (socket) => waiting.set(socket, pendingConnections.add(socket)));
  server.on('connect', ({ url = '', headers }, caller) => {
    if (hash('sha256', headers['proxy-authorization'] ?? '') !== expected) return void caller.destroy();
    waiting.get(caller)?.admit();
    const target = nodeListedAt(url, node.file);
    if (target === undefined) return void caller.destroy();
    const callee = connect({ ...parseAddress(target.peer), noDelay: true, timeout: connectTimeoutMs });
    callee.on('timeout', () => callee.destroy());
    callee.on('connect', () => {
      callee.setTimeout(0);
      caller.write('HTTP/1.1 200 OK\r\n\r\n');
    });
    const close = () => {
      caller.destroy();
      callee.destroy();
    };
    pipeline(caller, callee, close);
    pipeline(callee, caller, close);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  stack.defer(() => void server.close());
  stack.defer(() => pendingConnections.closeAll());
  const { port } = server.address() as AddressInfo;
  return { url: `http://${login}@127.0.0.1:${port}`, alsoAt: await formerLoopbacks(node) };
}

function nodeListedAt(address: string, { record, self }: SiteFile): SiteNode | undefined {
  const others = record.nodes.filter(({ id }) => id !== self.id);
  return (
    others.find(({ listedPeers }) => listedPeers?.includes(address)) ?? others.find(({ peer }) => peer === address)
  );
}

/** Go uses no proxy for loopback addresses. A machine never loses those, so the member keeps listening there. */
async function formerLoopbacks({ file, bindHost }: MovedNode): Promise<string[]> {
  const free = new Set<string>();
  for (const listed of file.self.listedPeers ?? []) {
    const address = listed.replace(/^localhost:/, '127.0.0.1:');
    const { host, port } = parseAddress(address);
    if (!isLoopback(host) || host === bindHost || isWildcard(bindHost)) continue;
    await checkPortIsFree({ host, port }, 'etcd').then(() => free.add(address), throwIfBug);
  }
  return [...free];
}
