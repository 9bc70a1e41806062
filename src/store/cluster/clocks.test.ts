import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import type { NodeState } from '../catalog/nodes.ts';
import { chooseSiteClock, NodeClocks } from './clocks.ts';

const minuteMs = 60_000;

test.each<[string, number[], number | undefined, number]>([
  ['the majority, against an earlier clock', [500, 0, 501], 0, 500],
  ['the majority, against the counted date', [-500, 0, -501], 0, -500],
  ['the clock that links two others', [0, 4, 8], 0, 4],
  ['of two nodes, not the one that went back', [-6, 0], 0, 0],
  ['of two nodes, not the one that went ahead', [6, 0], 0, 0],
  ['after a stop, the earliest clock that is possible', [9_000, 60, -10], 0, 60],
  ['of two pairs, the one that fits the counted date', [-90, -90, 30, 30], 0, 30],
  ['the latest clock if all went back', [-90, -30], 0, -30],
  ['the earliest clock if no date was counted', [90, -30], undefined, -30],
])("the site's clock is %s", (_, minutes, counted, expected) => {
  const countedMs = counted === undefined ? undefined : counted * minuteMs;
  for (const order of [minutes, minutes.toReversed()]) {
    const timesMs = order.map((each) => each * minuteMs);
    expect(chooseSiteClock(timesMs, countedMs) / minuteMs).toBe(expected);
  }
});

test('a node notices a step of its clock at once, and ignores heartbeats from before an outage', () => {
  const time = { runningMs: 0, errorMs: 0 };
  const clock = { ...systemClock, monotonicMs: () => time.runningMs, wallMs: () => time.runningMs + time.errorMs };
  const clocks = new NodeClocks('a', clock);
  const heartbeatsAt = (wallMs: number) =>
    ['b', 'c'].map(
      (name) =>
        ({ name, isLive: true, heartbeat: { wallMs }, entries: { heartbeat: { revision: wallMs } } }) as NodeState,
    );
  clocks.observe(heartbeatsAt(0));
  time.runningMs = 30 * minuteMs;
  clocks.observe(heartbeatsAt(500));
  expect(clocks.vote).toMatchObject({ isWrong: false, agreeing: 3 });
  time.errorMs = 6 * minuteMs;
  expect([clocks.vote.isWrong, clocks.skewMsOf('a'), clocks.skewMsOf('b')]).toEqual([true, 6 * minuteMs, 0]);
});

test('the first upgraded node does not speak for the nodes that report no time', () => {
  const clocks = new NodeClocks('a', systemClock);
  clocks.observe([]);
  expect(clocks.vote.isMajority).toBe(true);
  clocks.observe(['b', 'c'].map((name) => ({ name, isLive: true, heartbeat: {}, entries: {} }) as NodeState));
  expect(clocks.vote).toMatchObject({ isWrong: false, agreeing: 1, isMajority: false });
});
