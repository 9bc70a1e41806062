/**
 * Measures what the catalog's checksums cost small requests: `npm run bench -- checksums --baseline DIR [--database
 * sqlite|postgres|etcd] [--quick] [--repeats N] [--seconds S] [--write]`. DIR is a clone of a version without them,
 * such as 6abb0f50, with its packages installed. The two servers take turns.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { markdownTable } from '../../tools/docs/table.ts';
import { etcd } from '../../tools/engines/etcd.ts';
import { postgres } from '../../tools/engines/postgres.ts';
import { commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { loadProgram, runPlan } from '../load/program.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { makePlan, noTimeLimitMs } from '../run/preload.ts';
import { objectsBefore, putOf, type Requests, requestsOf } from '../run/requests.ts';
import { pageKeys, type Workload } from '../run/workload.ts';
import { formatFixed, formatWhole, median } from '../statistics.ts';
import { startCopyset } from '../targets/copyset.ts';
import type { RunningServer } from '../targets/target.ts';

const engines = new Map(Object.entries({ sqlite: undefined, postgres, etcd }));

const { baseline, database, quick, repeats, cellMs, dir, write } = optionsOrExit((args) => {
  const own = { baseline: { type: 'string' }, database: { type: 'string', default: 'sqlite' } } as const;
  const { values } = parseArgs({ args, options: { ...commonOptions, ...own } });
  if (values.baseline === undefined) throw new Error('--baseline must name a clone of a version without checksums');
  if (!engines.has(values.database)) throw new Error('--database must be sqlite, postgres or etcd');
  return { ...values, ...readCommon(values, { repeats: 7, seconds: 1, quickSeconds: 0.2 }) };
});

const small = { bytes: 4096, connections: 32 };
const workloads: readonly Workload[] = [
  // The objects outnumber the entries of SQLite's read cache, so that every GET verifies a record.
  { name: 'GET of 4 KiB', kind: 'get', objects: quick ? 100 : 10_000, ...small },
  { name: 'listing of 1,000 keys', kind: 'list', objects: pageKeys, ...small, connections: 4 },
  { name: 'PUT of 4 KiB', kind: 'put', objects: quick ? 100 : 10_000, ...small },
];

await using stack = new AsyncDisposableStack();
const folder = stack.adopt(await mkdtemp(join(dir, 'copyset-checksums-')), (path) => rm(path, { recursive: true }));
const { signal } = new AbortController();
const load = { program: loadProgram(folder), under: [], print: console.error, signal };

async function start(name: string, clone?: string): Promise<RunningServer> {
  const secret = join(folder, 'secret');
  await writeFile(secret, 'only-for-this-run');
  const flags = ['--root-access-key-id', 'BENCH', '--root-secret-key-file', secret];
  const engine = stack.adopt(await engines.get(database)?.start(), (running) => running?.stop());
  if (engine !== undefined) flags.push('--catalog', String(engine.options.catalog));
  return stack.adopt(await startCopyset(join(folder, name), { copies: 1, flags, clone }), (server) => server.stop());
}

/** Returns a function that sends the requests for some time, and resolves with their number per second. */
async function sender({ endpoint }: RunningServer, requests: Requests, connections: number) {
  const planFolder = await mkdtemp(join(folder, 'plan-'));
  const plan = stack.use(await makePlan(endpoint, requests, { ...load, planFolder }));
  return async (milliseconds: number) => {
    const outcome = await runPlan(load.program, { ...plan, connections, milliseconds }, load);
    if (Object.keys(outcome.statuses).some((status) => status !== '200'))
      throw new Error(`some requests failed: ${JSON.stringify(outcome.statuses)}`);
    return outcome.requests / outcome.seconds;
  };
}

/** Writes the objects that the workload needs, and runs it until its code is compiled. */
async function prepare(server: RunningServer, workload: Workload) {
  const requests = objectsBefore(workload).map((key) => putOf(server.endpoint, key, workload.bytes));
  if (requests.length > 0) await (await sender(server, { requests, once: true }, small.connections))(noTimeLimitMs);
  const send = await sender(server, requestsOf(server.endpoint, workload), workload.connections);
  await send(3 * cellMs);
  return { send, rates: [] as number[] };
}

const servers = { with: await start('with'), without: await start('without', baseline) };
const rows: string[][] = [];
for (const workload of workloads) {
  const pair = [await prepare(servers.with, workload), await prepare(servers.without, workload)] as const;
  for (let round = 0; round < repeats; round++)
    for (const { send, rates } of round % 2 === 0 ? pair : pair.toReversed()) rates.push(await send(cellMs));
  const ratios = pair[0].rates.map((rate, at) => rate / (pair[1].rates[at] as number));
  const [ratio, least, most] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((x) => formatFixed(x, 2));
  const medians = pair.map(({ rates }) => `${formatWhole(median(rates))}/s`);
  rows.push([workload.name, ...medians, `${ratio} (${least} .. ${most})`]);
}

const table = markdownTable([`request (${database})`, 'with checksums', 'without', 'ratio (least .. most)'], rows);
const result = `${table}\n\n${machine()}; load average ${loadText()}`;
console.log(result);
if (write) await writeResult('checksums', result);
