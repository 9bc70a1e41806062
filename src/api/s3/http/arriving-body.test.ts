import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { runForTeam } from '../../../base/async/current-team.ts';
import { threadTimeOf } from '../../../base/async/thread-time.ts';
import { systemClock } from '../../../base/clock.ts';
import { KiB } from '../../../base/units.ts';
import { defaultS3Limits } from '../limits.ts';
import { ArrivingBody } from './arriving-body.ts';
import { ClientWait } from './transport.ts';

const record = new Uint8Array(16 * KiB);

/** The clock advances only by the work of the sinks. */
function startThread() {
  const clock = { ...systemClock, nowMs: 0, monotonicMs: (): number => clock.nowMs };
  const open = (wantedBytes = Infinity) => {
    const clientWait = new ClientWait(clock, defaultS3Limits);
    const body = new ArrivingBody({ clientWait, proceed: () => undefined, resume: () => undefined }, clock);
    const write = (bytes: Uint8Array) => {
      sink.wantedBytes -= bytes.byteLength;
      clock.nowMs += 0.25;
    };
    const sink = { wantedBytes, write };
    return { body, sink };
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

test('framing without any data is charged, and stops the reads', async () => {
  const { clock, open } = startThread();
  const { body, sink } = open();
  const receiving = runForTeam('a', () => body.receive(sink));
  const parse = () => {
    clock.nowMs += 1;
    return { taken: 64 * KiB };
  };
  for (let read = 0; read < 32 && !body.isFull; read++) body.feed(64 * KiB, parse);
  const charges: unknown[] = [];
  threadTimeOf(clock).report((...charge) => charges.push(charge));
  expect(charges).toEqual([['a', 3]]);
  body.end();
  await receiving;
});

/** Runs uploads whose sockets always have 2 MiB to read, one for each of `teams`. */
async function saturate(teams: readonly string[]) {
  const { clock, open } = startThread();
  const uploads = teams.map((team) => {
    const { body, sink } = open();
    return { body, receiving: runForTeam(team, () => body.receive(sink)) };
  });
  let longestTurnMs = 0;
  while (clock.nowMs < 1000) {
    const sinceMs = clock.nowMs;
    for (const { body } of uploads) for (let read = 0; read < 128 && !body.isFull; read++) body.feedParsed(record);
    await nextTurn();
    longestTurnMs = Math.max(longestTurnMs, clock.nowMs - sinceMs);
  }
  for (const { body } of uploads) body.end();
  await Promise.all(uploads.map(({ receiving }) => receiving));
  await nextTurn();
  const shares: Record<string, number> = {};
  threadTimeOf(clock).report((team, ms) => Object.assign(shares, { [team]: ms / clock.nowMs }));
  return { longestTurnMs, shares };
}

test('one upload lets the event loop turn often, and its team pays for all work', async () => {
  const { longestTurnMs, shares } = await saturate(['a']);
  expect(longestTurnMs).toBeLessThan(3);
  expect(shares).toEqual({ a: 1 });
});

test('a team with many uploads neither makes turns long nor displaces a team with few', async () => {
  const { longestTurnMs, shares } = await saturate([...Array(64).fill('many'), ...Array(4).fill('few')]);
  expect(longestTurnMs).toBeLessThan(15);
  expect(shares.few).toBeGreaterThan(0.3);
});
