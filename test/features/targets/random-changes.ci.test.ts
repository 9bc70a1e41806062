import { afterAll, beforeAll, test, vi } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { runRandomChanges } from './random-changes.ts';
import { Elsewhere } from './support.ts';

vi.setConfig({ maxConcurrency: 8 });

let elsewhere: Elsewhere;
beforeAll(async () => {
  elsewhere = await Elsewhere.start();
}, 120_000);
afterAll(() => elsewhere[Symbol.asyncDispose]());

test.concurrent.each(seedsToRun(1, sized({ sample: 4, full: 64 })))(
  'a target survives random faults (COPYSET_SEED=%i)',
  (seed) => runRandomChanges(elsewhere, seed, 120),
);
