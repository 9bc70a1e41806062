import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { expectLinearizable } from './one-server.conformance.ts';

if (!isFullRun) test.skip('concurrent requests are linearizable with more seeds: skipped: only in a full run');
else test.each(seedsToRun(2, 10))('concurrent requests are linearizable (seed %i)', expectLinearizable);
