/** Measures what a synchronous standby costs, and how long writes pause when the home moves or is lost. */
import { setTimeout as wait } from 'node:timers/promises';
import type { Missing } from '../../test/api/s3/stock-clients/support/presence.ts';
import { S3Client } from '../../test/support/client.ts';
import { copyset } from '../../test/support/dev-process.ts';
import { command, type LinkedSite, startLinkedSites } from '../../test/support/linked-sites.ts';
import { bytesOf } from '../../test/support/load/content.ts';
import { median } from '../../test/support/statistics.ts';
import { SteadyWrites } from '../../test/support/steady-writes.ts';
import { startEtcd, whyNoEtcd } from '../../tools/engines/etcd.ts';
import { oneCopy, type Place } from './replicators.ts';
import { smallBytes } from './workloads.ts';

export type FailoverTimes = {
  /** The medians of small PUTs at the home, into a bucket of one site and into one with a standby. */
  readonly localPutMs: number;
  readonly synchronousPutMs: number;
  /** For each planned move, the longest time without an acknowledged write in one of the sites. */
  readonly movePausesMs: readonly number[];
  /** The time from the loss of the home until the standby acknowledged a write. */
  readonly resumeMs: number;
};

const putSamples = 20;
const writeEveryMs = 100;
const maxWaitMs = 60_000;

export async function measureFailover({ link, folder, cleanUp }: Place): Promise<FailoverTimes | Missing> {
  const missing = whyNoEtcd();
  if (missing !== undefined) return { missing };
  const etcd = cleanUp.adopt(await startEtcd(), (running) => running.stop());
  const flags = [...oneCopy, '--arbiter', `etcd://${etcd.endpoint}/arbiter`];
  const { home, replica } = cleanUp.use(await startLinkedSites(folder, link, flags));
  const near = cleanUp.use(new S3Client(home.dev.ready));
  const far = cleanUp.use(new S3Client({ ...home.dev.ready, endpoint: replica.dev.ready.endpoint }));
  const replicate = (bucket: string, ...roles: readonly string[]) =>
    command(home, 'bucket', 'replicate', bucket, '--sites', replica.name, ...roles);
  for (const bucket of ['local', 'asynchronous', 'synchronous']) await near.createBucket(bucket);
  await replicate('asynchronous');
  await replicate('synchronous', '--standby', replica.name, '--failover', 'automatic');

  const [localPutMs, synchronousPutMs] = [await timePuts(near, 'local'), await timePuts(near, 'synchronous')];
  const movePausesMs: number[] = [];
  for (const bucket of ['synchronous', 'asynchronous']) {
    for (const target of [replica, home]) movePausesMs.push(await timeMove(bucket, target, [near, far]));
  }

  using writes = new SteadyWrites(far, { buckets: ['synchronous'], prefix: 'loss', everyMs: writeEveryMs });
  await nextAcknowledgement(writes);
  // A site that loses its power closes no connections, so the standby learns of the loss only from the silence.
  link.cut('silent');
  const lostMs = performance.now();
  await home.dev.end('SIGKILL');
  return { localPutMs, synchronousPutMs, movePausesMs, resumeMs: (await nextAcknowledgement(writes)) - lostMs };
}

/** Every object has new content, so that its data must cross the link. */
async function timePuts(client: S3Client, bucket: string): Promise<number> {
  const timesMs: number[] = [];
  for (let sample = 0; sample < putSamples; sample++) {
    const body = bytesOf({ seed: Math.round(1000 * performance.now()), bytes: smallBytes });
    const begunMs = performance.now();
    await client.put(bucket, `puts/${sample}`, body);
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
