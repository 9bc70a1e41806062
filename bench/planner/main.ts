/**
 * Compares the planner's predictions of space, repair time and the lag of a link with running stores of two sizes:
 * `npm run bench -- planner [--quick] [--write]`. It needs root. `--quick` takes only the smaller size and less data.
 */
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { etcdMembers } from '../../test/store/cluster/machines/databases.ts';
import { whyNoNetwork } from '../../test/store/cluster/machines/network.ts';
import { formatFixed, formatWhole } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import type { Comparison } from './comparison.ts';
import { compareLag, type Link } from './link.ts';
import { compareRepair, type Scenario } from './repair.ts';
import { whyNoSlowDisks } from './slow-disks.ts';

const { values } = parseArgs({
  options: { quick: { type: 'boolean', default: false }, write: { type: 'boolean', default: false } },
});

const server = { servers: 1, disksPerServer: 4, redundancy: { copies: 2 }, lost: 'disk' } as const;
const cluster = { servers: 4, disksPerServer: 3, redundancy: { copies: 3 }, objects: 2048 };
const scenarios: readonly Scenario[] = values.quick
  ? [{ ...server, objects: 64 }]
  : [
      { ...server, objects: 512 },
      { ...cluster, lost: 'disk' },
      { ...cluster, lost: 'server' },
      { ...cluster, redundancy: { erasure: '5+3' }, lost: 'disk' },
    ];
const slowLink = { servers: 1, mbits: 100, roundTripMs: 40 };
const links: readonly Link[] = values.quick
  ? [{ ...slowLink, files: 1 }]
  : [
      { ...slowLink, files: 4 },
      { servers: 3, mbits: 100, roundTripMs: 100, files: 8 },
    ];

const serversText = (servers: number) => (servers === 1 ? '1 server' : `${servers} servers`);

function describeScenario({ servers, disksPerServer, redundancy, objects }: Scenario): string {
  const kept = 'copies' in redundancy ? `${redundancy.copies} copies` : redundancy.erasure;
  return `${serversText(servers)} with ${disksPerServer} disks, ${kept} of ${formatWhole(objects)} MiB`;
}

function describeLink({ servers, mbits, roundTripMs }: Link): string {
  return `2 sites of ${serversText(servers)}, ${mbits} Mbit/s, round trip of ${roundTripMs} ms`;
}

async function rowsOf(store: string, compare: () => Promise<Comparison[]>): Promise<string[][]> {
  console.error(`Measuring ${store}`);
  return (await compare()).map(({ what, unit, predicted, measured }) => {
    if (predicted === undefined) throw new Error(`the planner does not predict the ${what} for ${store}`);
    const show = (value: number) =>
      unit === 'bytes' ? `${formatWhole(value / MiB)} MiB` : `${formatFixed(value, value < 10 ? 2 : 0)} s`;
    const cells = [what, show(predicted), show(measured), formatFixed(predicted / measured, 2)];
    console.error(`  ${cells.join(' | ')}`);
    return [store, ...cells];
  });
}

const missing = whyNoNetwork() ?? whyNoSlowDisks ?? etcdMembers.whyMissing() ?? installIfPossible('cc', 'gcc');
if (missing === undefined) {
  const rows: string[][] = [];
  for (const each of scenarios) rows.push(...(await rowsOf(describeScenario(each), () => compareRepair(each))));
  for (const each of links) rows.push(...(await rowsOf(describeLink(each), () => compareLag(each))));
  const table = markdownTable(['store', 'what', 'predicted', 'measured', 'predicted / measured'], rows);
  const result = `${table}\n\n${machine()}`;
  console.log(result);
  if (values.write) await writeResult('planner', result);
} else {
  console.log(`Skipped: ${missing}`);
}
