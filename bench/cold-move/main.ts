/**
 * Lets a lifecycle rule move objects from three copies to 4+2 on other volumes, and measures the rate and the latency
 * of small requests: `npm run bench -- cold-move [--mebibytes N] [--json] [--dir PATH]`.
 *
 * Each case gets a new store. The rate is compared with that of uploading the same objects to the cold placement.
 */
import { randomBytes } from 'node:crypto';
import { mkdtempDisposable } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { KiB, MiB } from '../../src/base/units.ts';
import { commonOptions, optionsOrExit, wholeNumber } from '../command-line.ts';
import { each, Store } from '../features/store.ts';

const rules = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>
  <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition></Rule></LifecycleConfiguration>`;
const idleMs = 5_000;

function readOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: { mebibytes: { type: 'string', default: '1024' }, json: commonOptions.json, dir: commonOptions.dir },
  });
  return { ...values, totalBytes: wholeNumber('--mebibytes', Number(values.mebibytes)) * MiB };
}

async function prepare(store: Store): Promise<void> {
  for (const { id } of (await store.admin.status()).volumes.slice(3))
    await store.copyset(`volume set ${id} --kind hdd`);
  await store.copyset('bucket create runs --copies 3');
  await store.copyset('bucket placement runs disk=3');
  await store.copyset('bucket placement runs hdd --erasure 4+2 --cold');
}

/** Resolves with the seconds that the uploads took. Only the first bytes of each MiB differ between the objects. */
async function upload(store: Store, prefix: 'cold/' | 'old/', count: number, bytes: number): Promise<number> {
  const content = randomBytes(bytes);
  const startMs = performance.now();
  await each(count, async (name) => {
    const body = Buffer.from(content);
    for (let at = 0; at < bytes; at += MiB) body.write(prefix + name, at);
    const headers = [['x-amz-storage-class', prefix === 'cold/' ? 'STANDARD_IA' : 'STANDARD']] as const;
    const { status } = await store.client.ask({ method: 'PUT', target: `/runs/${prefix}${name}`, body, headers });
    if (status !== 200) throw new Error(`an upload got the status ${status}`);
  });
  return (performance.now() - startMs) / 1000;
}

/** One client writes and reads objects of 4 KiB, with a pause of 10 ms, until the work has ended. */
async function latencyDuring({ client }: Store, work: Promise<unknown>) {
  const times = { put: [] as number[], get: [] as number[] };
  const ended = work.then(() => true);
  for (let at = 0; !(await Promise.race([ended, wait(10, false)])); at++) {
    const startMs = performance.now();
    await client.put('runs', `small/${at % 100}`, randomBytes(4 * KiB));
    const putMs = performance.now();
    await client.get('runs', `small/${at % 100}`);
    times.put.push(putMs - startMs);
    times.get.push(performance.now() - putMs);
  }
  const summary = (all: number[]) =>
    [0.5, 0.99].map((share) => Number(all.sort((a, b) => a - b)[Math.floor(share * all.length)]?.toFixed(1)));
  return { putMs: summary(times.put), getMs: summary(times.get) };
}

/** Resolves when the move has begun. The result then resolves with its duration in seconds. */
async function startMove(store: Store): Promise<() => Promise<number>> {
  await store.send('PUT', '/runs?lifecycle=', rules);
  const isMoving = async () =>
    (await store.admin.status()).jobs.some(({ kind, state }) => kind === 'move' && state === 'running');
  while (!(await isMoving())) await wait(50);
  const startMs = performance.now();
  return async () => {
    // The repeated request only follows the running job.
    for await (const _ of store.admin.placeBucket({ bucket: 'runs', cold: true }));
    const seconds = (performance.now() - startMs) / 1000;
    if ((await store.admin.listBuckets({ prefix: 'runs' }))[0]?.cold?.waitingBytes) throw new Error('objects are left');
    return seconds;
  };
}

const { totalBytes, json, dir } = optionsOrExit(readOptions);
for (const bytes of [256 * KiB, 64 * MiB]) {
  for (const hasClient of [false, true]) {
    await using folder = await mkdtempDisposable(join(dir, 'copyset-cold-move-'));
    await using store = await Store.start(folder.path, '--volumes 9');
    await prepare(store);
    const count = Math.ceil(totalBytes / bytes);
    const rateOf = (seconds: number) => Math.round((count * bytes) / MiB / seconds);
    const uploadRate = hasClient ? undefined : rateOf(await upload(store, 'cold/', count, bytes));
    await upload(store, 'old/', count, bytes);
    const before = hasClient ? await latencyDuring(store, wait(idleMs)) : undefined;
    const moving = (await startMove(store))();
    const during = hasClient ? await latencyDuring(store, moving) : undefined;
    const result = { count, bytes, moveRate: rateOf(await moving), uploadRate, before, during };
    const latency = (name: 'putMs' | 'getMs') => `${before?.[name].join(' / ')} -> ${during?.[name].join(' / ')} ms`;
    const more = hasClient
      ? `beside a client; median / 99th percentile of PUT ${latency('putMs')}, of GET ${latency('getMs')}`
      : `while idle; uploads to the cold placement reach ${uploadRate} MiB/s`;
    console.log(
      json ? JSON.stringify(result) : `${count} objects of ${bytes / KiB} KiB: ${result.moveRate} MiB/s ${more}`,
    );
  }
}
