/** Checkpoint rules in replicated buckets. checker.ts checks every change in every site. */
import { expect, test } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { findBucket } from '../../../../src/store/catalog/buckets.ts';
import { tallyCodec, tallyKey } from '../../../../src/store/catalog/kept.ts';
import { readRecord } from '../../../../src/store/catalog/stored.ts';
import { sized } from '../../../support/size.ts';
import { bucket } from '../world.ts';
import { runSeed } from './run-seed.ts';
import { graceMs, train, wholeSave } from './training.ts';

const seeds = Array.from({ length: sized({ sample: 12, full: 250 }) }, (_, at) => at + 1);

test.each(seeds)('random events break no promise; replay with run-seed.ts %i', (seed) => runSeed(seed));

test('nothing goes while the successors are in one site, and the grace period begins when they are in two', () =>
  train({ seed: 1 }, async (sites) => {
    await sites.save(1, 2);
    await sites.settled('a', 'b', 'c');
    for (const site of 'bc') sites.cutOff(site);
    await sites.save(3, 4);
    await sites.clock.sleep(6 * graceMs);
    expect(sites.steps('a')).toEqual([1, 2, 3, 4]);
    sites.network.isolated.delete('b');
    await sites.untilOnly([3, 4], ['a', 'b']);
  }));

test('after a failover, neither home deletes while it is alone', () =>
  train({ seed: 1 }, async (sites) => {
    await sites.save(1, 2);
    await sites.settled('a', 'b', 'c');
    for (const site of 'ac') sites.cutOff(site);
    await sites.replication('b').takeOver(bucket, { force: true });
    for (const site of 'ab') {
      sites.writer = site;
      await sites.save(3, 4);
    }
    await sites.clock.sleep(6 * graceMs);
    for (const site of 'ab') expect(sites.steps(site)).toEqual([1, 2, 3, 4]);
    sites.network.isolated.delete('c');
    await sites.untilOnly([3, 4], ['b', 'c']);
  }));

test('a backlog and the newest checkpoints count toward a mass deletion, but routine deletes do not', () =>
  train({ seed: 1 }, async (sites) => {
    const { kv } = present(sites.site('b').running, 'site b').context;
    const lostObjects = async () => {
      const tally = await readRecord(kv, tallyCodec, tallyKey((await findBucket(kv, bucket)).record.id));
      return tally?.record.losses.reduce((sum, { objects }) => sum + objects, 0);
    };
    await sites.save(1, 2, 3, 4, 5, 6);
    await sites.untilOnly([5, 6], ['b']);
    expect(await lostObjects()).toBe(Object.keys(wholeSave).length + 1);
    // The new files offset the earlier losses.
    await sites.save(7);
    sites.checker.isPaused = true;
    await sites.client('a').delete(bucket, 'run/step-7/a');
    await sites.settled('a', 'b');
    expect(await lostObjects()).toBe(1);
  }));
