/** Measures one cell, and waits for the machine to be idle. */
import { cpus } from 'node:os';
import { setTimeout as wait } from 'node:timers/promises';
import { run } from '../../test/store/cluster/machines/machine.ts';
import { sum } from '../cluster/meters.ts';
import { mainThreadSeconds, resetPeak, usageOf } from '../process-usage.ts';
import type { Cell, Done } from './rows.ts';
import type { Store } from './stores.ts';

/** CPU time and memory are the sums of all processes of the store. */
export type Sample = Done & {
  readonly seconds: number;
  readonly cpuSeconds: number;
  readonly mainSeconds: number | undefined;
  readonly catalogCalls: number | undefined;
  readonly peakRssMiB: number;
};

/** A store has finished its work when it uses at most this share of a core more than it did before the cell. */
const finishedCores = 0.15;
/** The machine counts as idle below this share of a core, which leaves room for the stores that wait to be measured. */
const idleMachineCores = 0.4;
const pollMs = 200;
const restingMs = 1000;

/** Measures all that the store does during the work. */
export async function measureWhole(store: Store, cell: Cell): Promise<Sample> {
  for (const pid of store.pids) await resetPeak(pid);
  // Counting the calls costs etcd some CPU time, so it happens outside the measurement.
  const callsBefore = (await store.catalogCalls?.()) ?? 0;
  const before = await usageOfStore(store);
  const startedMs = performance.now();
  const done = await cell.run();
  const seconds = (performance.now() - startedMs) / 1000;
  const after = await usageOfStore(store);
  return {
    ...done,
    seconds,
    cpuSeconds: after.cpuSeconds - before.cpuSeconds,
    mainSeconds: store.mainThreads.length === 0 ? undefined : after.mainSeconds - before.mainSeconds,
    catalogCalls: store.catalogCalls && (await store.catalogCalls()) - callsBefore,
    peakRssMiB: after.peakRssMiB,
  };
}

/**
 * The CPU time includes what the store does after its last answer, such as writing a third copy. Waiting for that can
 * take much longer than the requests, so the CPU time that an idle store uses in such a wait is subtracted. The calls
 * of the catalog are those that an idle store would not have made.
 */
export async function measure(store: Store, cell: Cell): Promise<Sample> {
  const rest = await measureWhole(store, { run: () => wait(restingMs, { amount: 0 }) });
  let answerSeconds = 0;
  let workSeconds = 0;
  const run = async () => {
    const startedMs = performance.now();
    const done = await cell.run();
    answerSeconds = (performance.now() - startedMs) / 1000;
    workSeconds = done.seconds ?? answerSeconds;
    const cores = rest.cpuSeconds / rest.seconds + finishedCores;
    await fallsBelow(cores, async () => (await usageOfStore(store)).cpuSeconds, 10_000);
    return done;
  };
  const whole = await measureWhole(store, { run });
  const waitedShare = (whole.seconds - answerSeconds) / rest.seconds;
  return {
    ...whole,
    seconds: workSeconds,
    cpuSeconds: whole.cpuSeconds - rest.cpuSeconds * waitedShare,
    mainSeconds: whole.mainSeconds && whole.mainSeconds - (rest.mainSeconds ?? 0) * waitedShare,
    catalogCalls: whole.catalogCalls && whole.catalogCalls - ((rest.catalogCalls ?? 0) * whole.seconds) / rest.seconds,
  };
}

async function usageOfStore({ pids, mainThreads }: Store) {
  const usages = await Promise.all(pids.map(usageOf));
  return {
    cpuSeconds: sum(usages.map(({ cpuSeconds }) => cpuSeconds)),
    peakRssMiB: sum(usages.map(({ peakRssMiB }) => peakRssMiB)),
    mainSeconds: sum(await Promise.all(mainThreads.map(mainThreadSeconds))),
  };
}

/** Also waits for the file system of the folder to write what earlier cells have left in memory. */
export async function waitForIdleMachine(folder: string): Promise<void> {
  await run(['sync', '--file-system', folder]);
  const busySeconds = async () => sum(cpus().map(({ times }) => times.user + times.nice + times.sys)) / 1000;
  if (await fallsBelow(idleMachineCores, busySeconds, 120_000)) return;
  throw new Error('the machine has been busy for two minutes; stop its other work, or add --no-wait');
}

async function fallsBelow(cores: number, cpuSeconds: () => Promise<number>, withinMs: number): Promise<boolean> {
  let last = await cpuSeconds();
  for (let waitedMs = 0; waitedMs < withinMs; waitedMs += pollMs) {
    await wait(pollMs);
    const now = await cpuSeconds();
    if (now - last < (cores * pollMs) / 1000) return true;
    last = now;
  }
  return false;
}
