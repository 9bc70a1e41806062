/** Replicas keep deleted versions, report mass deletions, and undo deletes through the home. */

import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { dayMs } from '../../../src/base/units.ts';
import type { UndoProgress, UndoRequest } from '../../../src/contracts/admin/undo-service.ts';
import type { BucketId } from '../../../src/contracts/storage/ids.ts';
import { describeGivenUp } from '../../../src/features/sites/admin/group-health.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { allKept, planKeptBucket } from '../../../src/store/catalog/kept.ts';
import { versionCodec } from '../../../src/store/catalog/records/version.ts';
import { stampsPerMs } from '../../../src/store/catalog/stamps.ts';
import { firstRecord } from '../../../src/store/catalog/stored.ts';
import { readWholeBlock } from '../../../src/store/volume/read-block.ts';
import { sealNamed } from '../../../src/store/volume/stored-form.ts';
import { remedyByHand } from '../../support/advice.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { deleteBlock } from '../../support/delete-block.ts';
import { countBlocks, countRecords, verifySites } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { contentOf } from './story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'] };
const everything = { prefix: '', delimiter: '', after: undefined, limit: 1000 };

async function undo(sites: RolesStory, site: string, request: Partial<UndoRequest> = {}): Promise<UndoProgress> {
  const input = { bucket, prefix: '', sinceMs: 0, ...request };
  const reports = await Array.fromAsync(sites.replication(site).undo.undoDeletes(input));
  return { ...(reports.at(-1) as UndoProgress), versions: reports.flatMap(({ versions }) => versions) };
}

async function remove(sites: RolesStory, site: string, ...keys: readonly string[]): Promise<void> {
  for (const key of keys) await sites.client(site).delete(bucket, key);
}

/** Returns each version as `key=content`, or as `-key` for a delete marker, the newest of a key first. */
async function history(sites: RolesStory, site = 'a'): Promise<string[]> {
  const { versions } = await sites.store(site).listVersions(bucket, everything);
  const describe = async ({ key, versionId, isDeleteMarker }: (typeof versions)[number]) =>
    isDeleteMarker
      ? `-${key}`
      : `${key}=${Buffer.from(await readAll(await sites.store(site).get(bucket, key, { versionId }))).toString()}`;
  return Promise.all(versions.map(describe));
}

async function keptIn(sites: RolesStory, site: string) {
  return (await sites.replication(site).kept()).kept[0];
}

test('deletes are undone after garbage collection, and later writes and other prefixes stay as they are', () =>
  tellRoles(two, async (sites) => {
    await sites.put('data/large', 9_000);
    for (const key of ['data/again', 'data/twice', 'early', 'other']) await sites.write('a', key, 'old');
    await sites.settled('a', 'b');
    const { etag } = await sites.store().head(bucket, 'data/large');
    await sites.write('a', 'data/twice', 'new');
    await remove(sites, 'a', 'early');
    await sites.settled('a', 'b');
    const sinceMs = sites.site('b').systemMs + 1;
    await sites.clock.sleep(10);
    await remove(sites, 'a', 'data/large', 'data/again', 'data/twice', 'other');
    await sites.write('a', 'data/again', 'later');
    await sites.settled('a', 'b');
    expect(await keptIn(sites, 'b')).toMatchObject({ versions: 5 });
    await sites.clock.sleep(15_000);
    for (const site of 'ab') await sites.collect(site);
    expect(countBlocks(sites.site('a'))).toBe(1);

    await expect(undo(sites, 'a')).rejects.toThrow('Undo the deletes in site b');
    expect(await undo(sites, 'b', { sinceMs, dryRun: true })).toMatchObject({ restored: 3, skipped: 1 });
    expect(sites.keys('a')).toEqual(['data/again']);
    expect(await undo(sites, 'b', { prefix: 'data/' })).toMatchObject({ restored: 2, skipped: 1, failed: 0 });
    expect(sites.keys('b')).toEqual(['data/again', 'data/large', 'data/twice']);
    expect([await sites.text('a', 'data/again'), await sites.text('a', 'data/twice')]).toEqual(['later', 'new']);
    expect(await sites.read('a', 'data/large')).toEqual(contentOf('data/large', 9_000));
    expect(await sites.store().head(bucket, 'data/large')).toMatchObject({ etag });
    expect(await undo(sites, 'b', { sinceMs })).toMatchObject({ restored: 1, restoredEarlier: 2 });
    expect(sites.keys('a')).not.toContain('early');
    expect(await verifySites(sites.replication('b'), {})).toMatchObject([{ state: 'equal', versions: 4 }]);
  }));

test('a write between the plan and its commit is not replaced, and an interrupted undo continues', () =>
  tellRoles(two, async (sites) => {
    for (const key of 'xyz') await sites.put(key, 50_000);
    await remove(sites, 'a', 'x', 'y', 'z');
    await sites.settled('a', 'b');
    await sites.clock.sleep(15_000);
    await sites.collect('a');
    const downloading = async () => {
      const before = countBlocks(sites.site('a'));
      while (countBlocks(sites.site('a')) === before) await sites.clock.sleep(1);
    };
    const interrupted = undo(sites, 'b').catch((error: unknown) => error);
    await downloading();
    sites.site('a').crash();
    await sites.site('a').start();
    expect(await interrupted).toMatchObject({ code: 'site.unreachable' });
    await sites.settled('a', 'b');
    const second = undo(sites, 'b');
    await downloading();
    await sites.write('a', 'y', 'later');
    expect(await second).toMatchObject({ restored: 2, failed: 1 });
    expect(await sites.text('a', 'y')).toBe('later');
    expect(await sites.read('a', 'z')).toEqual(contentOf('z', 50_000));
    expect(await undo(sites, 'b')).toMatchObject({ restored: 0, restoredEarlier: 2, skipped: 1, failed: 0 });
  }));

test('with versioning, markers and permanent deletes are undone, and what was deleted before stays deleted', () =>
  tellRoles(two, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
    for (const key of ['gone', 'last', 'marked', 'older', 'purged', 'rewritten'])
      for (const text of '12') await sites.write('a', key, text);
    await remove(sites, 'a', 'gone');
    await sites.settled('a', 'b');
    const sinceMs = sites.site('b').systemMs + 1;
    await sites.clock.sleep(10);
    await remove(sites, 'a', 'marked', 'purged');
    const { versions } = await sites.store().listVersions(bucket, everything);
    const of = (name: string) => versions.filter(({ key }) => key === name);
    const [last, older] = [of('last').slice(0, 1), of('older').slice(1)];
    for (const { key, versionId } of [...of('gone'), ...last, ...older, ...of('purged'), ...of('rewritten')])
      await sites.client('a').delete(bucket, key, { versionId });
    await sites.write('a', 'rewritten', '3');
    const expected = [
      ...['-gone', 'gone=2', 'gone=1', 'last=2', 'last=1', 'marked=2', '-marked', 'marked=2', 'marked=1'],
      ...['older=2', 'older=1', 'purged=2', 'purged=1', 'rewritten=3', 'rewritten=2', 'rewritten=1'],
    ];
    expect(await undo(sites, 'b', { sinceMs })).toMatchObject({ total: 10, restored: 10 });
    expect(await history(sites)).toEqual(expected);
    expect(await undo(sites, 'b', { sinceMs })).toMatchObject({ restored: 0 });
    expect(await history(sites, 'b')).toEqual(expected);

    await sites.client('a').changeBucket(bucket, { versioning: 'suspended' });
    await sites.write('a', 'null', '1');
    await remove(sites, 'a', 'null', 'last');
    expect(await undo(sites, 'b', { sinceMs })).toMatchObject({ restored: 2 });
    expect([await sites.text('a', 'null'), await sites.text('a', 'last')]).toEqual(['1', '2']);
  }));

test.each(['never', 'enabled'] as const)(
  'the last write returns, even if an earlier one came from a node whose stamps were ahead (versioning: %s)',
  (versioning) =>
    tellRoles(two, async (sites) => {
      const a = sites.site('a');
      if (versioning === 'enabled') await sites.client('a').changeBucket(bucket, { versioning });
      // A node that has just restarted is up to a minute ahead.
      present(a.running, 'a site').context.stamps.next((a.systemMs + 60_000) * stampsPerMs);
      await sites.write('a', 'key', 'first');
      await sites.settled('a', 'b');
      const { versionId } = await sites.store().head(bucket, 'key');
      await sites.client('a').delete(bucket, 'key', { versionId });
      a.crash();
      await a.start();
      await sites.write('a', 'key', 'last');
      await sites.settled('a', 'b');
      await remove(sites, 'a', 'key');
      await undo(sites, 'b');
      expect(await sites.text('a', 'key')).toBe('last');
    }),
);

test('the data of a kept version is not collected while its manifest is away', () =>
  tellRoles(two, async (sites) => {
    await sites.put('key', 4_000);
    await sites.settled('a', 'b');
    await remove(sites, 'a', 'key');
    await sites.settled('a', 'b');
    await sites.clock.sleep(15_000);
    await sites.collect('a');
    const { running, disks } = sites.site('b');
    const kept = present(await firstRecord(present(running, 'a site').context.kv, versionCodec, allKept), 'a version');
    const [{ name }, { classId }] = [present(kept.record.manifest, 'a manifest'), kept.record];
    const volume = present([...disks.volumes.values()][0], 'a volume');
    const manifest = sealNamed(name, [await readWholeBlock(volume, { name, classId, fragment: 0 })], classId);
    await deleteBlock(volume, manifest.address);
    await sites.collect('b').catch((error: unknown) => expect(error).toMatchObject({ code: 'block.unavailable' }));
    await volume.put(manifest);
    expect(await undo(sites, 'b')).toMatchObject({ restored: 1 });
    expect(await sites.read('a', 'key')).toEqual(contentOf('key', 4_000));
  }));

test('forgetting says so if a delete may still be on its way', () =>
  tellRoles(two, async (sites) => {
    const forget = () => sites.replication('b').undo.forgetDeleted({ bucket, prefix: '' });
    await sites.write('a', 'secret');
    await sites.settled('a', 'b');
    sites.cutOff('b');
    await remove(sites, 'a', 'secret');
    expect(await forget()).toMatchObject({ versions: 0, warning: expect.stringContaining('Run the command again') });
    sites.heal();
    expect(await forget()).toEqual({ versions: 1, bytes: 6 });
  }));

test('a replica keeps what a scan removes, and undoes it as the new home with a standby', () =>
  tellRoles({ limits: { maxLogChanges: 3 } }, async (sites) => {
    for (const key of 'wxyz') await sites.write('a', key);
    await sites.settled('a', 'b', 'c');
    const { scans } = sites;
    sites.cutOff('b');
    for (const text of '123') await sites.write('a', 'w', text);
    await remove(sites, 'a', 'x', 'y', 'z');
    await sites.clock.sleep(15_000);
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect(sites.scans).toBeGreaterThan(scans);
    expect(await keptIn(sites, 'b')).toMatchObject({ versions: 3, givenUpAtMs: undefined });
    sites.site('a').crash();
    await expect(undo(sites, 'b')).rejects.toThrow('copyset failover runs --force');
    expect(await undo(sites, 'b', { dryRun: true })).toMatchObject({ restored: 3 });
    await sites.replication('b').takeOver(bucket, { force: true });
    await sites.replication('b').replicate(bucket, { standby: 'c' });
    await sites.settled('b', 'c');
    expect(await undo(sites, 'b')).toMatchObject({ restored: 3 });
    expect(sites.keys('c')).toEqual(['w', 'x', 'y', 'z']);
  }));

test('in a multi-primary bucket, an undo does not hide a write that has not reached the home', () =>
  tellRoles({ roles: { isMultiPrimary: true } }, async (sites) => {
    for (const key of 'xyz') await sites.write('a', key);
    await sites.settled('a', 'b', 'c');
    await remove(sites, 'c', 'x', 'y', 'z');
    await sites.settled('a', 'b', 'c');
    await expect(undo(sites, 'c')).rejects.toThrow('Undo the deletes in site a or b');
    sites.cutOff('c');
    await sites.write('c', 'x', 'later');
    await sites.clock.sleep(1_000);
    expect(await undo(sites, 'a', { prefix: 'z' })).toMatchObject({ restored: 1 });
    expect(await undo(sites, 'b')).toMatchObject({ restored: 2, restoredEarlier: 1 });
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect(await Promise.all(['x', 'y', 'z'].map((key) => sites.text('c', key)))).toEqual(['later', 'y', 'z']);
  }));

test('kept versions and tombstones outlast a jump of the date until it is confirmed', () =>
  tellRoles({ ...two, limits: { undoWindowMs: 600_000, keepTombstonesMs: 600_000 } }, async (sites) => {
    const both = [sites.site('a'), sites.site('b')];
    await sites.write('a', 'key');
    await sites.settled('a', 'b');
    await remove(sites, 'a', 'key');
    await sites.settled('a', 'b');
    const remains = async () => {
      await sites.clock.sleep(120_000);
      return [(await keptIn(sites, 'b'))?.versions ?? 0, countRecords(sites.site('a'), 'tombstone')];
    };
    for (const site of both) site.clockErrorMs = site.doubtedMs = 365 * dayMs;
    expect(await remains()).toEqual([1, 1]);
    for (const site of both) site.doubtedMs = 0;
    expect(await remains()).toEqual([0, 0]);
  }));

test('kept versions are given up after their time, on request, for space, and with their bucket', () =>
  tellRoles({ ...two, limits: { undoWindowMs: 60_000, maxLogChanges: 4 } }, async (sites) => {
    const b = sites.site('b');
    const writeAndDelete = async (keys: string) => {
      for (const key of keys) {
        await sites.write('a', key);
        await sites.settled('a', 'b');
        await remove(sites, 'a', key);
        await sites.settled('a', 'b');
      }
    };
    await writeAndDelete('p');
    await sites.clock.sleep(40_000);
    await writeAndDelete('qr');
    await sites.clock.sleep(30_000);
    expect(await sites.replication('b').undo.forgetDeleted({ bucket, prefix: 'q' })).toEqual({ versions: 1, bytes: 1 });
    expect(await keptIn(sites, 'b')).toMatchObject({ versions: 1, bytes: 1, givenUpAtMs: undefined });
    await sites.collect('b');
    expect(countBlocks(b)).toBe(1);
    await writeAndDelete('stuv');
    expect(await keptIn(sites, 'b')).toMatchObject({ versions: 4, givenUpAtMs: expect.any(Number) });

    b.isSpaceNeeded = true;
    await writeAndDelete('w');
    await sites.clock.sleep(3_000);
    await sites.collect('b');
    expect(countBlocks(b)).toBe(0);
    b.isSpaceNeeded = false;
    const status = async () => ({ issues: (await sites.replication('b').kept()).kept.flatMap(describeGivenUp) });
    await remedyByHand('data.undo_incomplete', status, () => sites.clock.sleep(60_000));

    await writeAndDelete('xy');
    await sites.replication('a').stopReplicating(bucket, { force: true });
    await sites.separate('b');
    expect(await undo(sites, 'b', { prefix: 'x' })).toMatchObject({ restored: 1 });
    await remove(sites, 'b', 'x');
    await sites.store('b').deleteBucket(bucket);
    await sites.until('nothing is kept', () => countRecords(b, 'undo') === 0, 5_000);
  }));

test.each(['never', 'enabled'] as const)(
  'losing a fifth is reported until it is undone (versioning: %s)',
  (versioning) =>
    tellRoles(two, async (sites) => {
      if (versioning === 'enabled') await sites.client('a').changeBucket(bucket, { versioning });
      const keys = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
      const write = (names: string[]) => Promise.all(names.map((key) => sites.write('a', key, '')));
      const report = async () => {
        await sites.settled('a', 'b');
        await sites.clock.sleep(5_000);
        return (await keptIn(sites, 'b'))?.massDeletion;
      };
      const [first, second] = [keys('runs/1/', 100), keys('runs/2/', 10)];
      await write([...first, ...second, ...keys('other/', 400)]);
      await remove(sites, 'a', ...first);
      expect(await report()).toBeUndefined();
      await remove(sites, 'a', ...second);
      const found = await report();
      expect(found).toMatchObject({ objects: 110, objectsBefore: 510, prefix: 'runs/' });
      expect(await undo(sites, 'b', found)).toMatchObject({ restored: 110 });
      expect(await report()).toBeUndefined();
      await remove(sites, 'a', ...first, ...second);
      expect(await report()).toMatchObject({ objects: 110 });
      expect(await sites.replication('b').undo.acceptDeletion({ bucket })).toEqual({ wasReported: true });
      expect(await report()).toBeUndefined();
    }),
);

test('an undo restores last files from the inside out, and none whose folder lacks a file', () =>
  tellRoles(two, async (sites) => {
    const whole = ['t/part/a', 't/part/_SUCCESS', 't/_SUCCESS'];
    const keys = [...whole, 'u/a', 'u/_SUCCESS'];
    for (const key of keys) await sites.write('a', key, 'first');
    await sites.settled('a', 'b');
    await remove(sites, 'a', ...keys);
    await sites.write('a', 'u/a', 'second');
    await undo(sites, 'b');
    const { versions } = sites.history.stateOf(sites.site('a'));
    const written = versions.toSorted((left, right) => left.stamp - right.stamp).map(({ key }) => key);
    expect(written).toEqual(['u/a', ...whole]);
  }));

test('a committed run is intact after its deletion is undone', () =>
  tellRoles(two, async (sites) => {
    const store = sites.client('a');
    const upload = {
      bucket,
      key: 'run/step-1/shard',
      id: await store.createUpload(bucket, 'run/step-1/shard', { headers: { metadata: {} } }),
    };
    await store.completeUpload(upload, { parts: [await store.putPart(upload, 1, bodyOf(Buffer.alloc(9000, 1)))] });
    await sites.checkpointsAt('a').commitCheckpoint(bucket, { path: 'run/step-1/', step: 1 });
    await sites.settled('a', 'b');
    await remove(sites, 'a', ...sites.keys('a'));
    await undo(sites, 'b');
    expect(await sites.checkpointsAt('a').latestCheckpoint(bucket, 'run/')).toMatchObject({
      checkpoint: { step: 1 },
      warnings: [],
    });
  }));

test('a flood of empty deleted buckets pushes out the oldest of them, and not one with objects', () =>
  tellRoles({ ...two, limits: { maxBuckets: 2 } }, async (sites) => {
    await sites.write('a', 'key', 'content');
    await sites.settled('a', 'b');
    await remove(sites, 'a', 'key');
    await sites.settled('a', 'b');
    // A home that still replicated the bucket would offer it again.
    await sites.replication('a').stopReplicating(bucket, { force: true });
    await sites.clock.sleep(5_000);
    const { kv, stamps } = present(sites.site('b').running, 'a site').context;
    const { record, key } = await findBucket(kv, bucket);
    const others = [1, 2, 3].map((at) => ({ ...record, id: `${at}`.repeat(16) as BucketId, name: `empty-${at}` }));
    for (const each of [record, ...others]) {
      await kv.commit({ ...(await planKeptBucket(kv, each, { atMs: stamps.nowMs() })), delete: [key] });
      await sites.clock.sleep(5_000);
    }
    const { deletedBuckets } = await sites.replication('b').kept();
    expect(deletedBuckets).toMatchObject([{ bucket: 'empty-3' }, { bucket, versions: 1 }]);
    // Two records and their tallies are left, and one version.
    expect(countRecords(sites.site('b'), 'undo')).toBe(5);
  }));
