import { expect, test } from 'vitest';
import type { JobProgress } from '../../../contracts/admin/contract.ts';
import { combineRepairs } from './node-reports.ts';

function repair(done: number, total: number, etaMs?: number): JobProgress {
  return { id: 'repair-1', kind: 'repair', state: 'running', unit: 'blocks', startedAtMs: 0, done, total, etaMs };
}

test('the repair of a site takes as long as that of its slowest node', () => {
  expect(combineRepairs([repair(5, 10, 500), repair(1, 10, 900)])).toMatchObject({ done: 6, total: 20, etaMs: 900 });
  expect(combineRepairs([repair(5, 10, 500), repair(0, 20)])?.etaMs).toBe(2_000);
  expect(combineRepairs([repair(0, 10), repair(0, 20)])).not.toHaveProperty('etaMs');
});
