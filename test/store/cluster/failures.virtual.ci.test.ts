/** more-failures.virtual.nightly.test.ts has the other failures. `COPYSET_TRACE=1` prints each step. */
import { test } from 'vitest';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { etcdMembers } from './machines/databases.ts';
import { surviveFailures } from './survive-failures.ts';

test('a site with etcd stays consistent and recovers', async () => {
  await using network = new VirtualNetwork();
  await surviveFailures(network, {
    database: etcdMembers,
    volumes: 'disks',
    seed: 3,
    failures: ['clock stepped', 'all nodes killed', 'database leader killed'],
    tls: false,
    threads: 0,
    slowness: 4,
  });
});
