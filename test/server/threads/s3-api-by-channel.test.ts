/** Runs the tests of the S3 API with a store that is accessed through messages. */

import { globSync } from 'node:fs';
import { variants } from '../../support/full-run.ts';

process.env.COPYSET_TEST_STORE = 'channel';
const root = new URL('../../../src/api/s3/', import.meta.url);
for (const path of globSync([...variants(['operations/**/*.test.ts'], ['http/*/http-server.test.ts'])], {
  cwd: root,
})) {
  await import(new URL(path, root).href);
}
