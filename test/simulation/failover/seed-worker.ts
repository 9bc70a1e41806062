/** A thread that runs some of the seeds, so that all cores are used. */
import { reportSeeds } from '../seed-workers.ts';
import { runSeed } from './run-seed.ts';

// Most errors are expected, and their stack traces take time. The replay of a failed seed has them.
Error.stackTraceLimit = 0;
await reportSeeds(runSeed);
