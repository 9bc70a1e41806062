/** What happens to a link when sites are down, full, restored or changed, and what it tells the operator. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { partitionCount } from '../../../src/contracts/storage/block-name.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { copyCatalog } from '../../../src/store/catalog/copy-catalog.ts';
import { findCurrent } from '../../../src/store/catalog/find-version.ts';
import { Stamps } from '../../../src/store/catalog/stamps.ts';
import { changeContent, putVersion } from '../../../src/store/catalog/versions.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { classWithRule } from '../../../src/store/replica/change-volumes.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { countBlocks, countRecords } from './checks.ts';
import { emptyDisks, type SimSite } from './site.ts';
import { contentOf, type Story, tell } from './story.ts';
import { bucket } from './world.ts';

const headers = { metadata: {} };

async function withReplica(sites: Story, ...keys: readonly string[]): Promise<void> {
  for (const key of keys) await sites.put(key);
  await sites.replicate('b');
  await sites.inSync('b');
}

async function loseBlocks({ disks }: SimSite): Promise<void> {
  for (const volume of disks.volumes.values())
    for (const { address } of await volume.list({ limit: partitionCount }))
      await volume.delete(address, { token: await volume.deleteToken() });
}

test('a replica refuses every change, and a replicated bucket cannot be deleted', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'key');
    const store = sites.store('b');
    for (const change of [
      () => store.put(bucket, 'new', { headers, body: bodyOf(contentOf('new')) }),
      () => store.delete(bucket, 'key'),
      () => store.delete(bucket, 'absent', { versionId: 'null' }),
      () => store.copy({ bucket, key: 'key' }, { bucket, key: 'copy' }),
      () => store.changeObject(bucket, 'key', { tags: { a: 'b' } }),
      () => store.createUpload(bucket, 'key', { headers }),
      () => store.changeBucket(bucket, { policy: '{}' }),
    ])
      await expect(change()).rejects.toMatchObject({ code: 'site.not_home', details: { home: 'a' } });
    await sites.store().delete(bucket, 'key');
    await expect(sites.store().deleteBucket(bucket)).rejects.toThrow('--stop');
  }));

test('a bucket gets no replica while a restore adds versions with their old ids', () =>
  tell({}, async (sites) => {
    const { kv } = present(sites.home.running, 'the home').storage;
    const restore = { url: '/backups', snapshot: 'abc', bucket, prefix: '' };
    await changeBucket(kv, bucket, (record) => ({ ...record, restore }));
    await expect(sites.replicate('b')).rejects.toThrow('Finish the restore first');
    await changeBucket(kv, bucket, (record) => ({ ...record, restore: undefined }));
    await withReplica(sites, 'key');
  }));

test('a copied object sends no data, and the status of a version names its sites', () =>
  tell({}, async (sites) => {
    await sites.replicate('b', 'c');
    await sites.put('key', 5_000);
    await sites.inSync('b', 'c');
    const sent = sites.network.blockBytes;
    sites.network.isolated.add('c');
    await sites.store().copy({ bucket, key: 'key' }, { bucket, key: 'copy' });
    await sites.store().delete(bucket, 'key');
    await sites.inSync('b');
    const statusIn = async (site: string) => (await sites.store(site).head(bucket, 'copy')).replication;
    expect(await statusIn('a')).toEqual({ status: 'PENDING', durableIn: ['a', 'b'], siteCount: 3 });
    expect((await statusIn('b'))?.status).toBe('REPLICA');
    sites.network.isolated.clear();
    await sites.inSync('c');
    expect([(await statusIn('a'))?.status, sites.network.blockBytes]).toEqual(['COMPLETED', sent]);
  }));

test('a bucket whose name is taken, or an unknown site, is refused, and nothing changes', () =>
  tell({}, async (sites) => {
    await sites.store('c').createBucket(bucket);
    await expect(sites.replicate('b', 'c')).rejects.toThrow('Site c has another bucket named runs');
    await expect(sites.replication().replicate(bucket, { sites: ['x'] })).rejects.toThrow('Its sites are: a, b, c');
    await sites.clock.sleep(5_000);
    expect([await sites.replication().status(), await sites.store('b').listBuckets()]).toEqual([[], []]);
  }));

test('a site that is down does not keep deleted data when space is needed', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'kept', 'deleted');
    sites.site('b').crash();
    await sites.put('large', 10_000);
    for (const key of ['large', 'deleted']) await sites.store().delete(bucket, key);
    await sites.clock.sleep(70_000);
    await sites.collect();
    expect(countBlocks(sites.home)).toBeGreaterThan(10);
    expect(await sites.link('a')).toMatchObject({ state: 'unreachable', pendingChanges: 3 });
    sites.home.isSpaceNeeded = true;
    await sites.until('the log is trimmed', () => countRecords(sites.home, 'bucketLog') === 0);
    await sites.collect();
    expect(countBlocks(sites.home)).toBe(1);
    await sites.site('b').start();
    await sites.inSync('b');
    expect([sites.keys('b'), sites.scans]).toEqual([['kept'], 2]);
  }));

test('the home keeps tombstones for a replica that is down for longer than their lifetime', () =>
  tell({ limits: { keepTombstonesMs: 1_000 } }, async (sites) => {
    await withReplica(sites, 'deleted');
    sites.site('b').crash();
    await sites.store().delete(bucket, 'deleted');
    sites.home.isSpaceNeeded = true;
    await sites.clock.sleep(60_000);
    await sites.site('b').start();
    await sites.inSync('b');
    expect([sites.keys('b'), sites.scans]).toEqual([[], 2]);
  }));

test('a replica that is restored from a recent copy catches up by itself', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'deleted');
    const restore = await sites.backUp('b');
    await sites.store().delete(bucket, 'deleted');
    await sites.put('new');
    await sites.inSync('b');
    await sites.clock.sleep(5_000);
    await restore();
    await sites.inSync('b');
    expect([sites.keys('a'), sites.keys('b')]).toEqual([['new'], ['new']]);
  }));

test('a replica that is older than the tombstones stops until it rejoins', () =>
  tell({ limits: { keepTombstonesMs: 0 } }, async (sites) => {
    await withReplica(sites, 'deleted');
    const restore = await sites.backUp('b');
    await sites.store().delete(bucket, 'deleted');
    await sites.put('new');
    await sites.until('the tombstone is dropped', () => countRecords(sites.home, 'tombstone') === 0);
    await sites.clock.sleep(5_000);
    await restore();
    expect(await sites.stopped()).toMatch(
      /s3:\/\/runs\/deleted that the home does not know.*copyset bucket rejoin runs/,
    );
    expect((await sites.store('b').headBucket(bucket)).replicaOf?.isIncomplete).toBe(true);
    expect(await sites.replication('b').rejoin(bucket)).toMatchObject({ setAside: 1, undoneDeletes: 0 });
    await sites.inSync('b');
    expect([sites.keys('a'), sites.keys('b')]).toEqual([['new'], ['new']]);
  }));

test('a restored home accepts no writes; if its copy wins, a rejoin keeps the writes that it has forgotten', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'deleted');
    const restore = await sites.backUp('a');
    await sites.put('forgotten');
    await sites.store().changeBucket(bucket, { policy: 'forgotten' });
    await sites.store().delete(bucket, 'deleted');
    await sites.inSync('b');
    sites.network.isolated.add('a');
    await restore();
    // The home uses the same sequence numbers again, and then passes the replica's.
    for (const key of ['x', 'y', 'z']) await sites.put(key).then(() => sites.link('a'));
    sites.network.isolated.clear();
    await sites.until('the link has stopped', async () => (await sites.link('b')).state === 'stopped');
    expect((await sites.link('b')).problem).toContain('Site a has lost changes');
    expect(sites.keys('b')).toEqual(['forgotten']);
    await expect(sites.put('refused')).rejects.toThrow('was restored from an old copy');
    await sites.replication('a').takeOver(bucket, { force: true });
    const report = await sites.replication('b').rejoin(bucket);
    expect(report).toEqual({
      setAside: 1,
      setAsideIn: 'runs.unreplicated',
      undoneDeletes: 1,
      changedSettings: ['policy'],
    });
    await sites.inSync('b');
    await sites.collect('b');
    expect((await sites.store('b').headBucket(report.setAsideIn)).isRootOnly).toBe(true);
    const kept = await readAll(await sites.store('b').get(report.setAsideIn, 'forgotten'));
    expect(new Uint8Array(kept)).toEqual(contentOf('forgotten'));
  }));

test('a replica that is rebuilt loses its watermark before its first contact, also if it gets a lower number', () =>
  tell({}, async (sites) => {
    const replica = sites.site('b');
    const rebuild = (number: number) => {
      replica.crash();
      replica.number = number;
      replica.disks = emptyDisks();
    };
    rebuild(200);
    await replica.start();
    await withReplica(sites, 'key');
    expect((await sites.link('a')).watermarkMs).toBeDefined();
    rebuild(150);
    await sites.until('the watermark is gone', async () => (await sites.link('a')).watermarkMs === undefined);
  }));

test('a home that is rebuilt empty deletes nothing in its replica', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'key');
    sites.home.crash();
    sites.home.disks = emptyDisks();
    await sites.home.start();
    await sites.store().createBucket(bucket);
    await sites.until('the link has stopped', async () => (await sites.link('b')).state === 'stopped');
    expect((await sites.link('b')).problem).toContain('copyset bucket replicate runs --stop');
    await expect(sites.replication('b').rejoin(bucket)).rejects.toThrow('no longer replicates');
    expect(await sites.read('b', 'key')).toEqual(contentOf('key'));
  }));

test('a block that the home has lost stops the link and names the object, until that is deleted', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    sites.network.isolated.add('b');
    await sites.put('lost');
    await loseBlocks(sites.home);
    await sites.put('later');
    sites.network.isolated.clear();
    expect(await sites.stopped()).toContain('cannot read the data of s3://runs/lost');
    expect(sites.keys('b')).toEqual([]);
    await sites.store().delete(bucket, 'lost');
    await sites.inSync('b');
    expect(sites.keys('b')).toEqual(['later']);
  }));

test('a nearly full replica leaves its last space to clients, says so, and continues when it has space', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    for (let at = 0; at < 20; at++) await sites.put(`old ${at}`);
    await sites.inSync('b');
    const volumes = [...sites.site('b').disks.volumes.values()];
    for (const volume of volumes) volume.setCapacity(1.25 * (await volume.usage()).liveBytes);
    await sites.clock.sleep(2_000);
    await sites.put('key');
    expect(await sites.stopped()).toMatch(/Site b cannot apply the next change.*nearly full.*add a volume/);
    for (const volume of volumes) volume.setCapacity(2 ** 30);
    await sites.inSync('b');
  }));

test('after a migration of the home’s catalog, no change is skipped and no version is reported too early', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'old');
    await sites.clock.sleep(30_000);
    sites.network.isolated.add('b');
    sites.home.crash();
    const { random, home } = sites;
    const { file } = emptyDisks();
    await copyCatalog(new MemoryKv({ random, file: home.disks.file }), new MemoryKv({ random, file }));
    home.disks = { ...home.disks, file };
    await home.start();
    await sites.put('new');
    await sites.store().delete(bucket, 'old');
    expect((await sites.store().head(bucket, 'new')).replication?.status).toBe('PENDING');
    sites.network.isolated.clear();
    await sites.inSync('b');
    expect(sites.keys('b')).toEqual(['new']);
  }));

test('when a site leaves the group, its replica and the home keep no records of the replication', () =>
  tell({}, async (sites) => {
    await withReplica(sites, 'kept', 'deleted');
    await sites.store().delete(bucket, 'deleted');
    await sites.inSync('b');
    sites.members.delete('b');
    const kinds = ['tombstone', 'logHead', 'bucketLog', 'link', 'linkReport', 'cursor'] as const;
    const isClean = (name: string) => kinds.every((kind) => countRecords(sites.site(name), kind) === 0);
    await sites.until('the records are deleted', () => isClean('a') && isClean('b'));
    await sites.separate('b');
    await sites.store('b').delete(bucket, 'kept');
    expect([sites.keys('a'), sites.keys('b')]).toEqual([['kept'], []]);
  }));

test('versions with very large records can be deleted together', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    const { kv, context } = present(sites.home.running, 'the home').storage;
    const [stored, guard] = [await findBucket(kv, bucket), await context.blocks.guard(1)];
    const keys = Array.from({ length: 24 }, (_, at) => `shard-${at}`);
    const content = { bytes: 0, etag: '', classId: 1, blocks: [], partDigests: new Uint8Array(100_000) };
    for (const key of keys) {
      const version = { key, homeEpoch: 0, isDeleteMarker: false, metadata: {}, ...content };
      await putVersion(kv, { bucket: stored, guard, version, stamps: new Stamps(sites.clock) });
    }
    await sites.inSync('b');
    sites.network.isolated.add('b');
    await sites.clock.sleep(11_000);
    for (const key of keys) await sites.store().delete(bucket, key);
    await sites.clock.sleep(3_000);
    sites.network.isolated.clear();
    await sites.inSync('b');
  }));

test('a scan ends although the home needs space and keeps overwriting', () =>
  tell({}, async (sites) => {
    sites.home.isSpaceNeeded = true;
    sites.network.bytesPerSecond = 100;
    await sites.put('old', 600);
    await sites.replicate('b');
    for (let count = 0; count < 20; count++) await sites.put('key', 10 + count).then(() => sites.clock.sleep(1_000));
    expect([(await sites.store('b').headBucket(bucket)).replicaOf?.isIncomplete, sites.scans]).toEqual([false, 1]);
  }));

test('a block that came early and that the replica has lost is fetched again', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    sites.network.bytesPerSecond = 1_000;
    await sites.put('large', 300_000);
    await sites.until('blocks have arrived', () => countRecords(sites.site('b'), 'part') > 0, 600_000);
    expect(sites.keys('b')).not.toContain('large');
    sites.site('b').crash();
    await loseBlocks(sites.site('b'));
    sites.network.bytesPerSecond = Number.POSITIVE_INFINITY;
    await sites.site('b').start();
    await sites.inSync('b');
    expect(await sites.read('b', 'large')).toEqual(contentOf('large', 300_000));
  }));

test('the watermark returns from the future when the clock of the home is corrected', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    for (const errorMs of [3_600_000, 0]) {
      sites.home.clockErrorMs = errorMs;
      await sites.clock.sleep(5_000);
    }
    for (const site of ['a', 'b']) expect((await sites.link(site)).watermarkMs).toBeLessThan(sites.clock.wallMs());
  }));

test('a version whose old copies were lost after a move to another class is replicated from the new ones', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    const { kv, context } = present(sites.home.running, 'the home').storage;
    sites.network.isolated.add('b');
    await sites.put('moved');
    await loseBlocks(sites.home);
    const classId = await classWithRule(kv, { copies: 1, rule: [{ kind: 'disk', copies: 1 }] });
    const { ref } = await context.blocks.write(context.blocks.seal([contentOf('moved')], classId), { quorum: 1 });
    const version = present((await findCurrent(kv, (await findBucket(kv, bucket)).record, 'moved')).current, 'it');
    const guard = await context.blocks.guard(classId);
    await changeContent(kv, { version, content: { classId, blocks: [ref] }, guard });
    sites.network.isolated.clear();
    await sites.inSync('b');
    expect(await sites.read('b', 'moved')).toEqual(contentOf('moved'));
  }));

test('pending changes are counted after the home has lost its change log while the replica is down', () =>
  tell({}, async (sites) => {
    await withReplica(sites);
    sites.site('b').crash();
    await sites.clock.sleep(3_000);
    sites.home.crash();
    sites.home.disks.file.trim(sites.home.disks.file.status.revision);
    await sites.home.start();
    await sites.clock.sleep(5_000);
    await sites.put('key');
    expect((await sites.link('a')).pendingChanges).toBe(1);
  }));
