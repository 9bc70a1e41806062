/** The measurements on a pair of sites. Each one creates the buckets that it needs. */
import { setTimeout as wait } from 'node:timers/promises';
import { MiB } from '../../src/base/units.ts';
import { crossedBytesOf } from '../../test/store/cluster/machines/routed-link.ts';
import { cpuSecondsOf, mainThreadSecondsOf, sum } from '../cluster/meters.ts';
import type { Pair, Site } from './site-pair.ts';
import { type Batch, checkArrived, type Uploaded, untilArrived, upload } from './uploads.ts';
import { largeBytes } from './workloads.ts';

/** The CPU seconds that one object costs. */
export type Costs = {
  /** The upload to a bucket that is not replicated. */
  readonly upload: number;
  /** What replication adds in each site, with its catalog. */
  readonly home: number;
  readonly replica: number;
  /** The most that it adds to the main thread of one node. */
  readonly mainThread: number;
};

const bucket = 'replicated';

/** Returns the milliseconds until the replica has everything: from the start of the uploads, and from their end. */
export async function measureTimes(pair: Pair, batch: Batch) {
  await addReplicated(pair, bucket);
  await untilArrived(pair, await upload(pair, bucket, { objects: 1, bytes: 16 * MiB, clients: 1 }));
  return await timeDelivery(pair, bucket, batch);
}

/** `totalMs` counts from the start of the upload, and `lagMs` from its end. */
export async function timeDelivery(pair: Pair, name: string, batch: Batch) {
  const startedMs = performance.now();
  const uploaded = await upload(pair, name, batch);
  const uploadedMs = performance.now();
  await untilArrived(pair, uploaded);
  const arrivedMs = performance.now();
  await checkArrived(pair, uploaded);
  return { totalMs: arrivedMs - startedMs, lagMs: arrivedMs - uploadedMs };
}

const rounds = 5;

/**
 * Returns the costs of each round, for each pair. In a round, the pairs take turns to upload the batch to a plain
 * bucket and to a replicated one, so that a machine whose speed changes affects all of them alike.
 */
export async function measureCosts(pairs: readonly Pair[], batch: Batch, warmUp: Batch): Promise<Costs[][]> {
  const meters = [];
  for (const pair of pairs) meters.push({ measure: await prepareRounds(pair, batch, warmUp), costs: [] as Costs[] });
  for (let round = 0; round < rounds; round++) for (const { measure, costs } of meters) costs.push(await measure());
  return meters.map(({ costs }) => costs);
}

/** The compiler counts calls and not bytes, so the warm-up uses a bucket with small blocks. */
async function prepareRounds(pair: Pair, batch: Batch, warmUp: Batch): Promise<() => Promise<Costs>> {
  await pair.addBucket('plain');
  await addReplicated(pair, bucket);
  await addReplicated(pair, 'warm-up', '--block-bytes', '1MiB');
  const deliver = async (name: string, what: Batch) => {
    const uploaded = await upload(pair, name, what);
    await untilArrived(pair, uploaded);
    return uploaded;
  };
  await deliver('warm-up', warmUp);
  await checkArrived(pair, await deliver(bucket, batch));
  await untilQuiet(pair);
  const idle = await usageDuring(pair, () => wait(2000));
  const perObject = async (work: () => Promise<Uploaded>) => {
    const { ms, seconds, result } = await usageDuring(pair, work);
    const busy = seconds.map((used, at) => used - ((idle.seconds[at] ?? 0) * ms) / idle.ms);
    return { result, seconds: busy.map((used) => used / batch.objects) };
  };
  return async () => {
    const plain = await perObject(() => upload(pair, 'plain', batch));
    const replicated = await perObject(() => deliver(bucket, batch));
    await checkArrived(pair, replicated.result);
    const [home = 0, replica = 0, ...mainThreads] = minus(replicated.seconds, plain.seconds);
    return { upload: plain.seconds[0] ?? 0, home, replica, mainThread: Math.max(...mainThreads) };
  };
}

/** `seconds` has the CPU time of the home, of the replica, and then of each node's main thread. */
async function usageDuring<T>(pair: Pair, work: () => Promise<T>) {
  const { home, replica } = pair;
  const mainThreads = () => Promise.all([...home.nodes, ...replica.nodes].map((node) => mainThreadSecondsOf([node])));
  const read = async () => [cpuSecondsIn(home), cpuSecondsIn(replica), ...(await mainThreads())];
  const [before, startedMs] = [await read(), performance.now()];
  const result = await work();
  await untilQuiet(pair);
  return { result, seconds: minus(await read(), before), ms: performance.now() - startedMs };
}

/** Waits up to five seconds for work that goes on after the answer, such as the third copy. */
async function untilQuiet({ home, replica }: Pair): Promise<void> {
  for (let round = 0; round < 10; round++) {
    const before = cpuSecondsIn(home) + cpuSecondsIn(replica);
    await wait(500);
    if (cpuSecondsIn(home) + cpuSecondsIn(replica) - before < 0.15) return;
  }
}

/** Returns the busiest node's fraction of the link's bytes in each site. `flags` are those of `bucket create`. */
export async function measureShares(pair: Pair, batch: Batch, name: string, ...flags: readonly string[]) {
  await addReplicated(pair, name, ...flags);
  const [homeBefore, replicaBefore] = [await crossedBytesOf(pair.home.nodes), await crossedBytesOf(pair.replica.nodes)];
  const uploaded = await upload(pair, name, batch);
  await untilArrived(pair, uploaded);
  const shareIn = async ({ nodes }: Site, before: readonly number[]) => {
    const bytes = minus(await crossedBytesOf(nodes), before);
    if (sum(bytes) < batch.objects * batch.bytes) throw new Error('some of the data did not cross the link');
    return Math.max(...bytes) / sum(bytes);
  };
  const shares = { home: await shareIn(pair.home, homeBefore), replica: await shareIn(pair.replica, replicaBefore) };
  await checkArrived(pair, uploaded);
  return shares;
}

/**
 * Keeps the link supplied for this time, and returns the bytes per second that crossed it in the last third. By then,
 * the windows of TCP and of the store have grown.
 */
export async function measureSteadyRate(pair: Pair, durationMs: number): Promise<number> {
  await addReplicated(pair, bucket);
  const backlogBytes = 8 * largeBytes;
  const crossed = async () => sum(await crossedBytesOf(pair.replica.nodes));
  let uploadedBytes = 0;
  const supplyFor = async (ms: number) => {
    for (const endMs = performance.now() + ms; performance.now() < endMs; await wait(100)) {
      if (uploadedBytes - (await crossed()) >= backlogBytes) continue;
      await upload(pair, bucket, { objects: 1, bytes: largeBytes, clients: 1 });
      uploadedBytes += largeBytes;
    }
    return { bytes: await crossed(), ms: performance.now() };
  };
  const [from, to] = [await supplyFor((2 * durationMs) / 3), await supplyFor(durationMs / 3)];
  return (1000 * (to.bytes - from.bytes)) / (to.ms - from.ms);
}

export async function addReplicated(pair: Pair, name: string, ...flags: readonly string[]): Promise<void> {
  await pair.addBucket(name, ...flags);
  await pair.replicate(name);
}

function cpuSecondsIn({ nodes, catalog }: Site): number {
  return cpuSecondsOf([...nodes, ...catalog]);
}

function minus(values: readonly number[], others: readonly number[]): number[] {
  return values.map((value, at) => value - (others[at] ?? 0));
}
