import { test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { expectLinearizable } from './one-server.conformance.ts';

test.each(seedsToRun(1, sized({ sample: 1, full: 11 })))(
  'concurrent requests are linearizable (seed %i)',
  expectLinearizable,
);
