import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import { ReadBudget } from '../../../base/net/read-budget.ts';
import { threadTimeOf } from '../../../base/teams/thread-time.ts';
import { KiB } from '../../../base/units.ts';
import { defaultS3Limits } from '../limits.ts';
import { ArrivingBody } from './arriving-body.ts';
import { ClientWait } from './transport.ts';

const record = new Uint8Array(16 * KiB);

/** The clock advances only by the work of the sinks. */
function startThread(msPerRecord = 0.25) {
  const clock = { ...systemClock, nowMs: 0, monotonicMs: (): number => clock.nowMs };
  const open = (wantedBytes = Infinity) => {
    const clientWait = new ClientWait(clock, defaultS3Limits);
    const budget = new ReadBudget(clock);
    const body = new ArrivingBody({ clientWait, budget, proceed: () => undefined, resume: () => undefined });
    const write = (bytes: Uint8Array) => {
      sink.wantedBytes -= bytes.byteLength;
      clock.nowMs += (msPerRecord * bytes.byteLength) / record.byteLength;
    };
    const sink = { wantedBytes, write };
    return { body, sink, budget };
  };
  return { clock, open };
}

test('the connection reads only while a sink wants bytes', async () => {
  const { body, sink } = startThread().open(20 * KiB);
  expect(body.isFull).toBe(true);
  const receiving = body.receive(sink);
  body.push(record);
  expect([body.isFull, sink.wantedBytes]).toEqual([false, 4 * KiB]);
  body.push(record);
  expect([body.isFull, await receiving]).toEqual([true, 'full']);
});

test('a discarded body never looks complete', async () => {
  const { body, sink } = startThread().open();
  const receiving = body.receive(sink);
  body.discard();
  body.push(record);
  body.end();
  await expect(receiving).rejects.toThrow('answered before');
});

test('a body that waits for its budget does not count as a slow client', async () => {
  const { clock, open } = startThread();
  const { body, sink, budget } = open();
  const receiving = body.receive(sink);
  budget.spend(() => {
    clock.nowMs += 2;
  });
  expect([body.isFull, body.waitsForServer]).toEqual([true, true]);
  body.end();
  await receiving;
});

/** Runs uploads whose sockets always have 2 MiB to read, one for each of `teams`, beside small requests. */
async function saturate(teams: readonly string[], msPerRecord?: number) {
  const { clock, open } = startThread(msPerRecord);
  const uploads = teams.map((team) => {
    const { body, sink, budget } = open();
    budget.chargeTo(team);
    return { body, budget, receiving: body.receive(sink) };
  });
  const iterationsMs: number[] = [];
  while (clock.nowMs < 1000) {
    const sinceMs = clock.nowMs;
    threadTimeOf(clock).noteSmallRequest();
    for (const { body, budget } of uploads)
      for (let read = 0; read < 128 && !body.isFull; read++) budget.spend(() => body.push(record));
    await nextIteration();
    iterationsMs.push(clock.nowMs - sinceMs);
  }
  for (const { body } of uploads) body.end();
  await Promise.all(uploads.map(({ receiving }) => receiving));
  await nextIteration();
  const shares: Record<string, number> = {};
  threadTimeOf(clock).report((team, ms) => Object.assign(shares, { [team]: ms / clock.nowMs }));
  return { firstIterationMs: iterationsMs[0], longestIterationMs: Math.max(...iterationsMs.slice(1)), shares };
}

test('one upload yields to the event loop often, and its team pays for all work', async () => {
  const { longestIterationMs, shares } = await saturate(['a']);
  expect(longestIterationMs).toBeLessThan(3);
  expect(shares).toEqual({ a: 1 });
});

test('a team with many uploads neither makes iterations long nor displaces a team with few', async () => {
  const { longestIterationMs, shares } = await saturate([...Array(64).fill('many'), ...Array(4).fill('few')]);
  expect(longestIterationMs).toBeLessThan(15);
  expect(shares.few).toBeGreaterThan(0.3);
});

test('costly bodies that arrive together get only a slice each, once the iteration has no allowance left', async () => {
  const { firstIterationMs } = await saturate(Array(64).fill('a'), 2);
  expect(firstIterationMs).toBeLessThan(64);
});
