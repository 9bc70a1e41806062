/**
 * A short version of failures.long.test.ts. It checks safety and recovery, but no times, because it shares the machine
 * with other tests. `COPYSET_TRACE=1` prints each failure and how long clients waited.
 */
import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { etcdMembers, patroniPair } from './machines/databases.ts';
import { whyNoSite } from './machines/site.ts';
import { type Plan, surviveFailures } from './survive-failures.ts';

const plans: readonly Plan[] = [
  {
    database: patroniPair,
    volumes: 'disks',
    seed: 1,
    failures: ['node paused', 'calls between nodes blocked in one direction', 'database leader isolated with one node'],
  },
  {
    database: etcdMembers,
    volumes: 'disks',
    seed: 3,
    failures: ['clock stepped', 'all nodes killed', 'database leader killed'],
  },
];

for (const plan of plans) {
  // Each plan takes almost two minutes, so CI has time for only one.
  const isLeftOut = !isFullRun && plan.database === patroniPair;
  const missing = isLeftOut ? 'only in a full run' : (whyNoSite() ?? plan.database.whyMissing());
  const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
  test.skipIf(missing !== undefined)(
    `a site with ${plan.database.name} survives failures${skipped}`,
    async () => void (await surviveFailures(plan)),
    900_000,
  );
}
