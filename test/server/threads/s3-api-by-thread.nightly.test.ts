/** Runs the tests of the S3 API in a thread of its own. */
import { globSync } from 'node:fs';

process.env.COPYSET_TEST_DATA_THREADS = 'on';
const root = new URL('../../../src/api/s3/', import.meta.url);
const patterns = ['operations/**/*.test.ts', 'http/socket/fairness.ci.test.ts'];
for (const path of globSync(patterns, { cwd: root })) {
  await import(new URL(path, root).href);
}
