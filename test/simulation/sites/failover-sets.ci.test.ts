/** Failover sets in the rare orders of events. features/sites/failover-sets.virtual.ci.test.ts has a pair's stories. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { readSets } from '../../../src/features/sites/roles/sets/records.ts';
import { tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const roles = { standby: 'b', failsOverAutomatically: true };

test('outside a pair, a bucket stays where a failback has put it, and fails over again', () =>
  tellRoles({ replicas: ['b'], roles }, async (sites) => {
    for (let round = 0; round < 2; round++) {
      sites.cutOff('a');
      await sites.until('the failover', async () => (await sites.status('b')).home === 'b', 15_000);
      sites.heal();
      await sites.until('the old home knows', async () => (await sites.status('a')).home === 'b');
      await sites.settled('a', 'b');
      await sites.replication('a').takeOver(bucket);
      await sites.clock.sleep(15_000);
      expect(await sites.status('b')).toMatchObject({ home: 'a', standby: { state: 'ready' } });
    }
  }));

test.each([0, 700, 1_400])('a home that is replaced in the middle of a release gets no lease (%i)', (delayMs) =>
  tellRoles({ replicas: ['b'], roles }, async (sites) => {
    await sites.write('a', 'key', 'old');
    const arbiter = present(sites.home.arbiter, 'the arbiter');
    const { commit } = arbiter;
    const { kv } = present(sites.home.running, 'the home').context;
    arbiter.commit = async (change, options) => {
      if ((await readSets(kv, 'b', {})).record.state !== 'releasing') return commit(change, options);
      arbiter.commit = commit;
      sites.withoutArbiter.add('a');
      throw new CopysetError('timeout', 'the arbiter is cut off');
    };
    sites.network.isolated.add('a');
    await sites.clock.sleep(25_000 + delayMs);
    await sites.write('b', 'key', 'new');
    sites.heal();
    const reads: Promise<string>[] = [];
    for (; reads.length < 20; await sites.clock.sleep(100)) reads.push(sites.text('a', 'key').catch(() => 'refused'));
    expect(await Promise.all(reads)).not.toContain('old');
  }),
);

test('a set is not ready while its restored standby lacks a write', () =>
  tellRoles({ roles }, async (sites) => {
    // The home keeps its log for the site that is down, so the standby needs no scan.
    sites.site('c').crash();
    const restore = await sites.backUp('b');
    await sites.write('a', 'large', Buffer.from(sites.random.bytes(10_000)).toString('hex'));
    await sites.settled('a', 'b');
    await sites.clock.sleep(3_000);
    sites.network.bytesPerSecond = 400;
    await restore();
    await sites.clock.sleep(2_000);
    for (; !sites.keys('b').includes('large'); await sites.clock.sleep(500))
      await expect(sites.text('b', 'large')).rejects.toMatchObject({ code: 'site.not_home' });
    await sites.settled('a', 'b');
  }));

test('a takeover does not slow down when the new home releases its own set meanwhile', () =>
  tellRoles({ replicas: ['b'], roles }, async (sites) => {
    const names = Array.from({ length: 60 }, (_, at) => `more-${at}`);
    for (const name of names) {
      await sites.store().createBucket(name);
      await sites.replication().replicate(name, { sites: ['b'], ...roles });
    }
    const statuses = () => sites.replication('b').status();
    await sites.until('all are ready', async () => (await statuses()).every((each) => each.standby?.state === 'ready'));
    sites.site('b').maxCatalogDelayMs = 200;
    sites.home.crash();
    await sites.until('the failover', async () => (await statuses()).every(({ home }) => home === 'b'), 16_000);
  }));
