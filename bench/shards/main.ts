/**
 * Measures how `copyset shards` assigns files to workers: `npm run bench -- shards [--files N] [--workers N]
 * [--write]`. docs/benchmarks.md describes the setting.
 */
import { loadavg } from 'node:os';
import { parseArgs } from 'node:util';
import { seededRandom } from '../../src/base/random.ts';
import { KiB } from '../../src/base/units.ts';
import type { File } from '../../src/cli/scheduling/assign-files.ts';
import { type GivenWorker, planShards } from '../../src/cli/scheduling/shard-plan.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { optionsOrExit, wholeNumber } from '../command-line.ts';
import { writeResult } from '../results-file.ts';
import { formatWhole } from '../statistics.ts';

const options = optionsOrExit((args) => {
  const flags = { files: { type: 'string' }, workers: { type: 'string' }, write: { type: 'boolean' } } as const;
  const { values } = parseArgs({ args: [...args], options: flags });
  return {
    files: wholeNumber('--files', Number(values.files ?? 100_000)),
    workers: wholeNumber('--workers', Number(values.workers ?? 1_000)),
    write: values.write,
  };
});

const random = seededRandom(1);
const nodes = Array.from({ length: 100 }, (_, at) => ({ name: `node${at}`, endpoint: `http://node${at}:9000` }));
/** The sizes range from 8 KiB to 8 MiB, and small files are the most frequent. */
const files = Array.from({ length: options.files }, (_, at): File => {
  const bytes = Math.round(8 * KiB * 2 ** (random.integer(1000) / 100));
  const holders = new Set<string>();
  while (holders.size < 3) holders.add(`node${random.integer(nodes.length)}`);
  return { key: `train/${at}`, bytes, nodes: Object.fromEntries([...holders].map((node) => [node, bytes])), zones: {} };
});
const workerAt = (at: number): GivenWorker => ({ name: `${at}`, weight: 1, machine: `node${at % nodes.length}` });
const workers = Array.from({ length: options.workers }, (_, at) => workerAt(at));
const sum = (numbers: readonly number[]) => numbers.reduce((total, each) => total + each, 0);
const totalBytes = sum(files.map(({ bytes }) => bytes));
const percent = (bytes: number) => `${((100 * bytes) / totalBytes).toFixed(1)} %`;

const rows: string[][] = [];
function measure(name: string, given: readonly GivenWorker[], previous?: ReturnType<typeof planShards>) {
  const [startedMs, cpuBefore] = [performance.now(), process.cpuUsage()];
  const plan = planShards({ files, nodes }, given, previous?.workers);
  const ms = performance.now() - startedMs;
  const { user, system } = process.cpuUsage(cpuBefore);
  const staying = new Set(given.map((worker) => worker.name));
  const orphans = sum(previous?.workers.map((worker) => (staying.has(worker.name) ? 0 : worker.files.length)) ?? []);
  const local = percent(sum(plan.workers.map(({ bytesOnNode }) => bytesOnNode)));
  const moves = previous === undefined ? ['', ''] : [plan.movedFiles, orphans].map(formatWhole);
  rows.push([name, formatWhole(ms), formatWhole((user + system) / 1000), plan.maxFill.toFixed(3), local, ...moves]);
  return plan;
}

function dealInTurn(name: string, count: number, countBefore?: number): void {
  const byWorker = [...Map.groupBy(files, (_, at) => at % count)];
  const fullest = Math.max(...byWorker.map(([, own]) => sum(own.map(({ bytes }) => bytes))));
  const local = sum(files.map((file, at) => file.nodes[workerAt(at % count).machine ?? ''] ?? 0));
  const moved = files.filter((_, at) => at % count !== at % (countBefore ?? count)).length;
  const fill = ((fullest * count) / totalBytes).toFixed(3);
  rows.push([name, '', '', fill, percent(local), countBefore === undefined ? '' : formatWhole(moved), '']);
}

const first = measure('first assignment', workers);
measure('a worker leaves', workers.slice(0, -1), first);
measure('a worker joins', [...workers, workerAt(workers.length)], first);
const weighted = workers.map((worker, at) => ({ ...worker, weight: 1 + (at % 3) }));
measure('weights change to 1, 2 and 3', weighted, first);
dealInTurn('in turn', workers.length);
dealInTurn('in turn, a worker leaves', workers.length - 1, workers.length);

const heads = [
  '',
  'ms',
  'CPU ms',
  'fullest / its share',
  'local bytes',
  'files moved',
  'files of the worker that left',
];
const setting = `${formatWhole(files.length)} files, ${formatWhole(workers.length)} workers`;
const result = `${setting}; load average ${loadavg()[0]?.toFixed(1)}\n\n${markdownTable(heads, rows)}`;
console.log(result);
if (options.write) await writeResult('shards', result);
