/** The long jobs of replication, on buckets with many pages of versions. */
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { bucketCodec } from '../../../src/store/catalog/records/bucket.ts';
import { versionsIn } from '../../../src/store/catalog/records/version.ts';
import { verifySites } from './checks.ts';
import { addBuckets, addVersions, allInSync, putIn, running } from './large.ts';
import { tellRoles } from './roles-story.ts';
import { type Story, tell } from './story.ts';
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

/** Removes a version from the replica, and restarts that site when its scheduled verification has passed the place. */
async function interruptVerification(sites: Story): Promise<void> {
  await addVersions(sites, 17_000, keyOf);
  await sites.replicate('b');
  await allInSync(sites);
  const { kv } = running(sites, 'b').context;
  const { entries } = await kv.range({ ...versionsIn((await findBucket(kv, bucket)).record.id), limit: 1 });
  await kv.commit({ delete: entries.map(({ key }) => key) });
  sites.network.slowRate = 1;
  const { jobs } = await restartReplica(sites, 20_000);
  await sites.until('a range is verified', () => jobs.running().some(({ done }) => done > 0));
  await sites.clock.sleep(50);
  await restartReplica(sites, 0);
}

function restartReplica(sites: Story, verifyPeriodMs: number) {
  const replica = sites.site('b');
  replica.verifyPeriodMs = verifyPeriodMs;
  replica.crash();
  return replica.start();
}

async function finishVerification(sites: Story) {
  const { costOf } = await restartReplica(sites, 20_000);
  const result = async () =>
    (await sites.replication('b').status())[0]?.verifications?.find(({ endedAtMs }) => endedAtMs);
  expect(await result()).toBeUndefined();
  const cost = await costOf(() => sites.until('it has ended', async () => (await result()) !== undefined));
  return { cost, result: await result() };
}

test('a scheduled verification continues after a restart with what it has found, and compares the settings', () =>
  tell(two, async (sites) => {
    await interruptVerification(sites);
    const { kv } = running(sites, 'b').context;
    const { key, record } = await findBucket(kv, bucket);
    await kv.commit({ put: [{ key, value: bucketCodec.encode({ ...record, versioning: 'enabled' }) }] });
    const { cost, result } = await finishVerification(sites);
    expect(cost.entries).toBeLessThan(3_000);
    expect(result).toMatchObject({ versions: 16_999, differences: 2 });
  }));

test('a scheduled verification begins again after a rejoin', () =>
  tell(two, async (sites) => {
    await interruptVerification(sites);
    await sites.replication('b').rejoin(bucket);
    expect((await finishVerification(sites)).result).toMatchObject({ versions: 17_000, differences: 0 });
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

test('idle links share one call, and still pass on writes, also to a standby after a restart of the home', () =>
  tellRoles({ ...two, roles: { standby: 'b' } }, async (sites) => {
    await addBuckets(
      sites,
      Array.from({ length: 34 }, (_, at) => `idle-${at}`),
    );
    await sites.clock.sleep(15_000);
    sites.network.calls.clear();
    await sites.clock.sleep(11_000);
    expect(sites.network.calls.get('log')).toBeUndefined();
    await putIn(sites, 'idle-7', 'key');
    await allInSync(sites);
    expect(await sites.text('b', 'key', 'idle-7')).toBe('key');
    sites.home.crash();
    await sites.home.start();
    await sites.write('a', 'confirmed');
    expect(sites.keys('b')).toEqual(['confirmed']);
  }));

test('a write to a quiet bucket does not read the heads of all logs', () =>
  tell(two, async (sites) => {
    sites.network.slowRate = 0;
    for (const site of sites.sites.values()) site.maxCatalogDelayMs = 2;
    const names = Array.from({ length: 120 }, (_, at) => `idle-${at}`);
    for (const name of names) await sites.store().createBucket(name);
    await mapBounded(names, 50, (name) => sites.replication().replicate(name, { sites: ['b'] }));
    await sites.clock.sleep(22_000);
    const { costOf } = running(sites, 'a');
    const idle = await costOf(() => sites.clock.sleep(8_000));
    const busy = await costOf(async () => {
      for (const name of names.slice(0, 40)) await Promise.all([putIn(sites, name, 'key'), sites.clock.sleep(200)]);
    });
    expect((busy.entries - idle.entries) / 40).toBeLessThan(names.length);
  }));

test('a first copy whose log was trimmed once ends with its second scan, and has missed no delete', () =>
  tell({ ...two, limits: { maxLogChanges: 60, maxLogBytes: 20_000 } }, async (sites) => {
    for (let at = 0; at < 200; at++) await sites.put(keyOf(at), 20_000);
    sites.network.slowRate = 1;
    await sites.replicate('b');
    await sites.until('the copy has begun', () => sites.keys('b').length > 0);
    sites.site('b').crash();
    await sites.store().delete(bucket, keyOf(0));
    await addVersions(sites, 100, (at) => `more-${at}`);
    await sites.clock.sleep(5_000);
    await sites.site('b').start();
    let hasFollowedLog = false;
    for (let at = 0; !sites.logs.some((line) => line.includes('scan of the bucket ended')); at++) {
      expect(sites.scans).toBeLessThan(3);
      await sites.put(`busy-${at}`);
      await sites.clock.sleep(1_500);
      hasFollowedLog ||= sites.keys('b').includes('busy-20') && !sites.keys('b').includes('more-99');
    }
    expect(hasFollowedLog).toBe(true);
    expect(sites.scans).toBe(2);
    expect(await verifySites(sites.replication(), {})).toMatchObject([{ state: 'equal' }]);
  }));
