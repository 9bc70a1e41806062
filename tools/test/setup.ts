/** Vitest loads this file before the tests. */
import * as fc from 'fast-check';

const seed = process.env.TEST_PROPERTY_SEED;
if (seed !== undefined) fc.configureGlobal({ seed: Number(seed) });
