/**
 * Compares a large store with one that is a hundred times smaller: `npm run bench -- large-store [--only NAME,...]
 * [--size N] [--quick] [--json] [--dir PATH] [--keep] [--write]`.
 *
 * The stores are `sqlite` and `etcd` with ten million objects, `postgres` with thirty million, and `volume` with twenty
 * million blocks. All four take hours, and up to 40 GB at a time. `fork` and `fork-etcd` only fork a million
 * objects. `--size` replaces the large size, and `--keep` leaves the files and logs in place.
 */
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { addSparseBlocks } from '../../test/support/sparse-volume.ts';
import { commonOptions, optionsOrExit, readCommon, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { compare, type Figure, formatValue, type Result, type Trial } from './figures.ts';
import { fill } from './fill.ts';
import { measureBackups, measureCollection, measureFork, measureMigration, measureStart } from './jobs.ts';
import { Meter } from './meter.ts';
import { measureRequests } from './requests.ts';
import { Store } from './store.ts';

const scenarios = {
  sqlite: { catalog: 'sqlite', size: 10e6, unit: 'objects', measure: manyObjects },
  etcd: { catalog: 'etcd', size: 10e6, unit: 'objects', measure: manyObjects },
  postgres: { catalog: 'postgres', size: 30e6, unit: 'objects', measure: manyObjects },
  fork: { catalog: 'sqlite', size: 1e6, unit: 'objects', measure: forkedObjects },
  'fork-etcd': { catalog: 'etcd', size: 1e6, unit: 'objects', measure: forkedObjects },
  volume: { catalog: 'postgres', size: 20e6, unit: 'blocks', measure: manyBlocks },
} as const;
const quickSize = 20_000;
const minSize = 2_000;
const maxQuietWaitMs = 5 * 60_000;

type Name = keyof typeof scenarios;
type Options = ReturnType<typeof readOptions>;

function readOptions(args: readonly string[]) {
  const own = { only: { type: 'string' }, size: { type: 'string' }, keep: { type: 'boolean' } } as const;
  const { values } = parseArgs({ args: [...args], options: { ...commonOptions, ...own } });
  const known = Object.keys(scenarios);
  const names = values.only?.split(',') ?? known;
  if (!names.every((name) => known.includes(name))) throw new Error(`--only takes some of ${known.join(', ')}`);
  const size = values.size === undefined ? undefined : wholeNumber('--size', Number(values.size));
  if (size !== undefined && size < minSize) throw new Error(`--size must be at least ${minSize}`);
  const common = readCommon(values, { repeats: 1, seconds: 1, quickSeconds: 1 });
  return { ...common, names: names as Name[], size, keep: values.keep === true };
}

async function manyObjects(trial: Trial): Promise<void> {
  const { store, size, meter, isQuick, signal, record } = trial;
  await fill(store, size, signal);
  const [filesMiB] = execFileSync('du', ['-sm', store.folder], { encoding: 'utf8' }).split('\t');
  record({ name: 'files, MiB', value: Number(filesMiB) });
  await measureStart(trial, 'start');
  await measureCollection(trial);
  record({ name: 'idle, % of a core', value: 100 * (await meter.untilQuiet(isQuick ? 0 : maxQuietWaitMs, signal)) });
  await measureRequests(trial);
  await measureBackups(trial);
  await recordProcesses(trial);
  if (store.kind === 'etcd') await measureMigration(trial);
}

async function forkedObjects(trial: Trial): Promise<void> {
  await fill(trial.store, trial.size, trial.signal);
  await trial.store.start(trial.signal);
  await measureFork(trial);
  await recordProcesses(trial);
}

/** The added blocks are holes in sparse files, so only starts and memory mean anything. */
async function manyBlocks(trial: Trial): Promise<void> {
  const { store, size } = trial;
  await fill(store, 1, trial.signal);
  await addSparseBlocks(store.volume, { blocks: size, classId: 1 });
  await measureStart(trial, 'start');
  await store.stop('SIGKILL');
  await measureStart(trial, 'start after SIGKILL');
  await recordProcesses(trial);
}

async function recordProcesses({ store, meter, record }: Trial): Promise<void> {
  const { serverBytes, databaseBytes } = meter.memory();
  record(
    { name: 'longest step, CPU ms', value: 1000 * (await store.metric('copyset_longest_step_seconds')) },
    { name: 'memory of the server, MiB', value: serverBytes / MiB },
    { name: 'peak of the server, MiB', value: meter.peak.serverBytes / MiB },
  );
  if (store.kind !== 'sqlite')
    record({ name: 'lapses of the lease', value: await store.metric('copyset_lease_lapses_total') });
  if (store.kind !== 'etcd') return;
  record(
    { name: 'memory of etcd, MiB', value: databaseBytes / MiB },
    { name: 'peak of etcd, MiB', value: meter.peak.databaseBytes / MiB },
  );
}

async function measureStore(name: Name, size: number, options: Options, signal: AbortSignal): Promise<Result> {
  await using stack = new AsyncDisposableStack();
  const folder = await mkdtemp(join(options.dir, 'copyset-large-'));
  if (options.keep) console.error(`The files are in ${folder}.`);
  else stack.defer(() => rm(folder, { recursive: true, force: true, maxRetries: 10 }));
  const store = stack.use(new Store(scenarios[name].catalog, folder));
  const figures: Figure[] = [];
  const record: Trial['record'] = (...added) => {
    figures.push(...added);
    for (const figure of added) console.error(`${name}, ${size}: ${figure.name}: ${formatValue(figure.value)}`);
  };
  try {
    await store.create(signal);
    const meter = stack.use(new Meter());
    await scenarios[name].measure({ store, size, meter, isQuick: options.quick, signal, record });
  } catch (error) {
    console.error(`${store.log.slice(-4000)}bench: ${name}, ${size}: ${(error as Error).message}`);
    process.exitCode = 1;
  }
  return { size, figures };
}

async function main(options: Options): Promise<void> {
  const ending = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM'] as const) process.once(name, () => ending.abort());
  for (const name of options.names) {
    const size = options.size ?? (options.quick ? quickSize : scenarios[name].size);
    const about = `${machine()}; load average before ${loadText()}`;
    const small = await measureStore(name, Math.max(minSize, Math.round(size / 100)), options, ending.signal);
    if (process.exitCode === 1) return;
    const large = await measureStore(name, size, options, ending.signal);
    const result = `${compare(small, large, scenarios[name].unit)}\n\n${about}`;
    console.log(options.json ? JSON.stringify({ name, about, small, large }) : `${name}\n\n${result}\n`);
    if (process.exitCode === 1) return;
    if (options.write) await writeResult(`large-store-${name}`, result);
  }
}

if (import.meta.main) await main(optionsOrExit(readOptions));
