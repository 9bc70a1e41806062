/** All failures on the model of etcd. `COPYSET_TRACE=1` prints each failure and how long clients waited. */
import { expect, test } from 'vitest';
import { defaultLeaseMs } from '../../../src/store/catalog/lease.ts';
import { sized } from '../../support/size.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { etcdMembers } from './machines/databases.ts';
import { failureNames } from './machines/failures.ts';
import { type Delay, surviveFailures } from './survive-failures.ts';

const seeds = Array.from({ length: sized({ sample: 1, full: 10 }) }, (_, at) => at + 1);
const site = { database: etcdMembers, tls: false, threads: 0, slowness: 6 / sized({ sample: 1, full: 6 }) };

test.each(seeds)('a site with disks survives every failure, seed %i', async (seed) => {
  await using network = new VirtualNetwork();
  const { delays } = await surviveFailures(network, { ...site, seed, volumes: 'disks', failures: failureNames });
  // The others wait for the end of one lease.
  const { objectMs, settingMs } = delays.get('node paused') as Delay;
  expect(Math.max(objectMs, settingMs)).toBeLessThan(2 * defaultLeaseMs);
});

test.each(seeds)('a site with its volumes in S3 survives failures, seed %i', async (seed) => {
  await using network = new VirtualNetwork();
  const some = ['node stopped', 'node killed', 'node isolated', 'no catalog for 30 s'] as const;
  await surviveFailures(network, { ...site, seed, volumes: 'engine', failures: seed === 1 ? some : failureNames });
});
