/**
 * Measures how a site heals: `npm run bench -- repair [--gigabytes N] [--write]`, as root. Six nodes have four slow
 * disks each. One node is destroyed while a client of the AWS SDK reads and writes. The exit code is 1 if that client
 * sees an error, or if a copy is missing afterwards.
 */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { S3 } from '@aws-sdk/client-s3';
import { mapBounded } from '../../src/base/async/promises.ts';
import { MiB } from '../../src/base/units.ts';
import { type AdminClient, connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client } from '../../test/support/client.ts';
import { CopysetProgram, type DevProcess, whenReady } from '../../test/support/dev-process.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { startEtcd, whyNoEtcd } from '../../tools/engines/etcd.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatFixed, formatWhole } from '../statistics.ts';
import { SlowDisks, whyNoSlowDisks } from './slow-disks.ts';

const [nodeCount, disksPerNode, diskBytesPerSecond] = [6, 4, 5e6];
const key = { accessKeyId: 'BENCH', secretAccessKey: randomBytes(20).toString('hex') };
const Bucket = 'models';
const pollMs = 1_000;

async function startNode(
  name: string,
  { folder, catalog, disks }: { folder: string; catalog: string; disks: SlowDisks },
) {
  const paths = Array.from({ length: disksPerNode }, (_, at) => join(folder, `${name}-disk${at + 1}`));
  for (const path of paths) disks.add(path, '4G');
  const own = ['--dir', join(folder, name), '--node-name', name, '--volumes', paths.map((path) => `${path}/v`).join()];
  const ports = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];
  const root = ['--root-access-key-id', key.accessKeyId, '--root-secret-key-file', join(folder, 'secret')];
  const site = ['--catalog', catalog, '--node-lost-after', '5s', '--memory-bytes', '512MiB'];
  return whenReady(new CopysetProgram(['serve', '--json', ...own, ...ports, ...root, ...site]));
}

/** Writes and reads a few small objects per second, with the SDK's default retries. */
async function lightLoad(endpoint: string, signal: AbortSignal) {
  const s3 = new S3({ endpoint, credentials: key, region: 'us-east-1', forcePathStyle: true });
  const result = { requests: 0, failures: [] as string[], slowestMs: 0 };
  const timed = async (request: () => Promise<unknown>) => {
    const startedMs = performance.now();
    await request().catch((error: Error) => result.failures.push(error.message));
    result.requests = result.requests + 1;
    result.slowestMs = Math.max(result.slowestMs, performance.now() - startedMs);
  };
  for (let turn = 0; !signal.aborted; turn++) {
    await timed(() => s3.putObject({ Bucket, Key: `new/${turn}`, Body: randomBytes(64 * 1024) }));
    await timed(async () => (await s3.getObject({ Bucket, Key: `old/${turn % 100}` })).Body?.transformToByteArray());
    await wait(250);
  }
  s3.destroy();
  return result;
}

/** Follows the repair as an operator does. The times count from the moment at which the node is given up. */
async function watchRepair(admin: AdminClient, nodes: readonly DevProcess[]) {
  while (!nodes.some(({ err }) => err.includes('Node lost.'))) await wait(pollMs / 20);
  const startedMs = performance.now();
  let estimate: { readonly atMs: number; readonly etaMs: number } | undefined;
  for (;;) {
    const { safety, jobs, isRebalancing } = await admin.status({});
    const [atMs, etaMs] = [performance.now() - startedMs, jobs.find(({ id }) => id === 'repair')?.etaMs];
    if (etaMs !== undefined) estimate ??= { atMs, etaMs };
    if (safety === 'safe' && isRebalancing === false) return { tookMs: atMs, estimate };
    await wait(pollMs);
  }
}

async function countShortBlocks(admin: AdminClient, keys: readonly string[]): Promise<number> {
  const blocks = await mapBounded(keys, 8, (name) =>
    Array.fromAsync(admin.objectLocations({ bucket: Bucket, key: name })),
  );
  return blocks.flat().filter(({ copies }) => copies.filter(({ state }) => state === 'present').length < 3).length;
}

const { values } = parseArgs({
  options: { write: { type: 'boolean', default: false }, gigabytes: { type: 'string', default: '4' } },
});
const missing = whyNoSlowDisks() ?? whyNoEtcd();
if (missing !== undefined) throw new Error(`this benchmark cannot run here: ${missing}`);
await using cleanUp = new AsyncDisposableStack();
const folder = await mkdtemp(join(tmpdir(), 'copyset-bench-repair-'));
cleanUp.defer(() => rm(folder, { recursive: true }));
await writeFile(join(folder, 'secret'), key.secretAccessKey);
const disks = cleanUp.use(new SlowDisks());
const etcd = cleanUp.adopt(await startEtcd(), (started) => started.stop());
const nodes: DevProcess[] = [];
for (let number = 1; number <= nodeCount; number++)
  nodes.push(cleanUp.use(await startNode(`node${number}`, { folder, catalog: `etcd://${etcd.endpoint}/site`, disks })));
const [victim, ...others] = nodes.map(({ ready }) => ready);
const endpoint = others[0]?.endpoint ?? '';
const admin = connectAdmin(join(folder, 'node2'));
const client = cleanUp.use(new S3Client({ ...key, endpoint }));
await client.createBucket(Bucket);
const oldKeys = Array.from({ length: Math.round((Number(values.gigabytes) * 1e9) / MiB) }, (_, at) => `old/${at}`);
await mapBounded(oldKeys, 8, (name) => client.put(Bucket, name, randomBytes(MiB)));
let full = await admin.status({});
for (; full.safety !== 'safe' || full.isRebalancing === true; full = await admin.status({})) await wait(pollMs);
const lostBytes = full.volumes.reduce((sum, { node, liveBytes }) => sum + (node === 'node1' ? liveBytes : 0), 0);

disks.limit(
  others.map(({ pid }) => pid),
  diskBytesPerSecond,
);
const [loadBefore, before, done] = [loadText(), disks.transferredBytes(), new AbortController()];
const load = lightLoad(endpoint, done.signal);
process.kill(victim?.pid ?? Number.NaN, 'SIGKILL');
const { tookMs, estimate } = await watchRepair(admin, nodes).finally(() => done.abort());
const { requests, failures, slowestMs } = await load;
const written = disks.transferredBytes().map((after, at) => after.written - (before[at]?.written ?? 0));
const short = await countShortBlocks(admin, [
  ...oldKeys,
  ...Array.from({ length: requests / 2 }, (_, at) => `new/${at}`),
]);

const rate = lostBytes / tookMs / 1_000;
const limit = ((nodeCount - 1) * disksPerNode * diskBytesPerSecond) / 1e6;
const seconds = (ms: number) => `${formatFixed(ms / 1_000, 1)} s`;
const rows = [
  ['restored', `${formatWhole(lostBytes / 1e6)} MB in ${seconds(tookMs)}`],
  ['repair rate', `${formatWhole(rate)} MB/s, ${formatFixed(rate / limit, 2)} of what the disks can write`],
  ['disks that received data', String(written.filter((bytes) => bytes > lostBytes / 100).length)],
  [
    'first estimate',
    estimate ? `${seconds(estimate.etaMs)} left, when ${seconds(tookMs - estimate.atMs)} were left` : 'none',
  ],
  ['client', `${failures.length} of ${requests} requests failed; the slowest took ${seconds(slowestMs)}`],
  ['blocks with fewer than three copies', String(short)],
];
const about = `${machine()}; load average before ${loadBefore}, after ${loadText()}`;
const result = `${markdownTable(['', 'result'], rows)}\n\n${about}`;
console.log([result, ...new Set(failures)].join('\n'));
if (values.write) await writeResult('repair', result);
if (failures.length + short > 0) process.exitCode = 1;
