/** Measures what a site uses while no client calls it. */
import { setTimeout as wait } from 'node:timers/promises';
import { run } from '../../test/nodes/machines/machine.ts';
import type { Cluster } from './cluster.ts';
import { type CatalogWork, catalogWorkOf, catalogWorkPer, cpuSecondsOf, linkBytesOf, memoryMiBOf } from './meters.ts';

/** Except for `nodes`, all numbers are for one node, and rates are per second. */
export type IdleRow = {
  readonly nodes: number;
  readonly cpuSeconds: number;
  readonly sentBytes: number;
  readonly catalog: CatalogWork;
  readonly connectionsPerPeer: number;
  readonly rssMiB: number;
};

export async function measureIdle(site: Cluster, milliseconds: number): Promise<IdleRow> {
  const { nodes } = site;
  const read = async () => ({
    catalog: await catalogWorkOf(site.catalog),
    cpuSeconds: cpuSecondsOf(nodes),
    sentBytes: linkBytesOf(nodes).sent,
    atMs: performance.now(),
  });
  const before = await read();
  await wait(milliseconds);
  const after = await read();
  const nodeSeconds = (nodes.length * (after.atMs - before.atMs)) / 1000;
  return {
    nodes: nodes.length,
    cpuSeconds: (after.cpuSeconds - before.cpuSeconds) / nodeSeconds,
    sentBytes: (after.sentBytes - before.sentBytes) / nodeSeconds,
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
