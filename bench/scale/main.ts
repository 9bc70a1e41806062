/**
 * Counts what the nodes of a large site ask of each other and of the catalog. It simulates the production code.
 *
 *   npm run bench -- scale [--quick] [--json] [--write] [--nodes N,...] [--only start,idle,writes,node,rack]
 *                          [--seconds S] [--cpu-seconds S]
 *   npm run bench -- scale --real [--write] [--nodes N] [--seconds S] [--dir PATH]
 *
 * Each size has one process for `start` and one for the other scenarios, and `--cpu-seconds` limits each process.
 * `--write` replaces only the results that this run has produced.
 * `--real` compares the simulation with a site of real processes.
 */
import { fork } from 'node:child_process';
import { on, once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { whyNoPostgres } from '../../tools/engines/postgres.ts';
import { commonOptions, optionsOrExit, readCommon, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { measureRealSite } from './real-site.ts';
import { ratioTable, scaleChart, scaleTables } from './report.ts';
import { loadResults, type Result, saveResults, scenarios, withResult } from './results.ts';
import type { Task } from './simulated-site.ts';

const chartFile = new URL('../../docs/benchmarks-scale.svg', import.meta.url);

/** With this limit, the four default sizes take about 15 minutes together. Large sites need more to finish. */
const defaultCpuSeconds = 120;

/** One heap holds all nodes. With the default limits, collecting it would take much of the CPU time. */
const heapOptions = [
  '--min-semi-space-size=64',
  '--max-semi-space-size=64',
  '--initial-old-space-size=3000',
  '--max-old-space-size=12000',
];

function readOptions(args: readonly string[]) {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean', default: false }] as const;
  const own = { nodes: text, only: text, 'cpu-seconds': text, real: flag };
  const { values } = parseArgs({ args: [...args], options: { ...commonOptions, ...own } });
  const { real, quick, 'cpu-seconds': limit } = values;
  const given = values.nodes ?? (quick ? '4' : real ? '16' : '16,50,100,250');
  const sizes = given.split(',').map((size) => wholeNumber('--nodes', Number(size)));
  const only = values.only?.split(',') ?? scenarios;
  const chosen = scenarios.filter((scenario) => only.includes(scenario));
  if (chosen.length !== only.length) throw new Error(`--only must list some of ${scenarios.join()}`);
  if (sizes.some((size) => size < (real ? 3 : 4))) throw new Error('--nodes is too small for three copies');
  const missing = real ? whyNoPostgres() : undefined;
  if (missing !== undefined) throw new Error(missing);
  const cpuSeconds = wholeNumber('--cpu-seconds', Number(limit ?? defaultCpuSeconds));
  // The frequent jobs of a node repeat every four seconds. Real nodes need longer, because their pace varies.
  const common = readCommon(values, { repeats: 1, seconds: real ? 20 : 4, quickSeconds: 1 });
  return { ...common, sizes, chosen, cpuSeconds, real };
}

const options = optionsOrExit(readOptions);

/** Yields one result for each scenario, as soon as it is known. */
async function* simulate(nodes: number, wanted: Task['scenarios']): AsyncGenerator<Result> {
  const { cellMs: steadyMs, cpuSeconds } = options;
  const task: Task = { nodes, scenarios: wanted, steadyMs, cpuSeconds };
  const execArgv = [...process.execArgv, ...heapOptions];
  const child = fork(new URL('./simulated-site.ts', import.meta.url), [JSON.stringify(task)], { execArgv });
  const closed = once(child, 'close');
  let finished = 0;
  for await (const [result] of on(child, 'message', { close: ['close'] })) {
    finished += 1;
    yield result as Result;
  }
  const [code] = await closed;
  if (code !== 0) throw new Error(`the simulation of ${nodes} nodes has failed`);
  for (const scenario of wanted.slice(finished)) yield { nodes, scenario };
}

async function countSimulated(): Promise<void> {
  let results = options.write ? await loadResults() : [];
  const groups = [...Map.groupBy(options.chosen, (scenario) => scenario === 'start').values()];
  for (const [nodes, group] of options.sizes.flatMap((size) => groups.map((each) => [size, each] as const))) {
    for await (const result of simulate(nodes, group)) {
      const outcome = result.counts === undefined ? 'did not finish' : `${result.counts.cpuMs} ms of CPU time`;
      console.error(`${nodes} nodes, ${result.scenario}: ${outcome}`);
      results = withResult(results, result);
      if (!options.write) continue;
      await saveResults(results);
      await writeResult('scale', machine());
      await writeFile(chartFile, scaleChart(results));
    }
  }
  console.log(options.json ? JSON.stringify(results) : `${scaleTables(results)}\n\n${machine()}`);
}

async function compareWithReal(): Promise<void> {
  const pairs: { readonly real: Result; readonly simulated: Result }[] = [];
  for (const nodes of options.sizes) {
    const real = await measureRealSite({ nodes, steadyMs: options.cellMs, dir: options.dir });
    const simulated = await Array.fromAsync(simulate(nodes, ['idle', 'writes']));
    pairs.push(...real.map((result, at) => ({ real: result, simulated: simulated[at] as Result })));
  }
  const tables = pairs.map(({ real, simulated }) => ratioTable(real, simulated));
  const printed = [...tables, `${machine()}; load average ${loadText()}`].join('\n\n');
  console.log(options.json ? JSON.stringify(pairs) : printed);
  if (options.write) await writeResult('scale-real', printed);
}

await (options.real ? compareWithReal() : countSimulated());
