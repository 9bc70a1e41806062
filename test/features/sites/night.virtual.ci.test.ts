/**
 * A protected pair is one store: while its sites fail, the histories of objects, names, keys and quotas are
 * linearizable. With an even seed, east has three nodes. `COPYSET_SEED=N` runs one seed, and `COPYSET_TRACE=1` prints
 * each fault and each error.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'vitest';
import { seededRandom, shuffled } from '../../../src/base/random.ts';
import { machinesOf, watchingLogs } from '../../support/machine-sites.ts';
import { seedsToRun, trace } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { locate, setDistance } from '../../virtual/network/links.ts';
import { type StoryMachine, VirtualNetwork } from '../../virtual/stories/network.ts';
import { checkingHistories, type Fault, survive } from './night/faults.ts';
import { MixedClients } from './night/mixed-clients.ts';
import { bucket } from './night/subjects.ts';
import { startPair } from './protected-pair.ts';

const faults: readonly Fault[] = [
  { kind: 'kill', of: 'active site' },
  { kind: 'power cut', of: 'active site' },
  { kind: 'partition', of: 'active site' },
  { kind: 'cut link', of: 'active site' },
  { kind: 'partition', of: 'standby' },
];

test.for(seedsToRun(1, sized({ sample: 1, full: 6 })))('a night with seed %i', async (seed) => {
  const random = seededRandom(seed);
  await using network = new VirtualNetwork();
  const { east, sites, arbiter, protect } = await startPair(
    network,
    seed % 2 === 0 ? { catalog: 'etcd', nodes: 3 } : {},
  );
  setDistance({ roundTripMs: 40, lossPercent: 0 });
  for (const site of sites)
    for (const machine of machinesOf(site)) locate((machine as StoryMachine).virtual, site.name);
  locate(arbiter.virtual, 'third place');
  await protect();
  await east.client.createBucket(bucket);
  const mixed = new MixedClients({ sites, random, maxPauseMs: 300 });
  const night = async () => {
    await mixed.progress(3);
    // Three of the five faults cause a failover. Half of them begin as soon as the standby is ready again.
    for (const fault of shuffled(random, faults)) {
      await sleep(random.integer(2) * random.integer(5_000));
      await survive({ sites, arbiter, network }, fault, mixed);
      trace(JSON.stringify({ fault, ...mixed.takeReport() }, undefined, 2));
    }
  };
  await watchingLogs(sites, { seed }, () => checkingHistories(mixed, night));
});
