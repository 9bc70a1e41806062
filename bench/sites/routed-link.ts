/**
 * The link between two sites that have a network each. The network namespace of this process is its router. Only the
 * packets between the sites are counted, limited and delayed, and not those within a site or from the clients.
 */
import { spawn } from 'node:child_process';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { type Machine, run } from '../../test/store/cluster/machines/machine.ts';
import type { Network } from '../../test/store/cluster/machines/network.ts';
import type { Cluster } from '../cluster/cluster.ts';

export type LinkShape = {
  /** The rate at which each node can send to the other site, and receive from it. By default there is no limit. */
  readonly nodeMbits?: number;
  readonly roundTripMs?: number;
  /** The congestion control of TCP. The default is CUBIC, as in Linux. */
  readonly congestion?: string;
};

type End = Pick<Cluster, 'network' | 'nodes'>;

export async function connectSites(near: End, far: End, shape: LinkShape, cleanUp: AsyncDisposableStack) {
  const { congestion = 'cubic' } = shape;
  const noFilter = ['net.ipv4.conf.all.rp_filter=0', 'net.ipv4.conf.default.rp_filter=0'];
  await run(['sysctl', 'net.ipv4.ip_forward=1', ...noFilter]);
  for (const { network, nodes } of [near, far]) {
    const others = subnetOf(network === near.network ? far.network : near.network);
    for (const node of nodes) {
      await run([...node.under, 'ip', 'route', 'add', others, 'via', network.ownAddress, 'congctl', congestion]);
      await run([...node.under, 'nft', counterFor(others)]);
      if (shape.nodeMbits !== undefined) await network.limit(node, shape.nodeMbits, others);
    }
  }
  if (shape.roundTripMs !== undefined) await delay(near.network, far.network, shape.roundTripMs / 2, cleanUp);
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

/** Unlike with a relay, TCP sees this delay, so its windows and buffers limit the rate as on a real link. */
async function delay(near: Network, far: Network, delayMs: number, cleanUp: AsyncDisposableStack): Promise<void> {
  const program = join(near.folder, 'delay-line');
  await run(['cc', '-O2', '-o', program, join(import.meta.dirname, 'delay-line.c')]);
  const table = String(1000 + Number(near.ownAddress.split('.')[2]));
  const device = `delay${table}`;
  const line = spawn(program, [device, String(delayMs)], { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUp.defer(() => void line.stdin.end());
  if ((await line.stdout[Symbol.asyncIterator]().next()).done) throw new Error('the delay line did not start');
  // A late packet looks like congestion to TCP.
  setPriority(line.pid as number, constants.priority.PRIORITY_HIGHEST);
  // The long queue keeps the packets that arrive while the delay line waits for a core.
  await run(['ip', 'link', 'set', device, 'up', 'txqueuelen', '30000']);
  await run(['ip', 'route', 'add', 'default', 'dev', device, 'table', table]);
  await run(['ip', 'rule', 'add', 'priority', '1', 'iif', device, 'table', 'main']);
  await run(['ip', 'rule', 'add', 'priority', '2', 'from', subnetOf(near), 'to', subnetOf(far), 'table', table]);
  await run(['ip', 'rule', 'add', 'priority', '2', 'from', subnetOf(far), 'to', subnetOf(near), 'table', table]);
}
