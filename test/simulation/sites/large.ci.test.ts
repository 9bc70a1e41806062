/** Replication with many buckets, busy buckets, and records that outgrow their space in the catalog. */
import { expect, test, vi } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { dayMs } from '../../../src/base/units.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { rangeOf } from '../../../src/store/catalog/codec.ts';
import { allKept } from '../../../src/store/catalog/kept.ts';
import { allLogBatches } from '../../../src/store/catalog/records/bucket-log.ts';
import { realIdOf } from '../../../src/store/catalog/stamps.ts';
import { remedyByHand } from '../../support/advice.ts';
import { countRecords } from './checks.ts';
import { addBuckets, addVersions, allInSync, bytesIn, putIn, running } from './large.ts';
import { tellRoles } from './roles-story.ts';
import { type Story, tell } from './story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'], onCommit: () => undefined };
const longKey = (at: number) => `${at}`.padEnd(500, '-');

async function warnings(sites: Story) {
  return { issues: (await sites.replication().status()).flatMap(({ issues }) => issues) };
}

async function warningText(sites: Story): Promise<string> {
  return (await warnings(sites)).issues.map(({ message }) => message).join(' ');
}

async function undoAll(sites: Story) {
  return (await Array.fromAsync(sites.replication('b').undo.undoDeletes({ bucket, prefix: '', sinceMs: 0 }))).at(-1);
}

function untilWarned(sites: Story, text: string): Promise<void> {
  return sites.until(`the status says "${text}"`, async () => (await warningText(sites)).includes(text));
}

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

test('a protected pair creates a bucket beyond that limit unprotected, and protects it when the limit allows it', () =>
  tellRoles(
    { ...two, limits: { maxBuckets: 1 }, roles: { standby: 'b', failsOverAutomatically: true } },
    async (sites) => {
      const { viewOf } = sites;
      sites.viewOf = (site) => ({ ...present(viewOf(site), 'the group'), partner: site.name === 'a' ? 'b' : 'a' });
      await sites.client('a').createBucket('beyond');
      const read = async () => (await findBucket(running(sites, 'a').context.kv, 'beyond')).record;
      expect(await sites.replication().whyUnprotected(await read())).toContain('which is the limit');
      await sites.client('a').deleteBucket(bucket);
      await sites.until('the new bucket is protected', async () => (await read()).sites?.standby?.state === 'ready');
    },
  ));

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
    expect(await warningText(sites)).toContain('silent for 30 days');
    expect(await logBytesAfter(31)).toBe(0);
    expect(await warningText(sites)).toContain('will scan the whole bucket');
  }));

test('kept versions stay within their bytes, and the status says that some were given up', () =>
  tellRoles({ ...two, limits: { maxLogBytes: 20_000 } }, async (sites) => {
    for (let at = 0; at < 20; at++) await sites.put(longKey(at));
    await sites.settled('a', 'b');
    for (let at = 0; at < 20; at++) await sites.store().delete(bucket, longKey(at));
    await sites.settled('a', 'b');
    await sites.until(
      'some are given up',
      async () => (await sites.replication('b').kept()).kept[0]?.givenUpAtMs !== undefined,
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
      await untilWarned(sites, areKept ? 'can fill the catalog' : 'they will be dropped');
      expect(await bytesIn(sites, 'a', rangeOf('tombstone'))).toBeGreaterThan(5_000);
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

const tight = { ...two, limits: { maxLogBytes: 10_000, keepTombstonesMs: 100_000 } };

test('the status warns while a log is close to its limit', () =>
  tellRoles(tight, async (sites) => {
    sites.cutOff('b');
    for (let at = 0; at < 10; at++) await sites.put(longKey(at));
    const catchUp = () => {
      sites.heal();
      return allInSync(sites);
    };
    await remedyByHand('replication.backlog_large', () => warnings(sites), catchUp);
  }));

test('tombstones that all sites have are dropped before those that a replica lacks', () =>
  tellRoles(tight, async (sites) => {
    const others = ['one', 'two'];
    await addBuckets(sites, others);
    for (const name of others) for (let at = 0; at < 5; at++) await putIn(sites, name, longKey(0));
    await allInSync(sites);
    sites.cutOff('b');
    for (let at = 0; at < 8; at++) await sites.put(longKey(0));
    await sites.clock.sleep(55_000);
    expect(countRecords(sites.home, 'tombstone')).toBe(7);
  }));

test('both sites say that tombstones were dropped, until the replica has rejoined', () =>
  tellRoles(tight, async (sites) => {
    await sites.put(longKey(0));
    await allInSync(sites);
    sites.cutOff('b');
    for (let at = 0; at < 12; at++) await sites.put(longKey(0));
    await untilWarned(sites, 'has dropped tombstones');
    sites.heal();
    expect(await sites.stoppedIn('b')).toContain('It was probably deleted');
    const rejoin = async () => {
      await sites.replication('b').rejoin(bucket);
      await allInSync(sites);
    };
    await remedyByHand('replication.backlog_dropped', () => warnings(sites), rejoin);
  }));

test('a second undo does not reuse an id, although tombstones are dropped at once', () =>
  tellRoles({ ...two, limits: { keepTombstonesMs: 0 } }, async (sites) => {
    await sites.store().changeBucket(bucket, { versioning: 'enabled' });
    for (let at = 0; at < 2; at++) await sites.put('key');
    // Both undos draw the same distance from the original.
    running(sites, 'a').context.random.integer = () => 0;
    const deleteAndUndo = async () => {
      for (const older of sites.history.stateOf(sites.home).versions.slice(1))
        await sites.store().delete(bucket, 'key', { versionId: realIdOf(older) });
      await sites.clock.sleep(5_000);
      return undoAll(sites);
    };
    expect(await deleteAndUndo()).toMatchObject({ restored: 1 });
    expect(await deleteAndUndo()).toMatchObject({ restored: 0, failed: 1 });
  }));

test('a first copy follows the log between large versions, drops tombstones, and postpones the undo window', () =>
  tell({ ...two, limits: { maxLogBytes: 4_000, keepTombstonesMs: 0, undoWindowMs: 4_000 } }, async (sites) => {
    for (let at = 100; at < 200; at++) await sites.put(`key-${at}`, 4_000);
    sites.network.slowRate = 1;
    await sites.replicate('b');
    await sites.until('the copy has begun', () => sites.keys('b').length > 0);
    await sites.store().delete(bucket, 'key-100');
    for (let at = 0; at < 6; at++) {
      await sites.put(longKey(0));
      await sites.clock.sleep(2_000);
      await sites.until('the log is read', async () => (await bytesIn(sites, 'a', allLogBatches)) < 1_100);
    }
    await sites.until('the delete has arrived', () => !sites.keys('b').includes('key-100'));
    await sites.until('tombstones are dropped', () => countRecords(sites.site('b'), 'tombstone') < 5);
    expect(sites.keys('b')).not.toContain('key-199');
    expect(await undoAll(sites)).toMatchObject({ restored: 1 });
  }));

test('a planned move also catches up with what was written while it caught up', () =>
  tellRoles(two, async (sites) => {
    sites.network.bytesPerSecond = 5;
    await sites.put('backlog');
    const moving = sites.replication('b').takeOver(bucket);
    await sites.clock.sleep(15_000);
    await sites.put('meanwhile');
    expect(await moving).toMatchObject({ kind: 'planned' });
    expect(sites.keys('b')).toEqual(['backlog', 'meanwhile']);
  }));

test('a rejoin does not wait for one read of the catalog after the other', () =>
  tell(two, async (sites) => {
    await addVersions(sites, 100, String);
    await sites.replicate('b');
    await allInSync(sites);
    const { kv } = running(sites, 'b').context;
    const get = kv.get.bind(kv);
    const reads = { running: 0, most: 0 };
    vi.spyOn(kv, 'get').mockImplementation((...args) => {
      reads.most = Math.max(reads.most, ++reads.running);
      return get(...args).finally(() => reads.running--);
    });
    await sites.replication('b').rejoin(bucket);
    await sites.until('the rejoin has ended', async () => !(await findBucket(kv, bucket)).record.sites?.isIncomplete);
    expect(reads.most).toBeGreaterThanOrEqual(16);
  }));
