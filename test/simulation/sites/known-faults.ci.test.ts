/** Each test repeats a fault that the users of another store have reported. */
import { expect, test } from 'vitest';
import { versionIdOf } from '../../../src/store/catalog/stamps.ts';
import { checkBlocks, countBlocks, countRecords } from './checks.ts';
import { contentOf, type Story, tell } from './story.ts';
import { bucket } from './world.ts';

async function putMany(sites: Story, count: number, bytes?: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, at) => `key-${String(at).padStart(3, '0')}`);
  for (const key of keys) await sites.put(key, bytes);
  return keys;
}

test('deletes during an outage arrive (minio#13352)', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await putMany(sites, 3);
    await sites.inSync('b');
    sites.site('b').crash();
    await sites.store().delete(bucket, 'key-001');
    await sites.clock.sleep(60_000);
    await sites.site('b').start();
    await sites.inSync('b');
    expect([sites.keys('b'), sites.scans]).toEqual([['key-000', 'key-002'], 1]);
  }));

test('deletes during a scan arrive, and a scanning link is never in sync (minio#12919, ceph#29094)', () =>
  tell({}, async (sites) => {
    const keys = await putMany(sites, 20, 4_000);
    sites.network.sharedBytesPerSecond = 4_000;
    await sites.replicate('b');
    await sites.until('the scan has begun', () => sites.keys('b').length > 0);
    for (const key of [keys[0], keys[19]]) await sites.store().delete(bucket, key as string);
    const seen = [];
    while ((await sites.store('b').headBucket(bucket)).replicaOf?.isIncomplete === true) {
      const links = [await sites.link('a'), await sites.link('b')];
      const { replication } = await sites.store().head(bucket, 'key-001');
      if ((await sites.store('b').headBucket(bucket)).replicaOf?.isIncomplete !== true) break;
      expect(links).toMatchObject([1, 2].map(() => ({ state: 'scanning', watermarkMs: undefined })));
      expect(replication?.status).toBe('PENDING');
      seen.push(links[0]?.pendingBytes);
      await sites.clock.sleep(1_000);
    }
    expect(seen[0]).toBeGreaterThan(seen.at(-1) as number);
    await sites.inSync('b');
    expect(sites.keys('b')).toEqual(keys.slice(1, 19));
  }));

test.each([true, false])(
  'a removed site can be emptied, and the others keep all (minio#20080; reachable: %s)',
  (isReachable) =>
    tell({}, async (sites) => {
      await sites.replicate('b', 'c');
      const keys = await putMany(sites, 3);
      await sites.inSync('b', 'c');
      if (!isReachable) sites.network.isolated.add('c');
      await sites.replicate('b');
      await (isReachable ? sites.separate('c') : sites.replication('c').stopReplicating(bucket, { force: true }));
      expect(sites.keys('c')).toEqual(keys);
      for (const key of keys) await sites.store('c').delete(bucket, key);
      sites.network.isolated.clear();
      await sites.put('later');
      await sites.clock.sleep(10_000);
      expect(['a', 'b', 'c'].map((site) => sites.keys(site))).toEqual([[...keys, 'later'], [...keys, 'later'], []]);
      expect(countRecords(sites.site('c'), 'link') + countRecords(sites.site('c'), 'linkReport')).toBe(0);
    }),
);

test('a large object resumes after cuts, crashes and garbage collections (minio#20071)', () =>
  tell({}, async (sites) => {
    const bytes = 2_000_000;
    // The manifest crosses the link again after each crash, so it should be small.
    await sites.store().changeBucket(bucket, { options: { blockBytes: 4096 } });
    await sites.replicate('b');
    await sites.inSync('b');
    sites.network.sharedBytesPerSecond = 16_000;
    await sites.put('large', bytes);
    let interruptions = 0;
    for (; sites.keys('b').length === 0; interruptions++) {
      await sites.clock.sleep(20_000);
      sites.network.isolated.add('b');
      await sites.clock.sleep(interruptions % 2 === 0 ? 3_000 : 70_000);
      if (interruptions % 2 === 1) sites.site('b').crash();
      if (interruptions % 2 === 1)
        await sites
          .site('b')
          .start()
          .then(() => sites.collect('b'));
      sites.network.isolated.clear();
    }
    expect(interruptions).toBeGreaterThan(3);
    expect(await sites.read('b', 'large')).toEqual(contentOf('large', bytes));
    expect(sites.network.blockBytes).toBeLessThan(1.15 * bytes);
  }));

test('two sites scan during deletes, and no object returns (ceph#29235)', () =>
  tell({ limits: { maxLogChanges: 3 } }, async (sites) => {
    await sites.replicate('b', 'c');
    const keys = await putMany(sites, 30);
    await sites.inSync('b', 'c');
    const before = sites.scans;
    for (const [at, key] of keys.entries()) {
      if (at % 10 === 0) sites.network.isolated.add('a');
      if (at % 10 === 7) sites.network.isolated.clear();
      await sites.store().delete(bucket, key);
      await sites.clock.sleep(at % 10 < 7 ? 1_000 : 100);
    }
    await sites.inSync('b', 'c');
    expect(sites.scans - before).toBeGreaterThanOrEqual(2);
    expect([sites.keys('b'), sites.keys('c')]).toEqual([[], []]);
  }));

test('writes that race with changes of versioning end with one current version (ceph#31325)', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    for (const versioning of ['enabled', 'suspended', 'enabled', 'suspended'] as const)
      await Promise.all([sites.put('key', 1), sites.store().changeBucket(bucket, { versioning }), sites.put('key', 2)]);
    await sites.inSync('b');
    const query = { prefix: '', delimiter: '', after: undefined, limit: 100 };
    const { versions } = await sites.store('b').listVersions(bucket, query);
    expect(versions).toEqual((await sites.store().listVersions(bucket, query)).versions);
    expect(versions.filter(({ isLatest }) => isLatest)).toHaveLength(1);
    expect(versions.filter(({ versionId }) => versionId === 'null').length).toBeLessThanOrEqual(1);
  }));

test('no version is visible before its blocks (seaweedfs#3714)', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.inSync('b');
    sites.network.bytesPerSecond = 1_000;
    // The blocks need several requests, which end at different times.
    await sites.put('shard', 100_000);
    await sites.put('marker', 0);
    await sites.until('some blocks have arrived', () => countBlocks(sites.site('b')) > 1);
    expect(sites.keys('b')).toEqual([]);
    await sites.until('the marker has arrived', () => sites.keys('b').includes('marker'));
    sites.network.isolated.add('a');
    expect(await sites.read('b', 'shard')).toEqual(contentOf('shard', 100_000));
  }));

test('the link continues after the home has overwritten and collected an object (seaweedfs#11019)', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.inSync('b');
    sites.site('b').crash();
    for (const bytes of [4_000, 5_000, 100]) await sites.put('key', bytes).then(() => sites.collect());
    await sites.site('b').start();
    await sites.inSync('b');
    expect([await sites.read('b', 'key'), sites.scans]).toEqual([contentOf('key', 100), 1]);
    await sites.until('the log is trimmed', () => countRecords(sites.home, 'bucketLog') === 0);
    await sites.collect();
    expect(countBlocks(sites.home)).toBe(1);
  }));

test('a site that is added while tombstones are dropped gets no deleted object (Garage)', () =>
  tell({ limits: { keepTombstonesMs: 0 } }, async (sites) => {
    await sites.store().changeBucket(bucket, { versioning: 'enabled' });
    await sites.replicate('b');
    await putMany(sites, 20, 4_000);
    sites.network.bytesPerSecond = 4_000;
    for (const [at, version] of sites.history.stateOf(sites.home).versions.entries()) {
      if (at === 5) await sites.replicate('b', 'c');
      if (at < 19) await sites.store().delete(bucket, version.key, { versionId: versionIdOf(version) });
      await sites.clock.sleep(700);
    }
    await sites.inSync('b', 'c');
    await sites.until('no tombstone is left', () =>
      [...sites.sites.values()].every((site) => countRecords(site, 'tombstone') === 0),
    );
    await checkBlocks(sites, sites.site('c'));
    expect(sites.keys('c')).toEqual(['key-019']);
  }));

test('the watermark covers deletes, which the time guarantee of AWS leaves out', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.put('old');
    await sites.inSync('b');
    sites.network.bytesPerSecond = 10;
    await sites.put('slow', 500);
    await sites.store().delete(bucket, 'old');
    const deletedMs = sites.clock.wallMs();
    await sites.clock.sleep(5_000);
    expect(await sites.link('a')).toMatchObject({ state: 'catching-up', pendingChanges: 2, pendingBytes: 500 });
    await sites.until('the watermark has passed', async () => ((await sites.link('a')).watermarkMs ?? 0) > deletedMs);
    expect(sites.keys('b')).toEqual(['slow']);
  }));
