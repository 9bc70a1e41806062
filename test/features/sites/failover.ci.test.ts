/** Failovers between two real sites. `COPYSET_SEED=N` varies the run, and `COPYSET_TRACE=1` prints each step. */
import { expect, test } from 'vitest';
import { seededRandom, shuffled } from '../../../src/base/random.ts';
import { Network } from '../../store/cluster/machines/network.ts';
import { whyNoSites } from '../../support/machine-sites.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { harmlessFaults, homeFaults, surviveFailovers } from './failover/survive-failovers.ts';

const missing = whyNoSites();
const [seed = 0] = seedsToRun(1, 1);
const rounds = sized({ sample: 1, full: 12 });
const faults = shuffled(seededRandom(seed), [...homeFaults, ...homeFaults, ...harmlessFaults].slice(0, rounds));

test.skipIf(missing !== undefined)(
  `the standby takes over from a home that is cut off, and loses nothing${missing ? `, skipped: ${missing}` : ''}`,
  async () => {
    await using network = await Network.create();
    const sites = [{ name: 'a' }, { name: 'b' }];
    const { violations } = await surviveFailovers(network, { seed, arbiter: 'postgres', sites, faults });
    expect(violations).toEqual([]);
  },
);
