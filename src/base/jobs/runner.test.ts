import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { CopysetError } from '../errors.ts';
import { createLog } from '../observe/log.ts';
import { dayMs, hourMs } from '../units.ts';
import { Jobs } from './jobs.ts';
import { type JobRules, JobRunner, Rest, type Round } from './runner.ts';

const minuteMs = 60_000;
const fail = () => Promise.reject(new CopysetError('disk.io', 'bad luck'));

function setUp() {
  const time = new SimTime();
  const clock = time.clock();
  const lines: string[] = [];
  const log = createLog({ level: 'warn', clock, write: (line) => lines.push(line) });
  const node = { isCoordinator: true, isCatalogOld: false };
  const root = new JobRunner({ clock, log });
  const facts = { isCoordinator: () => node.isCoordinator, isCatalogOld: () => node.isCatalogOld };
  const group = root.group({ facts, subject: { bucket: 'models' } });
  const start = (rules: Partial<JobRules>, round: Round) => {
    const beganAtMs: number[] = [];
    const job = group.every(
      'test',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: 1_000, ...rules },
      (...given) => {
        beganAtMs.push(time.nowMs);
        return round(...given);
      },
    );
    return { job, beganAtMs, pauses: () => beganAtMs.slice(1).map((ms, at) => ms - (beganAtMs[at] ?? 0)) };
  };
  return { clock, lines, node, root, start, pass: (ms: number) => time.run(clock.sleep(ms), ms, 'the jobs') };
}

test('a job that fails for a minute is reported until it recovers, and is logged once', async () => {
  const { root, start, pass, lines } = setUp();
  let isBroken = true;
  const { job } = start({}, async () => isBroken && fail());
  await pass(59_000);
  expect(root.failing()).toEqual([]);
  await pass(10_000);
  expect(root.failing()).toEqual([{ name: 'test', subject: 'bucket models', code: 'disk.io', reason: 'bad luck' }]);
  expect(lines).toEqual([expect.stringContaining('bad luck')]);
  isBroken = false;
  job.wake();
  await pass(1);
  expect(root.failing()).toEqual([]);
});

test('failures lengthen the pauses up to a limit, except for urgent jobs, and a daily job retries soon', async () => {
  const { start, pass } = setUp();
  const usual = start({}, fail);
  const urgent = start({ isUrgent: true }, fail);
  const daily = start({ pauseMs: dayMs, firstPauseMs: 5 }, fail);
  await pass(10 * minuteMs);
  expect(usual.pauses().slice(0, 3)).toEqual([1_000, 1_100, 1_210]);
  expect(usual.pauses().at(-1)).toBe(31_000);
  expect(new Set(urgent.pauses())).toEqual(new Set([1_000]));
  expect(daily.beganAtMs.slice(0, 2)).toEqual([5, minuteMs + 5]);
});

test.for([
  [{ on: 'coordinator' }, { isCoordinator: false }],
  [{ withOldCatalog: 'pause' }, { isCatalogOld: true }],
] as const)('a job with %j neither runs nor is reported with %j', async ([rules, change]) => {
  const { root, node, start, pass } = setUp();
  let skipped = 0;
  const { beganAtMs } = start({ ...rules, onPause: () => skipped++ }, fail);
  start({}, fail);
  await pass(2 * minuteMs);
  expect(root.failing()).toHaveLength(2);
  Object.assign(node, change);
  expect(root.failing()).toHaveLength(1);
  await pass(minuteMs);
  expect(beganAtMs.at(-1)).toBeLessThan(2 * minuteMs);
  expect(skipped).toBeGreaterThan(0);
});

test('a round that hangs is reported, and the runner stops it', async () => {
  const { root, clock, start, pass, lines } = setUp();
  start({}, (call) => clock.sleep(dayMs, call));
  await pass(hourMs);
  expect(root.failing()).toMatchObject([{ code: 'stalled', reason: 'no progress for 60 minutes' }]);
  await root.stop();
  expect(root.failing()).toEqual([]);
  expect(lines).toEqual([]);
});

test('a long round that advances or waits by design is not reported, even after failures', async () => {
  const { root, clock, start, pass } = setUp();
  const jobs = new Jobs(clock);
  const repeat = async (step: () => void) => {
    if (clock.monotonicMs() < 2 * minuteMs) await fail();
    for (; ; await clock.sleep(minuteMs)) step();
  };
  start({}, (_, { noteProgress }) => repeat(noteProgress));
  start({ advancedAtMs: () => jobs.advancedAtMs('repair') }, () =>
    jobs.finished(jobs.start({ kind: 'repair', unit: 'blocks' }, (job) => repeat(() => job.advance(1)))),
  );
  const move = jobs.start({ kind: 'move', unit: 'bytes' }, async (job) => {
    job.waitFor('a volume');
    await clock.sleep(dayMs);
  });
  start({ advancedAtMs: () => jobs.advancedAtMs('move') }, () => jobs.finished(move));
  await pass(2 * minuteMs);
  expect(root.failing()).toHaveLength(2);
  await pass(hourMs);
  expect(root.failing()).toEqual([]);
});

test('a reason is one short line without passwords, and a job with its own issue has none', async () => {
  const { root, start, pass } = setUp();
  start({}, () => Promise.reject(new Error(`postgres://me:secret@db\n${'x'.repeat(9_000)}`)));
  start({ hasOwnIssue: true }, fail);
  await pass(2 * minuteMs);
  expect(root.failing()).toMatchObject([{ reason: 'postgres://db '.padEnd(500, 'x') }]);
});

test('the warning about a rare job ends soon after a long outage', async () => {
  const { root, clock, start, pass } = setUp();
  start({ pauseMs: dayMs }, async () => clock.monotonicMs() < 5 * hourMs && fail());
  await pass(minuteMs + 1);
  expect(root.failing()).toHaveLength(1);
  await pass(5 * hourMs + minuteMs);
  expect(root.failing()).toEqual([]);
});

test('a rare job whose failures are costly slows down to a tenth of the time, or to its usual pace', async () => {
  const { clock, start, pass } = setUp();
  const jobs = [dayMs, hourMs].map((pauseMs) => start({ pauseMs }, () => clock.sleep(10 * minuteMs).then(fail)));
  await pass(7 * hourMs);
  expect(jobs.map(({ pauses }) => pauses().map((ms) => ms / minuteMs))).toEqual([
    [11, 22, 44, 88, 100, 100],
    [11, 22, 44, 70, 70, 70, 70],
  ]);
});

test('a job that always fails after some progress stays reported', async () => {
  const { root, clock, start, pass } = setUp();
  start({}, async (_, { noteProgress }) => {
    await clock.sleep(20_000);
    noteProgress();
    await clock.sleep(5_000).then(fail);
  });
  for (await pass(2 * minuteMs); clock.monotonicMs() < 3 * minuteMs; await pass(1_000))
    expect(root.failing()).toHaveLength(1);
});

test('an endless round that fails once an hour is not reported, and resumes after the usual pause', async () => {
  const { root, clock, start, pass } = setUp();
  const { pauses } = start({ isEndless: true }, async (_, { noteProgress }) => {
    for (let minute = 0; minute < 60; minute++) await clock.sleep(minuteMs).then(noteProgress);
    await fail();
  });
  await pass(2.5 * hourMs);
  expect(root.failing()).toEqual([]);
  expect(pauses()).toEqual([hourMs + 1_000, hourMs + 1_000]);
});

test('a resting job has no round until its condition ends or fails, it is woken, or a minute has passed', async () => {
  const { start, pass } = setUp();
  let answer = () => Promise.resolve(true);
  const once = (next: typeof answer) => {
    const usual = answer;
    answer = () => {
      answer = usual;
      return next();
    };
  };
  const { job, beganAtMs } = start({}, async () => new Rest(() => answer()));
  await pass(10_500);
  once(() => Promise.resolve(false));
  await pass(5_000);
  once(fail);
  await pass(5_000);
  job.wake();
  await pass(70_000);
  expect(beganAtMs).toEqual([0, 11_000, 16_000, 20_500, 81_000]);
});

test('a rest without a condition ends when the job is woken, even during the round that begins it', async () => {
  const { clock, start, pass } = setUp();
  const { job, beganAtMs } = start({ pauseMs: 100 }, () => clock.sleep(10).then(() => new Rest()));
  await pass(5);
  job.wake();
  await pass(4_995);
  job.wake();
  await pass(100);
  expect(beganAtMs).toEqual([0, 10, 5_000]);
});

test('a job that becomes the work of this node again does not continue its rest', async () => {
  const { node, start, pass } = setUp();
  const { beganAtMs } = start({ on: 'coordinator' }, async () => new Rest(async () => true));
  await pass(2_500);
  node.isCoordinator = false;
  await pass(2_000);
  node.isCoordinator = true;
  await pass(2_000);
  expect(beganAtMs).toEqual([0, 5_000]);
});

test('a resting job whose condition hangs is reported', async () => {
  const { root, clock, start, pass } = setUp();
  start({}, async () => new Rest((call) => clock.sleep(dayMs, call).then(() => true)));
  await pass(hourMs);
  expect(root.failing()).toMatchObject([{ code: 'stalled' }]);
  await root.stop();
});

test('jobs get in step by pauses that are at most a tenth shorter, and never longer', async () => {
  const { clock, start, pass } = setUp();
  const first = start({}, () => clock.sleep(20));
  await pass(730);
  const second = start({ pauseMs: 2_000 }, () => clock.sleep(20));
  await pass(10_000);
  expect(first.beganAtMs).toContain(second.beganAtMs.at(-1));
  expect(new Set(first.pauses())).toEqual(new Set([1_000]));
  expect(second.pauses()).toEqual([1_820, 1_820, 1_820, 1_820, 1_990]);
});

test('a job that measures time keeps its full pauses, and gets in step only while it rests', async () => {
  const { clock, start, pass } = setUp();
  const working = start({ measuresTime: true }, () => clock.sleep(20));
  const askedAtMs: number[] = [];
  const rest = new Rest(async () => askedAtMs.push(clock.monotonicMs()) > 0);
  start({ measuresTime: true }, () => clock.sleep(20).then(() => rest));
  await pass(3_500);
  expect(working.pauses()).toEqual([1_020, 1_020, 1_020]);
  expect(askedAtMs).toEqual([1_000, 2_000, 3_000]);
});

test('a job keeps its full pauses only while its timeout is running', async () => {
  const { clock, start, pass } = setUp();
  const job = start({ measuresTime: () => clock.monotonicMs() < 2_000 }, () => clock.sleep(20));
  await pass(4_500);
  expect(job.pauses()).toEqual([1_020, 1_020, 960, 1_000]);
});
