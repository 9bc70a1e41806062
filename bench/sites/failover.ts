/** Measures what a synchronous standby costs, and how long writes pause when the home moves or is lost. */
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { mapBounded } from '../../src/base/async/promises.ts';
import { MiB } from '../../src/base/units.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client } from '../../test/support/client.ts';
import { copyset } from '../../test/support/dev-process.ts';
import { command, type LinkedSite, type LinkedSites, startLinkedSites } from '../../test/support/linked-sites.ts';
import { bytesOf } from '../../test/support/load/content.ts';
import { runCommand } from '../../test/support/run-command.ts';
import { SlowLink } from '../../test/support/slow-link.ts';
import { median } from '../../test/support/statistics.ts';
import { SteadyWrites } from '../../test/support/steady-writes.ts';
import { startEtcd } from '../../tools/engines/etcd.ts';
import { usageOf } from '../process-usage.ts';
import { oneCopy, type Place } from './replicators.ts';
import { smallBytes } from './workloads.ts';

/** The median times of a request at the home, in a bucket of one site and in one with a standby. */
export type Cost = { readonly localMs: number; readonly protectedMs: number };

export type FailoverTimes = {
  readonly costs: Readonly<Record<keyof typeof requests, Cost>>;
  /** For each planned move, the longest time without an acknowledged write in one of the sites. */
  readonly movePausesMs: readonly number[];
  /** The time from the loss of the home until the standby acknowledged a write. */
  readonly resumeMs: number;
};

/** What an idle pair uses in one second. The traffic is the sum of both directions, without TCP's headers. */
export type IdleUse = Readonly<Record<'activeCpuMs' | 'standbyCpuMs' | 'linkBytes' | 'arbiterBytes', number>>;

export type ManyBuckets = {
  readonly buckets: number;
  readonly idle: IdleUse;
  /** The times from the loss of the active site until the first bucket, and every bucket, has accepted a write. */
  readonly firstWriteMs: number;
  readonly lastWriteMs: number;
  /** How long the same writes take once more. This part of `lastWriteMs` is not due to the failover. */
  readonly rewriteMs: number;
};

const samples = 20;
export const partBytes = 8 * MiB;
const writeEveryMs = 100;
const maxWaitMs = 60_000;
const settleMs = 10_000;
const idleMs = 30_000;
const concurrentBuckets = 32;
const concurrentCreations = 8;

/** Every object has new content, so that its data must cross the link. */
const fresh = (bytes: number) => bytesOf({ seed: Math.round(1000 * performance.now()), bytes });

/** Each entry resolves with the median time of one kind of request. They run in this order. */
const requests = {
  put: (client, bucket) => timeEach(smallBytes, (body, at) => client.put(bucket, `puts/${at}`, body)),
  get: (client, bucket) => timeEach(0, (_, at) => client.get(bucket, `puts/${at}`)),
  idleMiss: (client, bucket) => timeEach(0, () => client.get(bucket, 'missing')),
  busyMiss: async (client, bucket) => {
    using writes = new SteadyWrites(client, { buckets: [bucket], prefix: 'busy', everyMs: writeEveryMs });
    await nextAcknowledgement(writes);
    return await timeEach(0, () => client.get(bucket, 'missing'));
  },
  part: async (client, bucket) => {
    const target = `/${bucket}/parts`;
    const { body: created } = await client.ask({ method: 'POST', target: `${target}?uploads=` });
    const id = /<UploadId>([^<]+)/.exec(created.toString())?.[1];
    const ms = await timeEach(partBytes, async (body, at) => {
      const { status } = await client.ask({
        method: 'PUT',
        target: `${target}?partNumber=${at + 1}&uploadId=${id}`,
        body,
      });
      if (status !== 200) throw new Error(`a part got the status ${status}`);
    });
    await client.ask({ method: 'DELETE', target: `${target}?uploadId=${id}` });
    return ms;
  },
} satisfies Record<string, (client: S3Client, bucket: string) => Promise<number>>;

/** The sites reach the arbiter through a link without delay, which counts their bytes. */
async function startPair({ link, folder, cleanUp }: Place): Promise<LinkedSites & { readonly toArbiter: SlowLink }> {
  const etcd = cleanUp.adopt(await startEtcd(), (running) => running.stop());
  const toArbiter = cleanUp.use(new SlowLink({ bytesPerSecond: Infinity, delayMs: 0 }));
  const address = await toArbiter.expose('far', Number(etcd.endpoint.split(':')[1]));
  const masterKey = join(folder, 'master-key');
  await runCommand(['encryption', 'create-master-key', masterKey]);
  const flags = [...oneCopy, '--arbiter', `etcd://${address}/arbiter`, '--master-key-file', masterKey];
  return { ...cleanUp.use(await startLinkedSites(folder, link, flags)), toArbiter };
}

/** A site that loses its power closes no connections, so the standby learns of the loss only from the silence. */
async function cutPower({ link }: Place, home: LinkedSite): Promise<number> {
  link.cut('silent');
  const lostMs = performance.now();
  await home.dev.end('SIGKILL');
  return lostMs;
}

export async function measureFailover(place: Place): Promise<FailoverTimes> {
  const { cleanUp } = place;
  const { home, replica } = await startPair(place);
  const near = cleanUp.use(new S3Client(home.dev.ready));
  const far = cleanUp.use(new S3Client({ ...home.dev.ready, endpoint: replica.dev.ready.endpoint }));
  const replicate = (bucket: string, ...roles: readonly string[]) =>
    command(home, 'bucket', 'replicate', bucket, '--sites', replica.name, ...roles);
  for (const bucket of ['local', 'asynchronous', 'synchronous']) await near.createBucket(bucket);
  await replicate('asynchronous');
  await replicate('synchronous', '--standby', replica.name, '--failover', 'automatic');

  const costs: Record<string, Cost> = {};
  for (const [name, time] of Object.entries(requests))
    costs[name] = { localMs: await time(near, 'local'), protectedMs: await time(near, 'synchronous') };
  // The other site may still be fetching parts, which would delay the first move.
  await near.put('synchronous', 'last', fresh(partBytes));
  const movePausesMs: number[] = [];
  for (const bucket of ['synchronous', 'asynchronous']) {
    for (const target of [replica, home]) movePausesMs.push(await timeMove(bucket, target, [near, far]));
  }

  using writes = new SteadyWrites(far, { buckets: ['synchronous'], prefix: 'loss', everyMs: writeEveryMs });
  await nextAcknowledgement(writes);
  const lostMs = await cutPower(place, home);
  const resumeMs = (await nextAcknowledgement(writes)) - lostMs;
  return { costs: costs as FailoverTimes['costs'], movePausesMs, resumeMs };
}

export async function measureManyBuckets(place: Place, buckets: number): Promise<ManyBuckets> {
  const { home, replica, toArbiter } = await startPair(place);
  const near = place.cleanUp.use(new S3Client(home.dev.ready));
  const far = place.cleanUp.use(new S3Client({ ...home.dev.ready, endpoint: replica.dev.ready.endpoint }));
  const names = Array.from({ length: buckets }, (_, at) => `bucket-${at}`);
  // The preparation is not measured, so it need not wait for the link.
  const { quality } = place.link;
  place.link.quality = { ...quality, delayMs: 0 };
  await command(home, 'site', 'protect');
  await mapBounded(names, concurrentCreations, (bucket) => near.createBucket(bucket));
  for (const site of [home, replica]) await untilReady(site, buckets);
  place.link.quality = quality;
  await wait(settleMs);
  const idle = await ratesOf(async () => ({
    activeCpuMs: 1000 * (await usageOf(home.dev.ready.pid)).cpuSeconds,
    standbyCpuMs: 1000 * (await usageOf(replica.dev.ready.pid)).cpuSeconds,
    linkBytes: place.link.arrived.near + place.link.arrived.far,
    arbiterBytes: toArbiter.arrived.near + toArbiter.arrived.far,
  }));
  const writeAll = () => mapBounded(names, concurrentBuckets, (bucket) => untilWritten(far, bucket));
  const lostMs = await cutPower(place, home);
  const writtenMs = await writeAll();
  const lastMs = Math.max(...writtenMs);
  const rewriteMs = Math.max(...(await writeAll())) - lastMs;
  return { buckets, idle, firstWriteMs: Math.min(...writtenMs) - lostMs, lastWriteMs: lastMs - lostMs, rewriteMs };
}

async function ratesOf(readTotals: () => Promise<IdleUse>): Promise<IdleUse> {
  const before = await readTotals();
  await wait(idleMs);
  const after = await readTotals();
  const names = Object.keys(after) as (keyof IdleUse)[];
  return Object.fromEntries(names.map((name) => [name, (1000 * (after[name] - before[name])) / idleMs])) as IdleUse;
}

async function untilReady(site: LinkedSite, buckets: number): Promise<void> {
  const admin = connectAdmin(site.dir);
  for (const endMs = performance.now() + 5 * maxWaitMs; ; await wait(5_000)) {
    const ready = (await admin.listReplication({})).filter(({ standby }) => standby?.state === 'ready').length;
    if (ready === buckets) return;
    if (performance.now() > endMs) throw new Error(`only ${ready} of ${buckets} buckets have a ready standby`);
  }
}

/** Repeats a write while the site answers 503, and returns the time of its acknowledgement. */
async function untilWritten(client: S3Client, bucket: string): Promise<number> {
  for (const endMs = performance.now() + 2 * maxWaitMs; ; await wait(writeEveryMs)) {
    const { status } = await client.ask({ method: 'PUT', target: `/${bucket}/probe`, body: Buffer.from(bucket) });
    if (status === 200) return performance.now();
    if (status !== 503 || performance.now() > endMs) throw new Error(`a write to ${bucket} got the status ${status}`);
  }
}

async function timeEach(bytes: number, send: (body: Uint8Array, sample: number) => Promise<unknown>): Promise<number> {
  const timesMs: number[] = [];
  for (let sample = 0; sample < samples; sample++) {
    const body = fresh(bytes);
    const begunMs = performance.now();
    await send(body, sample);
    timesMs.push(performance.now() - begunMs);
  }
  return median(timesMs);
}

async function timeMove(bucket: string, target: LinkedSite, clients: readonly S3Client[]): Promise<number> {
  using writing = new DisposableStack();
  const writers = clients.map((client, at) =>
    writing.use(new SteadyWrites(client, { buckets: [bucket], prefix: `${target.name}/${at}`, everyMs: writeEveryMs })),
  );
  await Promise.all(writers.map(nextAcknowledgement));
  // The command has its own process, so that it does not delay the writers whose pauses are measured.
  const { code, out, err } = await copyset('failover', bucket, '--json', '--dir', target.dir);
  if (code !== 0) throw new Error(`copyset failover ${bucket} ended with ${code}: ${err}${out}`);
  await Promise.all(writers.map(nextAcknowledgement));
  return Math.max(...writers.map(longestPauseMs));
}

function longestPauseMs({ acknowledged }: SteadyWrites): number {
  const timesMs = acknowledged.map(({ acknowledgedMs }) => acknowledgedMs);
  return Math.max(...timesMs.map((ms, at) => ms - (timesMs[at - 1] ?? ms)));
}

/** Returns the time of the first acknowledgement of a write that began after this call. */
async function nextAcknowledgement(writes: SteadyWrites): Promise<number> {
  for (const sinceMs = performance.now(); performance.now() < sinceMs + maxWaitMs; await wait(writeEveryMs)) {
    const [first] = writes.begunAfter(sinceMs);
    if (first !== undefined) return first.acknowledgedMs;
  }
  throw new Error(`no write was acknowledged within ${maxWaitMs} ms`);
}
