import { afterAll, beforeAll, test, vi } from 'vitest';
import { shareOf } from '../../../tools/long-share.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { runRandomChanges } from './random-changes.ts';
import { Elsewhere } from './support.ts';

vi.setConfig({ testTimeout: 300_000, maxConcurrency: 8 });

let elsewhere: Elsewhere;
beforeAll(async () => {
  elsewhere = await Elsewhere.start();
}, 120_000);
afterAll(() => elsewhere[Symbol.asyncDispose]());

test.concurrent.each(seedsToRun(1, shareOf(64, 4)))('a target survives random faults (COPYSET_SEED=%i)', (seed) =>
  runRandomChanges(elsewhere, seed, 120),
);
