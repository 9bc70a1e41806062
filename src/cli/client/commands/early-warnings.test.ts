import { expect, test } from 'vitest';
import { dayMs } from '../../../base/units.ts';
import { printEarlyWarnings } from './early-warnings.ts';

const week = { historyMs: 7 * dayMs, bytesPerDay: 2 ** 30 };
const fullIn = (days: number) => ({ ...week, firstFull: { volume: 'disk3', inMs: days * dayMs } });

test.each([
  [undefined, ''],
  [fullIn(41), 'Growth in the last 7 days: 1.0 GiB a day with copies; disk3 is full first, in 41 days\n'],
  [fullIn(9_000), 'Growth in the last 7 days: 1.0 GiB a day with copies; space lasts for over 5 years\n'],
  [{ historyMs: 4_200_000, bytesPerDay: -5 }, 'The data has not grown in the last 1 h 10 min\n'],
])('the forecast %j is one line', (forecast, line) => {
  expect(printEarlyWarnings({ forecast, volumes: [] })).toBe(line);
});
