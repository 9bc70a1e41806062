/** Measures what a synchronous standby costs, and how long writes pause when the home moves or is lost. */
import { setTimeout as wait } from 'node:timers/promises';
import { mapBounded } from '../../src/base/async/promises.ts';
import { MiB } from '../../src/base/units.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import type { BucketReplicationStatus } from '../../src/clients/admin/replication-status.ts';
import { S3Client } from '../../test/support/client.ts';
import { copyset } from '../../test/support/dev-process.ts';
import { command, type LinkedSite, type LinkedSites, startLinkedSites } from '../../test/support/linked-sites.ts';
import { bytesOf } from '../../test/support/load/content.ts';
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

export type ManyBuckets = {
  /** The share of one core that each idle site uses. */
  readonly homeCores: number;
  readonly standbyCores: number;
  /** The time from the loss of the home until the standby is the home of all buckets. */
  readonly failoverMs: number;
};

const samples = 20;
export const partBytes = 8 * MiB;
const writeEveryMs = 100;
const maxWaitMs = 60_000;
const idleMs = 20_000;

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

async function startPair({ link, folder, cleanUp }: Place): Promise<LinkedSites> {
  const etcd = cleanUp.adopt(await startEtcd(), (running) => running.stop());
  const flags = [...oneCopy, '--arbiter', `etcd://${etcd.endpoint}/arbiter`];
  return cleanUp.use(await startLinkedSites(folder, link, flags));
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

export async function measureManyBuckets(place: Place, count: number): Promise<ManyBuckets> {
  const { home, replica } = await startPair(place);
  const client = place.cleanUp.use(new S3Client(home.dev.ready));
  const admin = connectAdmin(home.dir);
  const names = Array.from({ length: count }, (_, at) => `bucket-${at}`);
  await mapBounded(names, 16, async (bucket) => {
    await client.createBucket(bucket);
    await admin.replicateBucket({ bucket, sites: [replica.name], standby: replica.name, failsOverAutomatically: true });
  });
  await untilAll(replica, count, ({ standby }) => standby?.state === 'ready');
  const used = () => Promise.all([home, replica].map(async ({ dev }) => (await usageOf(dev.ready.pid)).cpuSeconds));
  const before = await used();
  await wait(idleMs);
  const [homeCores = 0, standbyCores = 0] = (await used()).map(
    (now, at) => (1000 * (now - (before[at] ?? 0))) / idleMs,
  );
  const lostMs = await cutPower(place, home);
  await untilAll(replica, count, (status) => status.home === replica.name);
  return { homeCores, standbyCores, failoverMs: performance.now() - lostMs };
}

async function untilAll(site: LinkedSite, count: number, isDone: (status: BucketReplicationStatus) => boolean) {
  const admin = connectAdmin(site.dir);
  for (const endMs = performance.now() + 5 * maxWaitMs; ; await wait(1_000)) {
    const done = (await admin.listReplication({})).filter(isDone).length;
    if (done === count) return;
    if (performance.now() > endMs) throw new Error(`only ${done} of ${count} buckets have got their new roles`);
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
