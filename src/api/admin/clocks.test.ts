import { expect, test } from 'vitest';
import { dayMs } from '../../base/units.ts';
import { dateWarning } from './clocks.ts';

test.each([
  ['up', 'ends when the next node is upgraded'],
  ['down', 'Start the other nodes'],
] as const)('if the node without a known clock is %s, the warning about the date says "%s"', (state, advice) => {
  const date = { systemMs: 3 * dayMs, countedMs: 0, isMajority: false };
  expect(dateWarning(date, [{ state: 'up', clockSkewMs: 0 }, { state }]).message).toContain(advice);
});
