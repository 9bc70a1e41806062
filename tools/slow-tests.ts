/**
 * Test files that only a full run includes (`npm run test:long`). Each needs about a minute or more on two slow cores,
 * where `.ci/run` took over an hour with them. The tests of crashes, power cuts and isolation stay in CI.
 */
import { isFullRun } from './long-share.ts';

const slowTests = [
  'test/api/s3/stock-clients/examples.test.ts',
  'test/api/s3/stock-clients/java.test.ts',
  'test/cli/move-from-minio.ci.test.ts',
  'test/features/hub/guide.ci.test.ts',
  'test/project/deploy/debian-package.test.ts',
  'test/project/deploy/monitoring.test.ts',
  'test/project/deploy/npm-package.test.ts',
  'test/project/docs-website.ci.test.ts',
  'test/project/operating-docs.ci.test.ts',
  'test/project/tutorial/tutorial.ci.test.ts',
  'test/store/catalog/migrate.test.ts',
  'test/store/cluster/dev-site.ci.test.ts',
  'test/store/cluster/new-disks.ci.test.ts',
  'test/store/disks/unequal-disks.ci.test.ts',
];

/** The files that this run leaves out. */
export const omittedFiles: readonly string[] = isFullRun ? [] : slowTests;
