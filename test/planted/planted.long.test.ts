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
  await describePlantedUnits('coded-layout');
  await describePlantedUnits('read-plans');
  await describePlantedUnits('shares');
  await describePlantedUnits('fleet-list');
  await describePlantedUnits('joining');
  await describePlantedUnits('teams');
  await describePlantedUnits('shared-cache');
  await describePlantedUnits('warmup');
  await describePlantedUnits('limits');
  await describePlantedUnits('journal');
  await describePlantedUnits('differences');
  await describePlantedUnits('bases');
  await describePlantedUnits('checkpoint-rules');
  await describePlantedUnits('pruning');
  await describePlantedUnits('quotas');
  await describePlantedUnits('collection');
  await describePlantedUnits('conversion');
  await describePlantedUnits('coded-blocks');
  await describePlantedUnits('coded-repair');
  await describePlantedUnits('nodes');
  await describePlantedUnits('comparison');
  await describePlantedUnits('recovery');
  await describePlantedUnits('peers');
  await describePlantedUnits('members');
}
