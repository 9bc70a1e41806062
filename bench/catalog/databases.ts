/**
 * `npm run bench -- catalog --databases`: the catalog in SQLite, PostgreSQL and etcd, side by side. Measures the commit
 * of a PUT alone, and PUT and GET of 4 KiB through the whole store. The databases take turns, so that other work on the
 * machine affects all of them.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { utf8 } from '../../src/base/bytes.ts';
import { systemClock } from '../../src/base/clock.ts';
import type { BucketId } from '../../src/base/ids.ts';
import { systemRandom } from '../../src/base/random.ts';
import { addBucket, findBucket } from '../../src/store/catalog/buckets.ts';
import { epochKey } from '../../src/store/catalog/records/layout-entry.ts';
import { versionsOf } from '../../src/store/catalog/records/version.ts';
import { Stamps } from '../../src/store/catalog/stamps.ts';
import { putVersion } from '../../src/store/catalog/versions.ts';
import { openEtcdKv } from '../../src/store/kv/etcd/etcd-kv.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { openPostgresKv } from '../../src/store/kv/postgres/postgres-kv.ts';
import { openSqliteKv } from '../../src/store/kv/sqlite/sqlite-kv.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import type { Engine } from '../../tools/engines/engine.ts';
import { etcd } from '../../tools/engines/etcd.ts';
import { postgres } from '../../tools/engines/postgres.ts';
import { runPlan } from '../load/program.ts';
import { type LoadOptions, makePlan, noTimeLimitMs } from '../run/preload.ts';
import { objectsBefore, putOf, requestsOf } from '../run/requests.ts';
import type { Workload } from '../run/workload.ts';
import { formatWhole, median, percentile } from '../statistics.ts';
import { startCopyset } from '../targets/copyset.ts';
import type { RunningServer } from '../targets/target.ts';
import { versionAt } from './fill.ts';

export type DatabaseOptions = LoadOptions & { readonly milliseconds: number; readonly repeats: number };

/** One result: how many a second, and their latencies. */
type Sample = { readonly perSecond: number; readonly p50Ms: number; readonly p99Ms: number };
type Cell = { readonly name: string; readonly measure: (database: Database) => Promise<Sample> };

type Database = { readonly name: string; readonly kv: Kv; readonly server: RunningServer };

const copies = 3;
const clients = 64;
const small = { bytes: 4096, connections: clients };
const put: Workload = { name: 'PUT', kind: 'put', objects: 20_000, ...small };
const get: Workload = { name: 'GET', kind: 'get', objects: 200, ...small };

/** Resolves with a table. */
export async function compareDatabases(folder: string, options: DatabaseOptions): Promise<string> {
  await using stack = new AsyncDisposableStack();
  const databases = [
    await openSqlite(stack, folder),
    await openEngine(stack, { name: 'PostgreSQL', engine: postgres, folder }),
    await openEngine(stack, { name: 'etcd', engine: etcd, folder }),
  ];
  for (const { server } of databases) await putObjects(server, options);
  const samples = new Map<string, Sample[]>();
  const cells = cellsOf(options);
  const keyOf = (cell: Cell, { name }: Database) => `${cell.name} ${name}`;
  for (let round = 0; round < options.repeats; round++) {
    for (const cell of cells) {
      for (const database of databases) {
        options.signal.throwIfAborted();
        const sample = await cell.measure(database);
        const key = keyOf(cell, database);
        samples.set(key, [...(samples.get(key) ?? []), sample]);
        options.print(`round ${round + 1}: ${key}: ${formatWhole(sample.perSecond)}/s`);
      }
    }
  }
  const textOf = (cell: Cell, database: Database) => sampleText(samples.get(keyOf(cell, database)) ?? []);
  return markdownTable(
    ['', ...databases.map(({ name }) => name)],
    cells.map((cell) => [cell.name, ...databases.map((database) => textOf(cell, database))]),
  );
}

function sampleText(samples: readonly Sample[]): string {
  const of = (read: (sample: Sample) => number) => median(samples.map(read));
  const latency = `p50 ${of(({ p50Ms }) => p50Ms).toFixed(1)} ms, p99 ${of(({ p99Ms }) => p99Ms).toFixed(1)} ms`;
  return `${formatWhole(of(({ perSecond }) => perSecond))}/s; ${latency}`;
}

function cellsOf(options: DatabaseOptions): readonly Cell[] {
  const commits = (inFlight: number): Cell => ({
    name: `commits of a PUT, ${inFlight} at once`,
    measure: ({ kv }) => measureCommits(kv, inFlight, options),
  });
  const requests = (workload: Workload): Cell => ({
    name: `${workload.name} of 4 KiB, ${clients} clients`,
    measure: ({ server }) => measureRequests(server, workload, options),
  });
  return [commits(1), commits(clients), requests(put), requests(get)];
}

async function openSqlite(stack: AsyncDisposableStack, folder: string): Promise<Database> {
  const path = join(folder, 'commits.sqlite');
  const kv = await openSqliteKv({ path, random: systemRandom, synchronous: 'full' });
  stack.defer(() => kv.close());
  await prepare(kv);
  const server = await startCopyset(join(folder, 'SQLite'), { copies });
  stack.defer(() => server.stop());
  return { name: 'SQLite, full sync', kv, server };
}

type Opening = { readonly name: string; readonly engine: Engine; readonly folder: string };

async function openEngine(stack: AsyncDisposableStack, { name, engine, folder }: Opening): Promise<Database> {
  const running = await engine.start();
  stack.defer(() => running.stop());
  const url = String(running.options.catalog);
  const kv =
    engine === etcd
      ? await openEtcdKv({ endpoints: [new URL(url).host], prefix: utf8('commits/') })
      : await openPostgresKv({ url, schema: 'commits' });
  stack.defer(() => kv.close());
  await prepare(kv);
  const secret = join(folder, 'secret');
  await writeFile(secret, 'only-for-this-run');
  const key = ['--root-access-key-id', 'BENCH', '--root-secret-key-file', secret];
  const server = await startCopyset(join(folder, name), { copies, flags: ['--catalog', url, ...key] });
  stack.defer(() => server.stop());
  return { name, kv, server };
}

const bucketName = 'bench';
const epoch = Uint8Array.of(1);

async function prepare(kv: Kv): Promise<void> {
  const rule = { copies, writeQuorum: 2, blockBytes: 8 * 2 ** 20, md5Etags: false };
  await addBucket(kv, { name: bucketName, id: '0123456789abcdef' as BucketId, createdAtMs: 1, ...rule });
  await kv.commit({ put: [{ key: epochKey(copies), value: epoch }] });
}

let nextNumber = 0;

async function measureCommits(kv: Kv, inFlight: number, { milliseconds }: DatabaseOptions): Promise<Sample> {
  const bucket = await findBucket(kv, bucketName);
  const [stamps, guard] = [new Stamps(systemClock), { classId: copies, epoch }];
  const tookMs: number[] = [];
  const startedMs = performance.now();
  const work = async () => {
    while (performance.now() < startedMs + milliseconds) {
      const calledMs = performance.now();
      const version = versionAt(nextNumber++, copies);
      const found = { versions: versionsOf(bucket.record.id, version.key), current: undefined };
      await putVersion(kv, { bucket, version, stamps, guard, found });
      tookMs.push(performance.now() - calledMs);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  const perSecond = tookMs.length / ((performance.now() - startedMs) / 1000);
  return { perSecond, p50Ms: percentile(tookMs, 0.5), p99Ms: percentile(tookMs, 0.99) };
}

/** The objects that GET reads. */
async function putObjects({ endpoint }: RunningServer, options: DatabaseOptions): Promise<void> {
  const requests = objectsBefore(get).map((key) => putOf(endpoint, key, get.bytes));
  await using plan = await makePlan(endpoint, { requests, once: true }, options);
  await runPlan(options.program, { ...plan, connections: clients, milliseconds: noTimeLimitMs }, options);
}

async function measureRequests(
  { endpoint }: RunningServer,
  workload: Workload,
  options: DatabaseOptions,
): Promise<Sample> {
  await using plan = await makePlan(endpoint, requestsOf(endpoint, workload), options);
  const run = { ...plan, connections: workload.connections, milliseconds: options.milliseconds };
  const { requests, seconds, statuses, p50Ms, p99Ms } = await runPlan(options.program, run, options);
  if (p50Ms === null || p99Ms === null) throw new Error(`${workload.name} failed: ${JSON.stringify(statuses)}`);
  return { perSecond: requests / seconds, p50Ms, p99Ms };
}
