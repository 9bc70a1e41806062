import { expect, test } from 'vitest';
import { machinesOf } from './edge-status.ts';

test.each([
  { when: 'a second ago', ageMs: 1_000, isSilent: false },
  { when: 'an hour ago', ageMs: 3_600_000, isSilent: true },
  { when: 'an hour ahead', ageMs: -3_600_000, isSilent: true },
])('a machine whose last report is dated $when is silent: $isSilent', ({ ageMs, isSilent }) => {
  const nowMs = Date.UTC(2030, 0);
  const last = { atMs: nowMs - ageMs, budgetBytes: 0, usedBytes: 0, pinnedBytes: 0, missingBytes: 0 };
  expect(machinesOf('gpu', { last, records: [] }, nowMs).machines).toMatchObject([{ isSilent }]);
});
