/**
 * Compares erasure coding with MinIO's, both with 4+2: `npm run bench -- erasure [--quick] [--json] [--repeats N]
 * [--seconds S] [--dir PATH] [--write]`. A run needs about 20 GB in `--dir`.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { send, upload } from '../large/load.ts';
import { loadProgram } from '../load/program.ts';
import { loadText, machine } from '../machine.ts';
import { cacheFolder, installPeer } from '../peers/packages.ts';
import { writeResult } from '../results-file.ts';
import { named, type Workload } from '../run/workload.ts';
import { formatFixed, formatWhole, percentile } from '../statistics.ts';
import { type CodedStore, startCodedCopyset, startCodedMinio, waitUntil } from './stores.ts';

const defaults = { repeats: 3, seconds: 1.5, quickSeconds: 0.5 };
const options = optionsOrExit((args) =>
  readCommon(parseArgs({ args: [...args], options: commonOptions }).values, defaults),
);
const sizes = [
  { bytes: MiB, connections: 8, objects: 64 },
  { bytes: 64 * MiB, connections: options.quick ? 2 : 8, objects: options.quick ? 4 : 32 },
];
const gets = sizes.map((size) => named({ what: `GET ${size.bytes / MiB} MiB`, kind: 'get', ...size }));
const puts = sizes.map((size) => named({ what: `PUT ${size.bytes / MiB} MiB`, kind: 'put', ...size }));
const ending = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => ending.abort(new Error(`ended by ${signal}`)));

/** Returns the MB/s of each row. The PUTs come last, because the repair would also restore what they overwrite. */
async function measure(start: (folder: string) => Promise<CodedStore>): Promise<Map<string, number>> {
  await using cleanUp = new AsyncDisposableStack();
  const folder = await mkdtemp(join(options.dir, 'copyset-bench-erasure-'));
  cleanUp.defer(() => rm(folder, { recursive: true }));
  const store = cleanUp.adopt(await start(folder), (started) => started.stop());
  const load = {
    program: loadProgram(cacheFolder()),
    under: [],
    planFolder: folder,
    signal: ending.signal,
    print: console.error,
  };
  const rateOf = async (workload: Workload) => {
    const sending = { endpoints: [store.endpoint], workload };
    await send(sending, load);
    const samples: number[] = [];
    for (let repeat = 0; repeat < options.repeats; repeat++) {
      const { requests, seconds } = await send({ ...sending, milliseconds: options.cellMs }, load);
      samples.push((requests * workload.bytes) / seconds / 1e6);
    }
    return percentile(samples, 0.5);
  };
  const rates = new Map<string, number>();
  for (const workload of gets) await upload(store.endpoint, workload, load);
  for (const workload of gets) rates.set(workload.name, await rateOf(workload));
  await store.loseDisks();
  for (const workload of gets) rates.set(`${workload.name}, two disks missing`, await rateOf(workload));
  const [repairRate] = await Promise.all([watchRepair(store), store.replaceDisks()]);
  rates.set('repair of two disks', repairRate);
  for (const workload of puts) rates.set(workload.name, await rateOf(workload));
  return rates;
}

/** Returns the MB/s that the new disks receive. The time until a store notices them does not count. */
async function watchRepair(store: CodedStore): Promise<number> {
  const lostBytes = sizes.reduce((sum, { bytes, objects }) => sum + (bytes * objects) / 2, 0);
  let first = { bytes: 0, atMs: performance.now() };
  let last = first;
  await waitUntil('the new disks have their data', async () => {
    ending.signal.throwIfAborted();
    last = { bytes: await store.restoredBytes(), atMs: performance.now() };
    if (last.bytes < lostBytes / 100) first = last;
    return last.bytes >= lostBytes;
  });
  await waitUntil('the repair has ended', () => store.isSettled());
  return (last.bytes - first.bytes) / (last.atMs - first.atMs) / 1_000;
}

const minio = await installPeer('minio');
if ('missing' in minio) throw new Error(`this benchmark needs MinIO: ${minio.missing}`);
const loadBefore = loadText();
const ours = await measure(startCodedCopyset);
const theirs = await measure((folder) => startCodedMinio(folder, minio.program));
const rows = [...ours].map(([name, rate]) => {
  const other = theirs.get(name) ?? Number.NaN;
  return [name, formatWhole(rate), formatWhole(other), formatFixed(rate / other, 2)];
});
const table = markdownTable(['MB/s', 'Copyset', `MinIO ${minio.version}`, 'Copyset / MinIO'], rows);
const printed = `${table}\n\n${machine()}; load average before ${loadBefore}, after ${loadText()}`;
console.log(
  options.json ? JSON.stringify({ copyset: Object.fromEntries(ours), minio: Object.fromEntries(theirs) }) : printed,
);
if (options.write) await writeResult('erasure', printed);
