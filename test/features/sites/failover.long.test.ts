/**
 * Automatic and forced failovers between real sites. `COPYSET_SEED=N` chooses other faults and requests, and
 * `COPYSET_TRACE=1` prints each step. If only a share of the long tests runs, failover.ci.test.ts replaces these tests.
 */
import { describe, expect, test } from 'vitest';
import { seededRandom, shuffled } from '../../../src/base/random.ts';
import { isFullRun } from '../../../tools/long-share.ts';
import { whyNoSites } from '../../support/machine-sites.ts';
import { seedsToRun } from '../../support/seeds.ts';
import { forceFailover } from './failover/force-failover.ts';
import { homeFaults, type Plan, surviveFailovers } from './failover/survive-failovers.ts';

const missing = isFullRun ? whyNoSites() : 'only a share of the long tests runs';
const [seed = 0] = seedsToRun(1, 1);
const [a, b, c] = [{ name: 'a' }, { name: 'b' }, { name: 'c' }];

async function expectLinearizable({ faults, ...plan }: Omit<Plan, 'seed'>): Promise<void> {
  const { violations } = await surviveFailovers({ ...plan, seed, faults: shuffled(seededRandom(seed), faults) });
  expect(violations).toEqual([]);
}

describe.skipIf(missing !== undefined)(`failover${missing ? `, skipped: ${missing}` : ''}`, () => {
  const harmless = ['only the link is cut', 'only the arbiter is down'] as const;

  test('two sites with an arbiter in etcd stay linearizable during ten failovers', () =>
    expectLinearizable({ arbiter: 'etcd', sites: [a, b], faults: [...homeFaults, ...homeFaults, ...harmless] }));

  test('three sites with an arbiter in PostgreSQL stay linearizable during five failovers', () =>
    expectLinearizable({ arbiter: 'postgres', sites: [a, b, c], faults: [...homeFaults, ...harmless] }));

  test('a site of three nodes stays linearizable as the home and as the standby', () =>
    expectLinearizable({ arbiter: 'etcd', sites: [{ ...a, catalog: 'postgres', nodes: 3 }, b], faults: homeFaults }));

  test('the checker finds the stale reads of buckets with `reads: local`', async () => {
    const plan = { seed, arbiter: 'etcd', sites: [a, b], faults: ['packets dropped'], reads: 'local' } as const;
    expect((await surviveFailovers(plan)).violations).not.toEqual([]);
  });

  test('after a forced failover, the old home sets aside exactly what the new home lacks', () => forceFailover(seed));
});
