/**
 * Automatic and forced failovers. `COPYSET_SEED=N` chooses other faults and requests, and
 * `COPYSET_TRACE=1` prints each step. failover.ci.test.ts has a failover between real processes.
 */
import { expect, test } from 'vitest';
import { seededRandom, shuffled } from '../../../src/base/random.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { forceFailover } from './failover/force-failover.ts';
import { harmlessFaults, homeFaults, type Plan, siteLosses, surviveFailovers } from './failover/survive-failovers.ts';

const [firstSeed = 0] = seedsToRun(1, 1);
const [a, b, c] = [{ name: 'a' }, { name: 'b' }, { name: 'c' }];

async function expectLinearizable({ faults, ...plan }: Omit<Plan, 'seed'>, seed = firstSeed): Promise<void> {
  await using network = new VirtualNetwork();
  const { violations } = await surviveFailovers(network, {
    ...plan,
    seed,
    faults: shuffled(seededRandom(seed), faults),
  });
  expect(violations).toEqual([]);
}

test('three sites stay linearizable during faults and failovers', async () => {
  // The two faults that no other sample has come first.
  const ordered = [...new Set(['routes removed', 'answers dropped', ...homeFaults] as const)];
  const faults = [...harmlessFaults, ...ordered.slice(0, sized({ sample: 2, full: 5 }))];
  await expectLinearizable({ arbiter: 'etcd', sites: [a, b, c], faults });
});

test('a site of three nodes stays linearizable as the home and as the standby', async () => {
  // The site needs two failovers to have both roles.
  const faults = homeFaults.slice(-sized({ sample: 2, full: 5 }));
  await expectLinearizable({ arbiter: 'etcd', sites: [{ ...a, catalog: 'etcd', nodes: 3 }, b], faults });
});

// The checker's work grows quickly with the writes that got no answer, so 20 faults need several histories.
test.for(Array.from({ length: sized({ sample: 1, full: 5 }) }, (_, at) => at))(
  'two sites of three nodes stay linearizable while either is destroyed and returns (%i)',
  async (history) => {
    const faults = [...siteLosses, ...siteLosses].slice((4 * history) % siteLosses.length).slice(0, 4);
    const sites = [a, b].map((site) => ({ ...site, catalog: 'etcd', nodes: 3 }) as const);
    await expectLinearizable({ arbiter: 'etcd', sites, faults }, firstSeed + history);
  },
);

test('the checker finds the stale reads of a third site with `reads: local`', async () => {
  await using network = new VirtualNetwork();
  const plan = {
    seed: firstSeed,
    arbiter: 'etcd',
    sites: [a, b, c],
    faults: ['only the link is cut'],
    reads: 'local',
  } as const;
  expect((await surviveFailovers(network, plan)).violations).not.toEqual([]);
});

test('after a forced failover, the old home sets aside exactly what the new home lacks', () =>
  forceFailover(firstSeed));
