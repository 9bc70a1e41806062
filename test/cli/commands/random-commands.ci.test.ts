import { test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { runRandomCommands } from './random-commands.ts';

const seeds = seedsToRun(1, sized({ sample: 10, full: 1_010 }));

test.each(seeds)('random commands lose nothing (seed %d)', runRandomCommands);
