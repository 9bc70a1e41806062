/**
 * The link between two sites that have a network each. The network namespace of this process is its router. Only the
 * packets between the sites are counted, limited and delayed, and not those within a site or from the clients.
 */
import { becomeRouter, startDelayLine } from './delay-line.ts';
import { type Machine, run } from './machine.ts';
import { type Network, tokenBucket } from './network.ts';

export type LinkShape = {
  /** The rate at which each node can send to the other site, and receive from it. By default there is no limit. */
  readonly nodeMbits?: number;
  /** The rate that all nodes share, in both directions together. It applies only with `roundTripMs`. */
  readonly mbits?: number;
  readonly roundTripMs?: number;
  /** The congestion control of TCP. The default is CUBIC, as in Linux. */
  readonly congestion?: string;
};

type End = { readonly network: Network; readonly nodes: readonly Machine[] };

export async function connectSites(near: End, far: End, shape: LinkShape, cleanUp: AsyncDisposableStack) {
  const { congestion = 'cubic' } = shape;
  await becomeRouter();
  for (const { network, nodes } of [near, far]) {
    const others = subnetOf(network === near.network ? far.network : near.network);
    for (const node of nodes) {
      await run([...node.under, 'ip', 'route', 'add', others, 'via', network.ownAddress, 'congctl', congestion]);
      await run([...node.under, 'nft', counterFor(others)]);
      if (shape.nodeMbits !== undefined) await network.limit(node, shape.nodeMbits, others);
    }
  }
  if (shape.roundTripMs === undefined) return;
  const device = await delay(near.network, far.network, shape.roundTripMs / 2, cleanUp);
  if (shape.mbits !== undefined)
    await run(['tc', 'qdisc', 'add', 'dev', device, 'root', ...tokenBucket(shape.mbits).split(' ')]);
}

/** Returns the bytes that each node has exchanged with the other site, in both directions and with IP headers. */
export function crossedBytesOf(nodes: readonly Machine[]): Promise<number[]> {
  const read = ({ under }: Machine) => run([...under, 'nft', 'list counter ip link crossed']);
  return Promise.all(nodes.map(async (node) => Number(/bytes (\d+)/.exec(await read(node))?.[1])));
}

function counterFor(subnet: string): string {
  return `table ip link {
    counter crossed {}
    chain input { type filter hook input priority 0; ip saddr ${subnet} counter name crossed; }
    chain output { type filter hook output priority 0; ip daddr ${subnet} counter name crossed; }
  }`;
}

function subnetOf({ ownAddress }: Network): string {
  return ownAddress.replace(/\.1$/, '.0/24');
}

function delay(near: Network, far: Network, delayMs: number, cleanUp: AsyncDisposableStack): Promise<string> {
  const between = (from: Network, to: Network) => ['from', subnetOf(from), 'to', subnetOf(to)];
  const selectors = [between(near, far), between(far, near)];
  const number = Number(near.ownAddress.split('.')[2]);
  return startDelayLine({ folder: near.folder, number, delayMs, selectors }, cleanUp);
}
