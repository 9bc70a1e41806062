/** Nodes on a real PostgreSQL in a group. `COPYSET_SEED=N` varies the run, and `COPYSET_TRACE=1` prints each step. */
import { expect, test } from 'vitest';
import { Network } from '../../store/cluster/machines/network.ts';
import { whyNoSites } from '../../support/machine-sites.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { homeFaults, surviveFailovers } from './failover/survive-failovers.ts';

const missing = whyNoSites();
const [seed = 0] = seedsToRun(1, 1);
/** The site needs two failovers to have both roles. */
const faults = homeFaults.slice(-sized({ sample: 2, full: 5 }));

test('three nodes on PostgreSQL stay linearizable as the home and as the standby', async ({ skip }) => {
  skip(missing !== undefined, missing);
  await using network = await Network.create();
  const sites = [{ name: 'a', catalog: 'postgres', nodes: 3 }, { name: 'b' }] as const;
  const { violations } = await surviveFailovers(network, { seed, arbiter: 'etcd', sites, faults });
  expect(violations).toEqual([]);
});
