import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Steps } from '../async/steps.ts';
import { type Clock, steadyClock, systemClock } from '../clock.ts';
import { ReadBudget } from '../net/read-budget.ts';
import { runForTeam, runRequest, serverTeam, unidentified } from './current-team.ts';
import { reportThreadTime, threadTime, threadTimeOf } from './thread-time.ts';

/** A thread whose clock advances only by the work of the test. */
function startThread() {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs };
  /** Resolves with the time at which the work has ended. */
  const work = (team: string, pieces: number, pieceMs = 1) =>
    runForTeam(team, async () => {
      const steps = new Steps(clock);
      for (let piece = 0; piece < pieces; piece++) {
        if (steps.isPauseDue()) await steps.pause();
        clock.nowMs += pieceMs;
      }
      return clock.nowMs;
    });
  /**
   * Resolves with the longest iteration of the event loop. Each iteration also has `otherMs` of work that never pauses.
   */
  const longestIteration = async (start: () => Promise<unknown>, otherMs = 0) => {
    let [sinceMs, longestMs, isDone] = [clock.nowMs, 0, false];
    void start().then(() => {
      isDone = true;
    });
    for (; !isDone; sinceMs = clock.nowMs) {
      await nextIteration();
      clock.nowMs += otherMs;
      longestMs = Math.max(longestMs, clock.nowMs - sinceMs);
    }
    return longestMs;
  };
  return { clock, time: threadTimeOf(clock), work, longestIteration };
}

const many = <T>(count: number, start: (at: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, at) => start(at)));

test.for([1, 100])('a thousand short requests of %i teams do not add up to a long iteration', async (teams) => {
  const { work, longestIteration } = startThread();
  expect(await longestIteration(() => many(1000, (at) => work(`team ${at % teams}`, 1, 2)))).toBeLessThanOrEqual(10);
});

test('teams get equal time, whatever the number of their requests and the length of their steps', async () => {
  const { work } = startThread();
  const [, endedAtMs] = await Promise.all([many(50, () => work('crowd', 10, 5)), work('other', 500)]);
  expect(Math.abs(endedAtMs - 1000)).toBeLessThan(100);
});

test("a team's short work gets past its long work", async () => {
  const { clock, work } = startThread();
  const long = many(100, () => work('team', 10));
  while (clock.nowMs < 300) await nextIteration();
  const sinceMs = clock.nowMs;
  expect(Math.max(...(await many(20, () => work('team', 1)))) - sinceMs).toBeLessThan(40);
  await long;
});

test("a team's short work gets past its connections that wait for their budgets", async () => {
  const { clock, work } = startThread();
  const upload = async () => {
    const budget = new ReadBudget(clock);
    budget.chargeTo('team');
    while (clock.nowMs < 1000) {
      budget.spend(() => {
        clock.nowMs += 2;
      });
      await budget.renewal;
      await nextIteration();
    }
  };
  const uploads = many(64, upload);
  while (clock.nowMs < 300) await nextIteration();
  const sinceMs = clock.nowMs;
  for (let request = 0; request < 5; request++) {
    await runForTeam('team', () => new Steps(clock).pause());
    await work('team', 1);
    await nextIteration();
  }
  expect(clock.nowMs - sinceMs).toBeLessThan(100);
  await uploads;
});

/** Returns the shortest and the longest iteration of eight uploads that always have input, once they have settled. */
async function iterationsOfUploads(teams: readonly string[], beside?: (clock: Pick<Clock, 'monotonicMs'>) => void) {
  const { clock } = startThread();
  const budgets = Array.from({ length: 8 }, () => new ReadBudget(clock));
  for (const [at, budget] of budgets.entries()) budget.chargeTo(teams[at % teams.length] as string);
  const readRecord = () => {
    clock.nowMs += 0.1;
  };
  const iterationsMs: number[] = [];
  for (let iteration = 0; iteration < 200; iteration++) {
    const sinceMs = clock.nowMs;
    beside?.(clock);
    for (const budget of budgets) while (budget.renewal === undefined) budget.spend(readRecord);
    iterationsMs.push(clock.nowMs - sinceMs);
    await nextIteration();
  }
  return { shortestMs: Math.min(...iterationsMs.slice(150)), longestMs: Math.max(...iterationsMs.slice(150)) };
}

test.each<[string, ...Parameters<typeof iterationsOfUploads>]>([
  ['small requests arrive', ['a'], (clock) => new ReadBudget(clock).noteRequest(4096)],
  ['requests without a length arrive', ['a'], (clock) => new ReadBudget(clock).noteRequest(Number.NaN)],
  ['connections arrive', ['a'], (clock) => threadTimeOf(clock).noteConnection()],
  ['they belong to two teams', ['a', 'b']],
  ['their sender is unknown', [unidentified]],
])('eight uploads together take about a millisecond in each iteration if %s', async (_, ...situation) => {
  const { shortestMs, longestMs } = await iterationsOfUploads(...situation);
  expect([shortestMs > 0.9, longestMs < 1.5]).toEqual([true, true]);
});

test('the uploads of an undisturbed team get longer iterations, which still have a limit', async () => {
  const { shortestMs, longestMs } = await iterationsOfUploads(['a'], (clock) =>
    new ReadBudget(clock).noteRequest(2 ** 23),
  );
  expect(shortestMs).toBeGreaterThan(4);
  expect(longestMs).toBeLessThan(15);
});

test('the work of a large transfer gives way to small requests at once', async () => {
  const { clock } = startThread();
  const untilPauseMs = async (isLong: boolean) => {
    await nextIteration();
    const [steps, sinceMs] = [new Steps(clock, { isLong }), clock.nowMs];
    threadTimeOf(clock).noteSmallRequest();
    while (!steps.isPauseDue()) clock.nowMs += 0.25;
    await steps.pause();
    return clock.nowMs - sinceMs;
  };
  const timesMs = await runForTeam('team', async () => [await untilPauseMs(true), await untilPauseMs(false)]);
  expect(timesMs).toEqual([0.5, 8]);
});

test('a job gets half of the time beside requests that never pause', async () => {
  const { clock, work, longestIteration } = startThread();
  await longestIteration(() => work(serverTeam, 500), 4);
  expect(clock.nowMs).toBeLessThan(1050);
});

test("beside a job, a team's new work does not starve its waiting work", async () => {
  const { clock, work } = startThread();
  const sendRequests = async () => {
    while (clock.nowMs < 2000) await nextIteration().then(() => work('team', 7));
  };
  const others = Promise.all([work(serverTeam, 1000), sendRequests()]);
  while (clock.nowMs < 200) await nextIteration();
  await runForTeam('team', () => new Steps(clock).pause());
  expect(clock.nowMs).toBeLessThan(500);
  await others;
});

test('the requests of a team start one by one only while it uses much more than another', async () => {
  const { clock, time, work, longestIteration } = startThread();
  const request = () =>
    runForTeam('crowd', async () => {
      await time.waitToStart();
      clock.nowMs += 2;
    });
  const burst = () => nextIteration().then(() => longestIteration(() => many(64, request)));
  expect([await burst(), await burst()]).toEqual([128, 128]);
  await Promise.all([work('quiet', 1), work('crowd', 200)]);
  expect(await burst()).toBe(2);
  expect(runForTeam('quiet', () => time.waitToStart())).toBeUndefined();
});

test('work that needs many iterations does not wait for a long step of a heavy team in each', async () => {
  const { clock, work } = startThread();
  const crowd = Promise.all([work('quiet', 1), work('crowd', 100, 20)]);
  for (let iteration = 0; iteration < 64; iteration++) {
    await nextIteration();
    clock.nowMs += 0.5;
  }
  expect(clock.nowMs).toBeLessThan(150);
  await crowd;
});

test('a team that seems to be alone does not take a long step before each waiting connection', async () => {
  const { clock, time, work } = startThread();
  const crowd = work('crowd', 100, 20);
  for (let iteration = 0; iteration < 64; iteration++) {
    time.noteConnection();
    await nextIteration();
    clock.nowMs += 0.5;
  }
  expect(clock.nowMs).toBeLessThan(150);
  await crowd;
});

test('a team is charged for its work, and not for the time in which it waits', async () => {
  const { time, work, longestIteration } = startThread();
  await longestIteration(() => Promise.all([work('one', 30), work('other', 20, 2)]), 3);
  const used = new Map<string, number>();
  time.report((team, ms) => used.set(team, ms));
  expect(Object.fromEntries(used)).toEqual({ one: 30, other: 40 });
});

test('a request whose key is being looked up does not wait behind anonymous ones', async () => {
  const { clock, work } = startThread();
  const crowd = many(100, () => work('anonymous', 1));
  await runRequest(() => new Steps(clock).pause());
  expect(clock.nowMs).toBeLessThan(10);
  await crowd;
});

test('real clocks share one scheduler', () => {
  expect(threadTimeOf(steadyClock(systemClock))).toBe(threadTime);
});

test('a team whose steps take no time, but end the iteration, does not starve a team that has used more', async () => {
  const { clock, work } = startThread();
  const pauseFor = (team: string) => runForTeam(team, () => new Steps(clock).pause());
  await work('quiet', 5);
  let pauses = 0;
  const flood = many(4, async () => {
    for (; pauses < 200; pauses++) await pauseFor('crowd');
  });
  await pauseFor('quiet');
  expect(pauses).toBeLessThan(10);
  await flood;
});

test('a second server in the thread does not take the figures of the first', () => {
  const used = new Map<string, number>();
  using _first = reportThreadTime((team, ms) => used.set(team, ms));
  threadTime.addToReport('user:reported', 3);
  using _second = reportThreadTime(() => undefined);
  expect(used.get('user:reported')).toBe(3);
});
