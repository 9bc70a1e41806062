/** The long jobs of replication, on buckets with many pages of versions. */
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { versionsIn } from '../../../src/store/catalog/records/version.ts';
import { verifySites } from './checks.ts';
import { addVersions, allInSync, running } from './large.ts';
import { tell } from './story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'], onCommit: () => undefined };
const keyOf = (at: number) => `key-${10_000 + at}`;

test('a first copy needs one scan, although it is interrupted and more changes arrive than the log holds', () =>
  tell({ ...two, limits: { maxLogChanges: 400 } }, async (sites) => {
    await addVersions(sites, 20_000, keyOf);
    sites.network.slowRate = 0.5;
    sites.site('b').maxCatalogDelayMs = 200;
    await sites.replicate('b');
    let writes = 0;
    for (; !sites.logs.some((line) => line.includes('scan of the bucket ended')); writes++) {
      expect(sites.scans).toBeLessThan(2);
      const key = `${keyOf(200 * sites.random.integer(100))}-busy`;
      await (writes % 4 === 0 ? sites.store().delete(bucket, key) : sites.put(key));
      await sites.clock.sleep(250);
      if (writes % 100 !== 99) continue;
      sites.site('b').crash();
      await sites.site('b').start();
    }
    expect(writes).toBeGreaterThan(400);
    expect(await verifySites(sites.replication(), {})).toMatchObject([{ state: 'equal' }]);
  }));

test('a scheduled verification shows its progress, and continues after a restart with what it has found', () =>
  tell(two, async (sites) => {
    await addVersions(sites, 17_000, keyOf);
    await sites.replicate('b');
    await allInSync(sites);
    const { kv } = running(sites, 'b').context;
    const { entries } = await kv.range({ ...versionsIn((await findBucket(kv, bucket)).record.id), limit: 1 });
    await kv.commit({ delete: entries.map(({ key }) => key) });
    const replica = sites.site('b');
    replica.verifyPeriodMs = 20_000;
    sites.network.slowRate = 1;
    replica.crash();
    const { jobs } = await replica.start();
    await sites.until('a range is verified', () => jobs.running().some(({ done }) => done > 0));
    await sites.clock.sleep(50);
    replica.crash();
    const { costOf } = await replica.start();
    const result = async () =>
      (await sites.replication('b').status())[0]?.verifications?.find(({ endedAtMs }) => endedAtMs);
    expect(await result()).toBeUndefined();
    const cost = await costOf(() => sites.until('it has ended', async () => (await result()) !== undefined));
    expect(cost.entries).toBeLessThan(3_000);
    expect(await result()).toMatchObject({ versions: 16_999, differences: 1 });
  }));

test('a write and a delete of a key with many versions read few of them in both sites', () =>
  tell(two, async (sites) => {
    await sites.store().changeBucket(bucket, { versioning: 'enabled' });
    await addVersions(sites, 2_000, () => 'hot');
    await sites.replicate('b');
    await allInSync(sites);
    const change = async () => {
      await sites.put('hot');
      await sites.store().delete(bucket, 'hot');
      await allInSync(sites);
    };
    for (const site of ['a', 'b']) expect((await running(sites, site).costOf(change)).entries).toBeLessThan(500);
  }));

test('an idle link reads the catalog less than once a second', () =>
  tell(two, async (sites) => {
    const buckets = 1_000;
    sites.network.slowRate = 0;
    for (const site of sites.sites.values()) site.maxCatalogDelayMs = 2;
    const names = Array.from({ length: buckets }, (_, at) => `idle-${at}`);
    for (const name of names) await sites.store().createBucket(name);
    await mapBounded(names, 50, (name) => sites.replication().replicate(name, { sites: ['b'] }));
    await sites.clock.sleep(25_000);
    await allInSync(sites);
    const { calls } = await running(sites, 'a').costOf(() => sites.clock.sleep(60_000));

    expect(calls / 60 / buckets).toBeLessThan(1);
  }));
