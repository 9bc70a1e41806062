import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { systemClock } from '../../base/clock.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import { createLog, silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { dayMs } from '../../base/units.ts';
import { dateKey } from '../catalog/records/date.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { type ClockVote, StoreDate } from './store-date.ts';

const firstMs = Date.parse('2030-01-01T12:00Z');
const alone: ClockVote = { isWrong: false, agreeing: 1, isMajority: false };
const three: ClockVote = { isWrong: false, agreeing: 3, isMajority: true };

/** All times are days since the first start. */
function newStore() {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const log = createLog({ level: 'error', clock: systemClock, write: () => undefined });
  return async (day: number, vote?: ClockVote) => {
    const machine = { day, runningDays: 0, vote };
    const [wallMs, monotonicMs] = [() => firstMs + machine.day * dayMs, () => machine.runningDays * dayMs];
    const clock = { ...systemClock, wallMs, monotonicMs };
    const date = await StoreDate.open({ kv, clock, log, vote: vote && (() => machine.vote ?? vote) });
    await date.round();
    const dayOf = (ms: number) => (ms - firstMs) / dayMs;
    return {
      date,
      machine,
      days: () => ({ new: dayOf(date.wallMs()), passed: dayOf(date.passedMs()) }),
      steadyDay: () => dayOf(date.steady.wallMs()),
      run: (days: number) => {
        machine.day += days;
        machine.runningDays += days;
        return date.round();
      },
    };
  };
}

test('a record of the date that cannot be read is reported', async () => {
  const time = new SimTime();
  const deps = { clock: time.clock(), log: silentLog, kv: new MemoryKv({ random: seededRandom(1) }) };
  const date = await StoreDate.open(deps);
  await deps.kv.commit({ put: [{ key: dateKey, value: Uint8Array.of(0) }] });
  await using runner = new JobRunner(deps);
  date.start(runner);
  await time.run(deps.clock.sleep(180_000), dayMs, 'the test');
  expect(runner.failing()).toMatchObject([{ name: 'date' }]);
});

test('a stop of two weeks counts; after a longer one, only running time does, also across restarts', async () => {
  const start = newStore();
  await start(0);
  expect((await start(14)).days()).toEqual({ new: 14, passed: 14 });
  const late = await start(29);
  await late.run(20);
  expect(late.days()).toEqual({ new: 49, passed: 34 });
  const again = await start(50);
  expect(again.days()).toEqual({ new: 50, passed: 34 });
  await expect(again.date.confirm('2030-01-01')).rejects.toMatchObject({ code: 'precondition_failed' });
  await again.date.confirm('2030-02-20');
  expect([again.days(), again.steadyDay()]).toEqual([{ new: 50, passed: 50 }, 50]);
});

test('while the clock is behind, new things get the counted date, and a correction ends that', async () => {
  const start = newStore();
  await start(0);
  const early = await start(-365);
  await early.run(40);
  expect(early.days()).toEqual({ new: 40, passed: -325 });
  early.machine.day = 40;
  expect([early.days(), early.steadyDay(), early.date.unconfirmed]).toEqual([{ new: 40, passed: 40 }, 40, undefined]);
});

test('lifecycle rules follow no step ahead of a running server, however small', async () => {
  const server = await newStore()(0);
  server.machine.day = 3;
  await server.run(1);
  expect([server.days().passed, server.steadyDay()]).toEqual([4, 1]);
});

test('a node that starts first counts only running time until others agree with it', async () => {
  const start = newStore();
  await start(0, three);
  const first = await start(10, alone);
  await first.run(1);
  expect(first.days()).toEqual({ new: 11, passed: 1 });
  first.machine.vote = three;
  expect(first.days()).toEqual({ new: 11, passed: 11 });
});

test('a node with a wrong clock neither records nor confirms its date', async () => {
  const start = newStore();
  await start(0, three);
  const wrong = await start(10, { ...three, isWrong: true });
  await expect(wrong.date.confirm('2030-01-11')).rejects.toMatchObject({ code: 'precondition_failed' });
  expect(wrong.days()).toEqual({ new: 0, passed: 0 });
  expect((await start(0, three)).date.unconfirmed).toBeUndefined();
});

test('a majority overrules the future date of the first node, but not that of another majority', async () => {
  const start = newStore();
  await start(365, { ...alone, isMajority: true });
  expect((await start(0, three)).days()).toEqual({ new: 0, passed: 0 });
  expect((await start(-365, three)).days()).toEqual({ new: 0, passed: -365 });
});

test('a node that runs without the others cannot confirm its date', async () => {
  const start = newStore();
  await start(0, three);
  const first = await start(365, alone);
  await expect(first.date.confirm('2031-01-01')).rejects.toThrow('Too few nodes');
  expect(first.days().passed).toBe(0);
});
