import { AsyncLocalStorage } from 'node:async_hooks';
import { expect, test } from 'vitest';
import { computeInSteps } from '../../src/base/async/steps.ts';
import { ThreadShares } from '../../src/store/disk/os/thread-shares.ts';
import { awaitIndexStep } from '../../src/store/volume/segment/index-steps.ts';
import { addMachine } from './machine.ts';
import { VirtualProcess } from './process.ts';
import { leap, sleep } from './scheduler.ts';
import { watchForStalls } from './watchdog.ts';

const machine = addMachine('one');

test('a pause holds timers back in their order, and a kill drops them', async () => {
  const program = new VirtualProcess(machine);
  const fired: number[] = [];
  for (const ms of [20, 10, 100]) program.run(() => setTimeout(() => fired.push(ms), ms));
  program.pause();
  await sleep(50);
  expect(fired).toEqual([]);
  program.resume();
  await sleep(1);
  program.signal('SIGKILL');
  await sleep(100);
  expect(fired).toEqual([10, 20]);
});

test('a wrong clock belongs to one machine, and a leap to all', () => {
  const program = new VirtualProcess(Object.assign(addMachine('ahead'), { clockAheadMs: 5_000 }));
  const beforeMs = Date.now();
  leap(1_000);
  expect(Date.now() - beforeMs).toBe(1_000);
  expect(program.run(() => [Date.now() - beforeMs, Math.round(performance.now())])).toEqual([6_000, 1_000]);
});

test('a timer inherits the values of an AsyncLocalStorage, but a new process does not', async () => {
  const team = new AsyncLocalStorage<string>();
  await team.run('red', async () => {
    expect(await new Promise((resolve) => setTimeout(() => resolve(team.getStore())))).toBe('red');
    expect(new VirtualProcess(machine).run(() => team.getStore())).toBeUndefined();
  });
});

const fail = () => {
  throw new Error('a bug');
};

test.for([
  ['a timer', (): void => void setTimeout(fail)],
  ['a tick', (): void => process.nextTick(fail)],
  ['a promise', (): void => void sleep(1).then(fail)],
] as const)('an uncaught error in %s ends only its process', async ([, start]) => {
  const log: string[] = [];
  const program = new VirtualProcess(machine, (text) => log.push(text));
  program.run(start);
  expect(await Promise.race([program.exited, sleep(10)])).toBe(1);
  expect(log.join()).toContain('a bug');
});

test('the disk calls of a killed process keep no threads from the next one', async () => {
  const threads = new ThreadShares();
  const killed = new VirtualProcess(machine);
  for (let call = 0; call < 100; call++) void killed.run(() => threads.run('/disk', () => sleep(10)));
  killed.exit(null);
  expect(await Promise.race([threads.run('/disk', async () => 'done'), sleep(100)])).toBe('done');
});

test.for([
  ['a long computation', (): Promise<unknown> => computeInSteps(Array(2_000).keys())],
  ['the scan of a segment', awaitIndexStep],
] as const)('processes that are killed during %s do not block the next one', async ([, work]) => {
  const repeat = (): Promise<void> => work().then(repeat);
  for (let kill = 0; kill < 5; kill++) {
    const killed = new VirtualProcess(machine);
    void killed.run(repeat);
    await sleep(1);
    killed.exit(null);
  }
  const next = new VirtualProcess(machine).run(work).then(() => 'done');
  expect(await Promise.race([next, sleep(60_000)])).toBe('done');
});

const nextStall = () =>
  new Promise<Error>((report) => watchForStalls({ position: () => 0, patienceMs: 60_000, report }));

test('a test that waits for ever is reported', async () => {
  expect((await nextStall()).message).toContain('hangs');
});

test('a program that polls without a pause is reported with its place', async () => {
  const program = new VirtualProcess(machine);
  const poll = () => void setImmediate(poll);
  program.run(poll);
  const { message } = await nextStall();
  program.exit(null);
  expect(message).toContain('process.virtual.ci.test.ts');
});
