import { expect, test } from 'vitest';
import { isSilent } from './link-reports.ts';

test('a contact that a wrong clock has dated far ahead does not count as recent', () => {
  const isSilentAt = (nowMs: number) => isSilent({ contactMs: 100_000, periodMs: 1_000 }, nowMs);
  expect([0, 95_000, 105_000, 200_000].map(isSilentAt)).toEqual([true, false, false, true]);
});
