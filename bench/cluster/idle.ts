/** Measures what a site uses while no client calls it. */
import { setTimeout as wait } from 'node:timers/promises';
import { run } from '../../test/store/cluster/machines/machine.ts';
import type { Cluster } from './cluster.ts';
import { metricsPort } from './copyset-site.ts';
import {
  type CatalogWork,
  catalogWorkOf,
  catalogWorkPer,
  cpuSecondsOf,
  linkBytesOf,
  memoryMiBOf,
  scrape,
} from './meters.ts';

/** Except for `nodes`, all numbers are for one node, and rates are per second. */
export type IdleRow = {
  readonly nodes: number;
  readonly cpuSeconds: number;
  readonly sentBytes: number;
  readonly receivedBytes: number;
  /** Calls from other nodes. */
  readonly peerCalls: number;
  readonly catalog: CatalogWork;
  readonly connectionsPerPeer: number;
  readonly rssMiB: number;
};

export async function measureIdle(site: Cluster, milliseconds: number): Promise<IdleRow> {
  const { nodes } = site;
  const read = async () => ({
    catalog: await catalogWorkOf(site.catalog),
    cpuSeconds: cpuSecondsOf(nodes),
    link: linkBytesOf(nodes),
    atMs: performance.now(),
  });
  // A scrape makes calls to the other nodes, so only one node is asked, and outside the other measurements.
  const readCalls = async () => {
    const atMs = performance.now();
    return { atMs, calls: (await scrape(nodes.slice(0, 1), metricsPort))('copyset_node_calls_total') };
  };
  const callsBefore = await readCalls();
  const before = await read();
  await wait(milliseconds);
  const after = await read();
  const callsAfter = await readCalls();
  const nodeSeconds = (nodes.length * (after.atMs - before.atMs)) / 1000;
  return {
    nodes: nodes.length,
    cpuSeconds: (after.cpuSeconds - before.cpuSeconds) / nodeSeconds,
    sentBytes: (after.link.sent - before.link.sent) / nodeSeconds,
    receivedBytes: (after.link.received - before.link.received) / nodeSeconds,
    peerCalls: (callsAfter.calls - callsBefore.calls) / ((callsAfter.atMs - callsBefore.atMs) / 1000),
    catalog: catalogWorkPer(nodeSeconds, before.catalog, after.catalog),
    connectionsPerPeer: await countConnections(site),
    rssMiB: memoryMiBOf(nodes, 'VmRSS') / nodes.length,
  };
}

/** Counts the connections between the first two nodes, whichever has opened them. */
async function countConnections({ nodes: [first, second] }: Cluster): Promise<number> {
  const filter = ['state', 'established', 'dst', second?.address ?? ''];
  const lines = await run([...(first?.under ?? []), 'ss', '--tcp', '--numeric', '--no-header', ...filter]);
  return lines.split('\n').length - 1;
}
