import { test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { expectLinearizable } from './one-server.conformance.ts';

test.each(seedsToRun(1, 1))('concurrent requests are linearizable (seed %i)', expectLinearizable);
