/**
 * Measures a site of three nodes on local disks: `npm run bench -- nodes [--quick] [--catalog URL] [--write]`. It
 * kills and stops each node under load, and reports the peak memory of the nodes. The exit code is 1 if a request has
 * failed.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { markdownTable } from '../../tools/docs/table.ts';
import { bucket } from '../load/endpoint.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatFixed, formatWhole } from '../statistics.ts';
import { measureOutage, type Phases, type TimedRequest } from './outage.ts';
import { Site } from './site.ts';

const budgetMiB = 512;
/** A node may use this much in addition to its memory budget. */
const overheadMiB = 256;
const memory = ['--memory-bytes', `${budgetMiB}MiB`];
/** This is longer than the slowest acceptable request, and long enough for another node to become the coordinator. */
const downMs = 12_000;

const endings = [
  { name: 'killed', signal: 'SIGKILL', goalMs: 10_000 },
  { name: 'stopped cleanly', signal: 'SIGTERM', goalMs: 2_000 },
] as const;

/** Ends each of the nodes in both ways. One of them is the coordinator. */
async function outageTable(site: Site, names: readonly string[]): Promise<string> {
  const rows: string[][] = [];
  for (const { name, signal, goalMs } of endings) {
    const outages: Phases[] = [];
    for (const node of names) {
      console.error(`${node} is ${name}`);
      outages.push(await measureOutage(site, { node, signal, downMs }));
    }
    const during = (phase: keyof Phases) => outages.flatMap((outage) => outage[phase]);
    rows.push(
      outageRow(`before a node is ${name}`, during('before')),
      outageRow(`after it is ${name}`, during('down'), goalMs),
      outageRow('while it returns', during('returning')),
    );
  }
  return markdownTable(['through the other nodes', 'requests', 'failed', 'slowest', 'accepted', ''], rows);
}

function outageRow(what: string, requests: readonly TimedRequest[], goalMs?: number): string[] {
  const failures = requests.flatMap(({ failure }) => failure ?? []);
  for (const failure of failures) console.error(`${what}: ${failure}`);
  if (failures.length > 0) process.exitCode = 1;
  const slowestMs = requests.reduce((most, { startedMs, endedMs }) => Math.max(most, endedMs - startedMs), 0);
  const cells = [what, formatWhole(requests.length), `${failures.length}`, `${formatFixed(slowestMs / 1000, 2)} s`];
  if (goalMs === undefined) return [...cells, '', ''];
  return [...cells, `none fails, <= ${goalMs / 1000} s`, verdict(failures.length === 0 && slowestMs <= goalMs)];
}

function memoryTable({ peaks }: Site): string {
  const accepted = `<= ${budgetMiB} + ${overheadMiB} MiB`;
  const row = ([name, peakMiB]: readonly [string, number]) => [
    name,
    `${formatWhole(peakMiB)} MiB`,
    accepted,
    verdict(peakMiB <= budgetMiB + overheadMiB),
  ];
  return markdownTable(['node', 'peak RSS', 'accepted', ''], Array.from(peaks, row));
}

function verdict(isMet: boolean): string {
  return isMet ? 'met' : '**not met**';
}

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    write: { type: 'boolean', default: false },
    catalog: { type: 'string' },
  },
});
const loadBefore = loadText();
await using cleanUp = new AsyncDisposableStack();
const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-nodes-'));
cleanUp.defer(() => rm(folder, { recursive: true }));
const catalog = values.catalog === undefined ? [] : ['--catalog', values.catalog];
const site = cleanUp.use(await Site.start(join(folder, 'site'), [...memory, ...catalog]));
let isComplete = false;
cleanUp.defer(() => {
  if (!isComplete || process.exitCode === 1) console.error(`The end of the nodes' log:\n${site.log.slice(-8_000)}`);
});
await site.untilSafe();
await site.nodes[0]?.client.createBucket(bucket);
const names = site.nodes.map(({ name }) => name);
const outages = await outageTable(site, values.quick ? names.slice(0, 1) : names);
await site.recordPeaks();
isComplete = true;
const about = `${machine()}; load average before ${loadBefore}, after ${loadText()}`;
const result = [outages, memoryTable(site), about].join('\n\n');
console.log(result);
if (values.write) await writeResult('nodes', result);
