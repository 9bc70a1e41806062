/** Runs the tests with malformed requests on a server with S3 threads. CI runs them without threads. */
import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';

process.env.COPYSET_THREADS = '2';
if (isFullRun) await import('../../api/s3/wire/wire.test.ts');
else test.skip('malformed requests with S3 threads: skipped: only in a full run');
