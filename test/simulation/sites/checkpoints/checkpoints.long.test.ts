/** In CI, checkpoints.test.ts runs a few of these seeds instead. */
import { test } from 'vitest';
import { isFullRun } from '../../../../tools/long-share.ts';
import { crashWhileDeleting } from './training.ts';

/** This many seeds cover every combination of what a seed selects. */
const seeds = Array.from({ length: 2 * 3 * 5 * 7 }, (_, seed) => seed);

test.skipIf(!isFullRun).each(seeds)('a deletion survives a crash of the home, with seed %i', (seed) =>
  crashWhileDeleting(seed),
);
