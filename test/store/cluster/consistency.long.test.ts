/** consistency.test.ts runs the same tests with TLS and threads. */
import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { testConsistency } from './consistency.conformance.ts';

if (isFullRun) testConsistency({ usesTls: false, threads: 0 });
else test.skip('a site without TLS and threads is consistent: skipped: only in a full run');
