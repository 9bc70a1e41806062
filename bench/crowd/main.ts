/**
 * Starts many clients at the same moment over TLS on three nodes:
 * `npm run bench -- crowd [--clients 1000] [--objects 20000] [--catalog etcd|postgres] [--write]`. The exit code is 1
 * if a request has failed or a lease has lapsed.
 */
import { parseArgs } from 'node:util';
import { markdownTable } from '../../tools/docs/table.ts';
import { optionsOrExit, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatFixed, formatWhole } from '../statistics.ts';
import { type Outcome, runCrowd } from './clients.ts';
import { startSite } from './site.ts';

function readOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      clients: { type: 'string', default: '1000' },
      objects: { type: 'string', default: '20000' },
      catalog: { type: 'string', default: 'etcd' },
      write: { type: 'boolean', default: false },
    },
  });
  const { catalog, write } = values;
  const objects = wholeNumber('--objects', Number(values.objects));
  if (catalog !== 'etcd' && catalog !== 'postgres') throw new Error('--catalog must be etcd or postgres');
  if (objects < 1_000) throw new Error('--objects must be at least 1000, to fill a page');
  return { catalog, write, objects, clients: wholeNumber('--clients', Number(values.clients)) } as const;
}

function rowOf([operation, outcomes]: [string, Outcome[]]): string[] {
  const times = outcomes.map(({ ms }) => ms).sort((left, right) => left - right);
  const seconds = (share: number) => `${formatFixed((times[Math.ceil(share * times.length) - 1] ?? 0) / 1000, 1)} s`;
  const failed = outcomes.filter(({ failure }) => failure !== undefined).length;
  const retries = outcomes.reduce((sum, each) => sum + each.retries, 0);
  return [operation, ...[outcomes.length, failed, retries].map(formatWhole), ...[0.5, 0.99, 1].map(seconds)];
}

const options = optionsOrExit(readOptions);
await using stack = new AsyncDisposableStack();
const site = await startSite(stack, options);
let [finished, failed] = [0, 0];
const outcomes = await runCrowd(site, options.clients, (ofClient) => {
  if (ofClient.some(({ failure }) => failure !== undefined)) failed += 1;
  if (++finished % 100 === 0) console.error(`${finished} clients have finished, ${failed} of them with a failure`);
});
const failures = new Set(outcomes.flatMap(({ failure }) => failure ?? []));
const lapses = (await site.metric('copyset_lease_lapses_total')).reduce((sum, each) => sum + each);
const stepMs = 1000 * Math.max(...(await site.metric('copyset_longest_step_seconds')));
const rows = Array.from(
  Map.groupBy(outcomes, ({ operation }) => operation),
  rowOf,
);
const result = [
  markdownTable(['operation', 'requests', 'failed', 'retries', 'p50', 'p99', 'slowest'], rows),
  `Lapses of a lease: ${lapses}. The longest step of a node took ${formatWhole(stepMs)} ms of CPU time.`,
  `${formatWhole(options.objects)} objects in ${options.catalog}; ${machine()}; load average ${loadText()}`,
].join('\n\n');
if (failures.size > 0 || lapses > 0) {
  console.error([site.log(), ...failures].join('\n'));
  process.exitCode = 1;
}
console.log(result);
if (options.write) await writeResult('crowd', result);
