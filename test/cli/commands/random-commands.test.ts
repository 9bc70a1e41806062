import { test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import { runRandomCommands } from './random-commands.ts';

test.each(seedsToRun(1, 10))('random commands lose nothing (seed %d)', runRandomCommands);
