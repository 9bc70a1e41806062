/** All planted faults. If only a share of the long tests runs, planted.test.ts replaces this one. */

import { test } from 'vitest';
import { isFullRun } from '../../tools/long-share.ts';
import { describePlantedSimulation } from './in-simulation.ts';
import { describePlantedUnits } from './in-units.ts';
import { describePlantedSuites } from './seeded-suites.ts';

if (!isFullRun) test.skip('all planted faults are found: skipped: only in a full run');
else {
  await describePlantedSimulation('test/planted/planted.long.test.ts');
  await describePlantedSimulation('test/planted/planted.long.test.ts', { list: 'nodes' });
  await describePlantedSimulation('test/planted/planted.long.test.ts', { list: 'failover' });
  await describePlantedSuites('test/planted/planted.long.test.ts');
  await describePlantedUnits('simulation');
  await describePlantedUnits('journal');
  await describePlantedUnits('nodes');
}
