/**
 * Measures the costs from which docs/decisions/large-sites.md and the planner calculate the limits of a site:
 * `npm run bench -- limits [--write]`. They are CPU times, so a machine with two cores can measure them.
 */
import { parseArgs } from 'node:util';
import type { VolumeId } from '../../src/base/ids.ts';
import { KiB } from '../../src/base/units.ts';
import type { LayoutVolume } from '../../src/store/layout/layout.ts';
import { planLayout } from '../../src/store/layout/plan-layout.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { etcd } from '../../tools/engines/etcd.ts';
import { postgres } from '../../tools/engines/postgres.ts';
import { optionsOrExit } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatWhole } from '../statistics.ts';
import { type CatalogCosts, measureCatalog } from './catalog-costs.ts';
import { measurePeers } from './peer-costs.ts';

const disksPerNode = 12;
const options = optionsOrExit((args) => parseArgs({ args: [...args], options: { write: { type: 'boolean' } } }).values);

/** Plans the layout with three copies after a site has lost one node, and returns the CPU time in milliseconds. */
function planAfterLoss(nodes: number): number {
  const volumes = Array.from({ length: nodes * disksPerNode }, (_, at): LayoutVolume => {
    const node = Math.floor(at / disksPerNode);
    const id = at.toString(16).padStart(16, '0') as VolumeId;
    return { id, weight: 1, domain: ['site', 'zone', `rack${Math.floor(node / 10)}`, `node${node}`, id] };
  });
  const previous = planLayout({ classId: 3, copies: 3, volumes, epoch: 1 });
  const before = process.cpuUsage();
  planLayout({ classId: 3, copies: 3, volumes: volumes.slice(disksPerNode), previous, epoch: 2 });
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

const { checkUs, peerBytes } = await measurePeers(disksPerNode);
const catalogs = [await measureCatalog(postgres, disksPerNode), await measureCatalog(etcd, disksPerNode)];
const operations: Readonly<Record<keyof CatalogCosts, string>> = {
  read: 'finding an object',
  write: 'storing an object on volumes in memory',
  heartbeat: "reading one node's lease and heartbeat",
  collection: 'garbage collection, for each object',
};
const rows = Object.entries(operations).map(([name, text]) => {
  const times = catalogs.map((costs) => costs[name as keyof CatalogCosts]);
  return [text, ...times.flatMap(({ databaseUs, nodeUs }) => [databaseUs.toFixed(1), nodeUs.toFixed(1)])];
});
const others = [
  ['checking a volume of another node, on both nodes', `${checkUs.toFixed(0)} us`],
  ['idle connections to and from one other node', `${formatWhole(peerBytes / KiB)} KiB`],
  ...[10, 100, 256].map((nodes) => [`a new layout for ${nodes} nodes`, `${formatWhole(planAfterLoss(nodes))} ms`]),
];
const result = [
  markdownTable(['CPU time in us', 'PostgreSQL', 'its client', 'etcd', 'its client'], rows),
  markdownTable([`with ${disksPerNode} disks in each node`, 'cost'], others),
  `${machine()}; load average ${loadText()}`,
].join('\n\n');
console.log(result);
if (options.write) await writeResult('limits', result);
