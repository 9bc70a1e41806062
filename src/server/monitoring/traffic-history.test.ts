import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { TrafficHistory } from './traffic-history.ts';

test('the history has the sums of the complete steps of the last hour', () => {
  let nowMs = 1_000_005_000;
  const history = new TrafficHistory({ ...systemClock, wallMs: () => nowMs });
  for (const status of [200, 404, 503]) history.add({ status, receivedBytes: 1, sentBytes: 2 });
  expect(history.recent().points).toEqual([]);
  nowMs += 20_000;
  const idle = { requests: 0, errors: 0, bytesIn: 0, bytesOut: 0 };
  const points = [{ requests: 3, errors: 1, bytesIn: 3, bytesOut: 6 }, idle];
  expect(history.recent()).toEqual({ stepMs: 10_000, endMs: 1_000_020_000, points });
  nowMs += 3_600_000;
  expect(history.recent().points).toEqual(Array.from({ length: 360 }, () => idle));
});
