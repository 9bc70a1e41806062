import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { runRandomCommands } from './random-commands.ts';

// random-commands.test.ts runs the first ten seeds.
if (!isFullRun) test.skip('1000 runs of random commands: skipped: only in a full run');
else test.each(seedsToRun(11, 1000))('random commands lose nothing (seed %d)', runRandomCommands);
