/**
 * A site on etcd stays consistent and recovers. more-failures.sampled.nightly.test.ts has the other failures, and
 * PostgreSQL. `COPYSET_TRACE=1` prints each failure and how long clients waited.
 */
import { test } from 'vitest';
import { etcdMembers } from './machines/databases.ts';
import { whyNoSite } from './machines/site.ts';
import { surviveFailures } from './survive-failures.ts';

const missing = whyNoSite() ?? etcdMembers.whyMissing();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

test.skipIf(missing !== undefined)(`a site with ${etcdMembers.name} survives failures${skipped}`, async () => {
  await surviveFailures({
    database: etcdMembers,
    volumes: 'disks',
    seed: 3,
    failures: ['clock stepped', 'all nodes killed', 'database leader killed'],
  });
});
