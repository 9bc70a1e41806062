/**
 * Unlike the whole-system test, this one checks `x-amz-replication-status`, and cuts a replica off before it reads
 * there. `COPYSET_TRACE=1` prints each step.
 */
import { expect, test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { surviveKills } from './kills/survive-kills.ts';

const [seed = 0] = seedsToRun(3, 1);

test('three sites claim no more than they have while processes are killed', async () => {
  const counts = await surviveKills({ seed, kills: 3 });
  expect(counts.auditsWhileBehind).toBeGreaterThan(0);
  expect(counts.coveredChanges).toBeGreaterThan(60);
});
