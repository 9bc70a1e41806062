/** Checkpoint rules in replicated buckets. training.ts checks every commit. */
import { expect, test } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { readRun } from '../../../../src/features/checkpoints/read-run.ts';
import { findBucket } from '../../../../src/store/catalog/buckets.ts';
import { tallyCodec, tallyKey } from '../../../../src/store/catalog/records/kept.ts';
import { readRecord } from '../../../../src/store/catalog/stored.ts';
import { filesOf, putFiles } from '../../../features/checkpoints/support.ts';
import { sized } from '../../../support/size.ts';
import { tellRoles } from '../roles-story.ts';
import { bucket } from '../world.ts';
import { crashWhileDeleting, graceMs, train } from './training.ts';

/** The full size covers every combination of what a seed selects. */
const seeds = Array.from({ length: sized({ sample: 6, full: 2 * 3 * 5 * 7 }) }, (_, seed) => seed);

test.each(seeds)('a deletion survives a crash of the home, with seed %i', (seed) => crashWhileDeleting(seed));

test('nothing goes while the successors are in one site, and the grace period begins when they are in two', () =>
  train({ seed: 1 }, async (sites) => {
    await sites.save('a', 1, 2);
    await sites.settled('a', 'b', 'c');
    for (const site of 'bc') sites.cutOff(site);
    await sites.save('a', 3, 4);
    await sites.clock.sleep(6 * graceMs);
    expect(sites.steps('a')).toEqual([1, 2, 3, 4]);
    sites.network.isolated.delete('b');
    await sites.until('a successor has arrived', () => sites.steps('b').includes(3));
    await sites.clock.sleep(graceMs - 500);
    expect(sites.steps('a')).toEqual([1, 2, 3, 4]);
    await sites.untilOnly([3, 4], ['a', 'b']);
  }));

test('after a failover, neither home deletes while it is alone', () =>
  train({ seed: 1 }, async (sites) => {
    await sites.save('a', 1, 2);
    await sites.settled('a', 'b', 'c');
    for (const site of 'ac') sites.cutOff(site);
    await sites.replication('b').takeOver(bucket, { force: true });
    for (const site of 'ab') await sites.save(site, 3, 4);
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
    await sites.save('a', 1, 2, 3, 4, 5, 6);
    await sites.untilOnly([5, 6], ['b']);
    expect(await lostObjects()).toBe(filesOf(1).length);
    // The new files offset the earlier losses.
    await sites.save('a', 7);
    await sites.client('a').delete(bucket, 'run/step-7/done');
    await sites.settled('a', 'b');
    expect(await lostObjects()).toBe(1);
  }));

test('an undo restores a last file after its shards, and its checkpoint counts only once the user confirms it', () =>
  train({ seed: 1 }, async (sites) => {
    await sites.save('a', 1, 2, 3);
    await sites.untilOnly([2, 3], ['a', 'b']);
    await Array.fromAsync(sites.replication('b').undo.undoDeletes({ bucket, prefix: '', sinceMs: 0 }));
    await sites.untilOnly([1, 2, 3], ['a', 'b', 'c']);
    const statesIn = async (site: string) => {
      const { kv, clock } = present(sites.site(site).running, `site ${site}`).context;
      const [series] = await readRun(kv, (await findBucket(kv, bucket)).record, 'run/', { nowMs: 0, clock });
      return series?.checkpoints.map(({ state }) => state);
    };
    for (const site of 'abc') expect(await statesIn(site)).toEqual(['changed', 'complete', 'complete']);
    await putFiles(sites.client('a'), filesOf(1).slice(-1));
    expect(await statesIn('a')).toEqual(['complete', 'complete', 'complete']);
  }));

test('an undo restores the last files of checkpoints in order, and none whose shard was skipped', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    const keys = [700, 800, 900, 1000, 1100].flatMap((step) => [`r/step-${step}/shard`, `r/step-${step}/.metadata`]);
    for (const key of keys) await sites.write('a', key, 'first');
    await sites.settled('a', 'b');
    for (const key of keys) await sites.client('a').delete(bucket, key);
    await sites.settled('a', 'b');
    await sites.write('a', 'r/step-700/shard', 'second');
    await Array.fromAsync(sites.replication('b').undo.undoDeletes({ bucket, prefix: '', sinceMs: 0 }));
    const { versions } = sites.history.stateOf(sites.site('a'));
    const written = versions.toSorted((left, right) => left.stamp - right.stamp).map(({ key }) => key);
    expect(written.slice(5)).toEqual([800, 900, 1000, 1100].map((step) => `r/step-${step}/.metadata`));
  }));
