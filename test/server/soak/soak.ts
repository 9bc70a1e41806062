/**
 * Looks for block memory that is reused too early or never returned. Tenants upload and download through real
 * processes, amid resets, stalled clients and disks, damaged copies, paused servers and killed data threads. The seed
 * fixes the random numbers of each client and fault, but not the timing of the processes.
 */
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import { type Deployment, deploy, memoryBytes, type Shape } from './deployment.ts';
import { damageCopies, killThread, noticedFaults, pauseServer, stallWrite, unexplainedLines } from './faults.ts';
import { leaksOf, peakResidentBytes } from './leaks.ts';
import { type Tenant, Traffic } from './traffic.ts';

type Run = { readonly seed: number; readonly seconds: number };

const tenantNumbers = [1, 2, 3, 4];
const clientsPerTenant = 3;
/** A run continues for up to this long, until every kind of request and fault has happened. */
const maxOvertimeMs = 90_000;
/** docs/operating/limits.md allows this much for the program, the budget and repair. */
const maxResidentBytes = 512 * MiB + memoryBytes + 192 * MiB;

export async function soak(shape: Shape, run: Run): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const deployment = await deploy(stack, shape);
  const { servers } = deployment;
  try {
    await runTraffic(deployment, run);
    const peaks = await Promise.all(servers.map(peakResidentBytes));
    console.log(`The peaks of resident memory were ${peaks.map((peak) => Math.round(peak / MiB)).join(', ')} MiB.`);
    expect(unexplainedLines(deployment)).toEqual([]);
    const leaks = async () => (await Promise.all(servers.map(leaksOf))).flat();
    await expect.poll(leaks, { timeout: 20_000, interval: 500 }).toEqual([]);
    expect(Math.max(...peaks)).toBeLessThan(maxResidentBytes);
  } catch (error) {
    const file = join(tmpdir(), `copyset-soak-${servers[0]?.pid}.log`);
    await writeFile(file, deployment.log());
    console.log(`COPYSET_SEED=${run.seed} has failed. The servers' log is in ${file}.`);
    throw error;
  }
}

async function runTraffic(deployment: Deployment, { seed, seconds }: Run): Promise<void> {
  const tenants = await Promise.all(tenantNumbers.map((number) => addTenant(deployment, number)));
  using traffic = new Traffic(deployment, Math.min(30_000, 200 * seconds));
  const counts = () => ({ 'paused servers': 0, ...traffic.counts, ...noticedFaults(deployment) });
  const missing = () => Object.entries(counts()).flatMap(([name, count]) => (count === 0 ? name : []));
  const seeds = seededRandom(seed);
  const stop = new AbortController();
  const failures: unknown[] = [];
  const repeat = async (maxPauseMs: number, act: (random: Random) => Promise<void> | void) => {
    const random = seededRandom(seeds.integer(2 ** 31));
    try {
      while (await wait(random.float() * maxPauseMs, true, stop).catch(() => false)) await act(random);
    } catch (error) {
      failures.push(error);
      stop.abort();
    }
  };
  const endMs = performance.now() + 1000 * seconds;
  const clients = tenants.flatMap((tenant) => Array<Tenant>(clientsPerTenant).fill(tenant));
  await Promise.all([
    ...clients.map((tenant) => repeat(0, (random) => traffic.step(tenant, random))),
    repeat(10_000, (random) => killThread({ deployment, traffic, random })),
    repeat(12_000, (random) => pauseServer({ deployment, traffic, random })),
    repeat(6_000, (random) => stallWrite({ deployment, traffic, random })),
    repeat(2_000, (random) => damageCopies({ deployment, traffic, random })),
    repeat(1_000, () => {
      // This throws if a server has crashed.
      for (const { pid } of deployment.servers) process.kill(pid, 0);
      const overtimeMs = performance.now() - endMs;
      if (overtimeMs > maxOvertimeMs || (overtimeMs > 0 && missing().length === 0)) stop.abort();
    }),
  ]);
  console.log(JSON.stringify({ seed, ...counts() }));
  if (failures.length > 0) throw new AggregateError(failures);
  for (const object of traffic.objects.values()) await traffic.retire(object, seeds);
  expect(missing(), 'what has never happened').toEqual([]);
}

async function addTenant({ admin, buckets }: Deployment, number: number): Promise<Tenant> {
  const name = `tenant${number}`;
  const objects = {
    Effect: 'Allow',
    Action: 's3:*',
    Resource: buckets.map((each) => `arn:aws:s3:::${each}/${name}/*`),
  };
  // Without this permission, a missing object would look like a forbidden one.
  const listing = { Effect: 'Allow', Action: 's3:ListBucket', Resource: '*' };
  return { number, key: await admin.createKey({ name, policy: JSON.stringify({ Statement: [objects, listing] }) }) };
}
