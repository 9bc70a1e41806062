/** Replication with many buckets, busy buckets, and records that outgrow their space in the catalog. */
import { expect, test } from 'vitest';
import { dayMs } from '../../../src/base/units.ts';
import { rangeOf } from '../../../src/store/catalog/codec/keys.ts';
import { allLogBatches } from '../../../src/store/catalog/records/bucket-log.ts';
import { allKept } from '../../../src/store/catalog/records/kept.ts';
import { bodyOf } from '../../support/bodies.ts';
import { addVersions, allInSync, bytesIn, running } from './large.ts';
import { tellRoles } from './roles-story.ts';
import { type Story, tell } from './story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'], onCommit: () => undefined };
const longKey = (at: number) => `${at}`.padEnd(500, '-');

function putIn(sites: Story, name: string, key: string) {
  const client = sites.replication().guard(sites.store());
  return client.put(name, key, { headers: { metadata: {} }, body: bodyOf(Buffer.from(key)) });
}

async function addBuckets(sites: Story, names: readonly string[]): Promise<void> {
  for (const name of names) {
    await sites.store().createBucket(name);
    await sites.replication().replicate(name, { sites: ['b'] });
  }
  await allInSync(sites);
}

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

test('buckets that are not replicated cost the jobs and the status nothing', () =>
  tellRoles(two, async (sites) => {
    for (let at = 0; at < 500; at++) await sites.store().createBucket(`local-${at}`);
    await sites.status('a');
    const { entries } = await running(sites, 'a').costOf(() => sites.clock.sleep(5_000).then(() => sites.status('a')));
    expect(entries).toBeLessThan(500);
  }));

test('a bucket is refused if its home or a replica has the most replicated buckets', () =>
  tellRoles({ limits: { maxBuckets: 1 }, roles: { sites: ['b'] } }, async (sites) => {
    const replicate = async (from: string, to: string) => {
      await sites.store(from).createBucket(`from-${from}`);
      await sites.replication(from).replicate(`from-${from}`, { sites: [to] });
    };
    await expect(replicate('a', 'c')).rejects.toThrow('Site a has 1 replicated bucket, which is the limit');
    await expect(replicate('c', 'b')).rejects.toThrow('Site b has 1 replicated bucket, which is the limit');
    await sites.replication().replicate(bucket, { sites: ['b', 'c'] });
  }));

test('when all logs together are too large, only the largest is dropped', () =>
  tellRoles({ ...two, limits: { maxLogBytes: 10_000 } }, async (sites) => {
    await addBuckets(sites, ['quiet']);
    sites.cutOff('b');
    const { scans } = sites;
    for (let at = 0; at < 18; at++) await putIn(sites, at < 7 ? 'quiet' : bucket, longKey(at));
    await sites.clock.sleep(5_000);
    expect(await bytesIn(sites, 'a', allLogBatches)).toBeLessThan(10_000);
    sites.heal();
    await sites.settled('a', 'b');
    await allInSync(sites);
    expect(sites.scans).toBe(scans + 1);
  }));

test('the log is not kept for a replica that has been silent for over a month', () =>
  tellRoles(two, async (sites) => {
    sites.site('b').crash();
    await sites.put('key');
    const logBytesAfter = async (days: number) => {
      sites.home.clockErrorMs = days * dayMs;
      await sites.clock.sleep(5_000);
      return bytesIn(sites, 'a', allLogBatches);
    };
    for (const days of [0, 29]) expect(await logBytesAfter(days)).toBeGreaterThan(0);
    expect(await logBytesAfter(31)).toBe(0);
  }));

test('kept versions stay within their bytes, and the status says that some were given up', () =>
  tellRoles({ ...two, limits: { maxLogBytes: 20_000 } }, async (sites) => {
    for (let at = 0; at < 20; at++) await sites.put(longKey(at));
    await sites.settled('a', 'b');
    for (let at = 0; at < 20; at++) await sites.store().delete(bucket, longKey(at));
    await sites.settled('a', 'b');
    await sites.until(
      'some are given up',
      async () => (await sites.replication('b').kept())[0]?.givenUpAtMs !== undefined,
    );
    await sites.clock.sleep(10_000);
    const bytes = await bytesIn(sites, 'b', allKept);
    expect(bytes).toBeGreaterThan(10_000);
    expect(bytes).toBeLessThanOrEqual(20_000);
  }));

test.each([
  { silent: 'follower', isMultiPrimary: false, areKept: false },
  { silent: 'writer', isMultiPrimary: true, areKept: true },
])('tombstones beyond their bytes are kept for a silent $silent: $areKept', ({ isMultiPrimary, areKept }) =>
  tellRoles(
    { ...two, roles: { isMultiPrimary }, limits: { maxLogBytes: 5_000, keepTombstonesMs: 60_000 } },
    async (sites) => {
      sites.site('b').crash();
      for (let at = 0; at < 10; at++) await sites.put(longKey(0));
      await sites.clock.sleep(20_000);
      expect((await bytesIn(sites, 'a', rangeOf('tombstone'))) > 5_000).toBe(areKept);
    },
  ),
);

test('a first copy ends while clients keep adding keys at the end', () =>
  tell(two, async (sites) => {
    sites.network.slowRate = 1;
    await sites.replicate('b');
    for (let at = 1_000; !sites.logs.some((line) => line.includes('scan of the bucket ended')); at++) {
      expect(at).toBeLessThan(2_000);
      await addVersions(sites, 1, () => `key-${at}`);
      await sites.clock.sleep(50);
    }
  }));
