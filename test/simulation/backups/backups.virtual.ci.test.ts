import { expect, test } from 'vitest';
import { isReplay, seedsToRun, traceTo } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { Tally } from '../tally.ts';
import { runSeed, seedsPerBias } from './story.ts';

const total = new Tally();
/** Each seed has another bias than the one before it. */
const seeds = seedsToRun(1, sized({ sample: 5, full: 1_000 })).map((n) => (isReplay() ? n : n * (seedsPerBias + 1)));

test.each(seeds)(
  'stores and clones share a repository, and every unexpired snapshot of seed %i restores',
  async (seed) => total.addAll((await runSeed(seed, traceTo())).counts),
);

test('these seeds have caused every kind of event', () => {
  console.log(total.lines().join('\n'));
  expect(total.operations).toBeGreaterThan(0);
  if (!isReplay()) expect(total.neverHappened()).toEqual([]);
});
