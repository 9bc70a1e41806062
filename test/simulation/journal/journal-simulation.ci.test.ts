import { expect, test } from 'vitest';
import { sized } from '../../support/size.ts';
import { simulateRuns } from './simulate-runs.ts';

test('120 stores lose no acknowledged commit through crashes, power cuts and disk failures', async () => {
  const counts = await simulateRuns({ first: 1, seeds: 120, lives: 3, operations: 8 });
  expect(Object.entries(counts).filter(([, times]) => times === 0)).toEqual([]);
});

test('stores lose no acknowledged commit in six lives each', async () => {
  const seeds = sized({ sample: 40, full: 3_000 });
  // The planted faults in test/planted/journal.json rely on the seeds from 100 to 139.
  const counts = await simulateRuns({ first: 100, seeds, lives: 6, operations: 30 });
  expect(Object.entries(counts).filter(([, times]) => times === 0)).toEqual([]);
});

test('recovery settles a pending change of the set, so that later starts do not need the old journals', async () => {
  const counts = await simulateRuns({ first: 3947, seeds: 1, lives: 6, operations: 30 });
  expect(counts['set:kv.unknown_outcome']).toBeGreaterThan(0);
});
