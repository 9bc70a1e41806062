/** Runs the tests of the S3 API in a thread of its own. In CI, s3-api-by-channel.test.ts replaces this one. */
import { globSync } from 'node:fs';
import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';

process.env.COPYSET_TEST_S3_THREADS = 'on';
const root = new URL('../../../src/api/s3/', import.meta.url);
if (isFullRun) {
  for (const path of globSync(['operations/**/*.test.ts', 'http/*/http-server.test.ts'], { cwd: root })) {
    await import(new URL(path, root).href);
  }
} else test.skip('the S3 API in a thread: skipped: only in a full run');
