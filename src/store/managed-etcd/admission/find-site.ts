/**
 * Containers start with the same configuration and without an operator, so they must work out who founds the site. An
 * empty data directory proves nothing: the first node may have lost its own, and must not found a second site.
 *
 * 1. A node without site.json opens its node port to the site key, and says there whether it is empty.
 * 2. It asks all peers. If one has a site, it joins.
 * 3. The first peer founds the site if it is empty itself, and every other one has just said so. Silence or a refused
 *    key is no answer, however long it lasts.
 *
 * A node closes its port before it joins, so it never says that it is empty after it was admitted.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { openRpcPort } from '../../rpc/listen.ts';
import { jsonOperation } from '../../rpc/rpc.ts';
import { placeNode } from '../addresses.ts';
import type { ManagedNode } from '../managed-node.ts';
import { callNode, openEntrance, siteEntrance } from '../site-calls.ts';
import { checkDisks, inspectDirectory, type NewNode } from './check-machine.ts';

/** `doubt` says why a peer without a site cannot count as empty. */
type PeerState = { readonly hasSite: boolean; readonly doubt?: string | undefined };

export type Search = NewNode & {
  readonly siteKey: string;
  /** The node ports of all peers, as `host:port`, in the same order on every node. */
  readonly peers: readonly string[];
  /** This node's entry. A node that is not in the list can only join. */
  readonly self: string;
  readonly onWaiting: (reason: string) => void;
};

const peerStateCall = jsonOperation<undefined, PeerState>('site.peer');
const pauseMs = 500;

export function answerPeers(node: ManagedNode): void {
  node.handle(peerStateCall.handle(() => ({ hasSite: true })));
}

/** Waits without a limit. Returns the peers that have a site, or none if this node must found it. */
export async function findSite(search: Search, call: CallOptions): Promise<string[]> {
  const { peers, self, siteKey } = search;
  await using stack = new AsyncDisposableStack();
  const { bind } = await placeNode(search, { others: peers });
  const port = stack.adopt(await openRpcPort({ listen: bind }), (opened) => opened.close());
  const handlers = peerStateCall.handle(() => ownState(search));
  stack.adopt(openEntrance(port, { ...siteEntrance(siteKey), handlers }), (entrance) => entrance.close());
  const stateOf = async (address: string) => ({
    address,
    ...(await (address === self ? ownState(search) : askPeer(address, siteKey, call))),
  });
  for (; ; await systemClock.sleep(pauseMs, call)) {
    const states = await Promise.all(peers.map(stateOf));
    const withSite = states.flatMap(({ address, hasSite }) => (hasSite ? address : []));
    if (withSite.length > 0) return withSite;
    const doubts = states.flatMap(({ address, doubt }) => (doubt === undefined ? [] : `${address} ${doubt}`));
    if (doubts.length === 0 && self === peers[0]) return [];
    search.onWaiting([`${peers[0]} founds a site once all peers say that they are empty`, ...doubts].join('; '));
  }
}

async function ownState(node: NewNode): Promise<PeerState> {
  try {
    const { store } = await inspectDirectory(node.directory);
    await checkDisks(node, undefined);
    return { hasSite: false, doubt: store && `has the data directory of store ${store.storeId}` };
  } catch (error) {
    throwIfBug(error);
    return { hasSite: false, doubt: `may have data (${toCopysetError(error).message})` };
  }
}

async function askPeer(address: string, siteKey: string, call: CallOptions): Promise<PeerState> {
  try {
    return await callNode({ ...siteEntrance(siteKey), address }, peerStateCall, undefined, call);
  } catch (error) {
    throwIfBug(error);
    return { hasSite: false, doubt: `is silent or has another site key (${toCopysetError(error).message})` };
  }
}
