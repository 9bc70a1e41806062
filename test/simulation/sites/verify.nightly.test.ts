/** Verification between sites. The tests plant differences directly in the catalogs and volumes. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { dayMs } from '../../../src/base/units.ts';
import { removeHeld, setAsideBucketName } from '../../../src/features/sites/protocol/holding-buckets.ts';
import type { VerifyRequest } from '../../../src/features/sites/replication.ts';
import type { CacheServers } from '../../../src/store/cache/cache-servers.ts';
import { CacheTier } from '../../../src/store/cache/cache-tier.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { quotaUsage, setQuota } from '../../../src/store/catalog/quotas.ts';
import {
  tombstoneKey,
  tombstonePut,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsOf,
} from '../../../src/store/catalog/records/version.ts';
import { firstRecord } from '../../../src/store/catalog/stored.ts';
import { deleteBlock } from '../../support/delete-block.ts';
import { verifySites } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { contentOf } from './story.ts';
import { bucket } from './world.ts';

const modes = [{ isMultiPrimary: false }, { isMultiPrimary: true }];
const twoSites = { replicas: ['b'] };

function verify(sites: RolesStory, at: string, request: VerifyRequest = {}) {
  return verifySites(sites.replication(at), request);
}

/** Returns lines such as `key: missing`. */
async function findDifferences(sites: RolesStory, repair = false): Promise<string[]> {
  const [result] = await verify(sites, 'a', { site: 'b', repair });
  expect(result?.error).toBeUndefined();
  return present(result, 'a result').differences.map(
    ({ key = bucket, kinds, isRepaired }) => `${key}: ${kinds.join(' ')}${isRepaired ? ' (repaired)' : ''}`,
  );
}

/** Changes the newest version of a key behind the back of its site. */
async function tamper(sites: RolesStory, site: string, key: string) {
  const { kv } = present(sites.site(site).running, 'a site').context;
  const { id } = (await findBucket(kv, bucket)).record;
  const { record } = present(await firstRecord(kv, versionCodec, versionsOf(id, key)), key);
  const put = (change: Partial<VersionRecord> = {}) => {
    const changed = { ...record, ...change };
    const entry = { key: versionKey(id, changed), value: versionCodec.encode(changed) };
    return kv.commit({ put: [entry], delete: [tombstoneKey(id, changed)] });
  };
  const erase = () => kv.commit({ delete: [versionKey(id, record), tombstoneKey(id, record)] });
  const bury = () =>
    kv.commit({ put: [tombstonePut(id, record, sites.site(site).systemMs)], delete: [versionKey(id, record)] });
  const loseBlock = async ({ name } = present(record.manifest ?? record.blocks[0], 'a block')) => {
    for (const volume of sites.site(site).disks.volumes.values())
      await deleteBlock(volume, { name, classId: record.classId, fragment: 0 });
  };
  return { record, put, erase, bury, loseBlock };
}

async function putAll(sites: RolesStory, keys: readonly string[], bytes?: number): Promise<void> {
  for (const key of keys) await sites.put(key, bytes);
  await sites.settled(...sites.sites.keys());
}

test.each(modes)('writes on their way are no differences (%o)', (roles) =>
  tellRoles({ roles, limits: { keepTombstonesMs: 0 } }, async (sites) => {
    const { random, clock } = sites;
    await putAll(sites, ['hot']);
    sites.network.slowRate = 0.1;
    let isWriting = true;
    const repeat = async (work: () => Promise<unknown>) => {
      while (isWriting) await work().then(() => clock.sleep(50 + random.integer(200)));
    };
    const writers = (roles.isMultiPrimary ? ['a', 'b', 'c'] : ['a']).map((site) =>
      repeat(() => {
        const key = `${random.integer(30)}`;
        return random.float() < 0.3
          ? sites.client(site).delete(bucket, key)
          : sites.write(site, key, `${random.float()}`);
      }),
    );
    writers.push(repeat(() => sites.client('a').changeObject(bucket, 'hot', { tags: { at: `${random.float()}` } })));
    for (const site of 'abc') {
      const results = await verify(sites, site, { repair: site === 'c' });
      expect(results).toMatchObject(['b', 'c'].map((replica) => ({ replica, state: 'equal' })));
    }
    isWriting = false;
    await Promise.all(writers);
  }),
);

test.each(modes)('what either site has forgotten is repaired, and no copy is lost (%o)', (roles) =>
  tellRoles({ roles, ...twoSites }, async (sites) => {
    await putAll(sites, ['forgotten-by-a', 'forgotten-by-b', 'kept'], 4_000);
    await (await tamper(sites, 'a', 'forgotten-by-a')).erase();
    await (await tamper(sites, 'b', 'forgotten-by-b')).erase();
    await sites.collect('b');
    const found = ['forgotten-by-a: extra', 'forgotten-by-b: missing'];
    expect(await findDifferences(sites)).toEqual(found);
    for (const site of 'ab') expect((await sites.status(site)).verifications).toMatchObject([{ differences: 2 }]);
    expect(await findDifferences(sites, true)).toEqual(found.map((line) => `${line} (repaired)`));
    for (const site of 'ab') expect((await sites.status(site)).verifications).toMatchObject([{ differences: 0 }]);
    expect(await sites.read('b', 'forgotten-by-b')).toEqual(contentOf('forgotten-by-b', 4_000));
    expect(await sites.unreplicated('b')).toEqual(['forgotten-by-a']);
    expect(sites.keys('a')).toEqual(['forgotten-by-b', 'kept']);
    expect(await findDifferences(sites)).toEqual([]);
  }),
);

/** Lets a repair set aside a version of 100 bytes in site b, and then gives the bucket that holds it a quota. */
async function setAsideWithQuota(sites: RolesStory) {
  await putAll(sites, ['key'], 100);
  const atReplica = await tamper(sites, 'b', 'key');
  await (await tamper(sites, 'a', 'key')).erase();
  await findDifferences(sites, true);
  const { context } = present(sites.site('b').running, 'a site');
  const readHolder = async () => (await findBucket(context.kv, setAsideBucketName(bucket))).record;
  const holder = await readHolder();
  await setQuota(context.kv, holder.name, 10_000, { clock: context.clock });
  return { context, holder, atReplica, usage: async () => quotaUsage(context.kv, await readHolder()) };
}

test('a version that is set aside twice counts once against a quota', () =>
  tellRoles(twoSites, async (sites) => {
    const { atReplica, usage } = await setAsideWithQuota(sites);
    await atReplica.put();
    expect(await findDifferences(sites, true)).toEqual(['key: extra (repaired)']);
    expect(await usage()).toEqual({ bytes: 1024 + 2 * 'key'.length, objects: 1 });
  }));

test('a repair waits while the versions that were set aside are counted for a quota', () =>
  tellRoles(twoSites, async (sites) => {
    const { context, holder, atReplica } = await setAsideWithQuota(sites);
    await atReplica.put();
    const pausedUntilMs = context.stamps.next().modifiedAtMs + 20_000;
    await changeBucket(context.kv, holder.name, (old) => ({ ...old, pausedUntilMs }));
    expect(await findDifferences(sites, true)).toEqual(['key: extra (repaired)']);
    expect(context.stamps.next().modifiedAtMs).toBeGreaterThanOrEqual(pausedUntilMs);
  }));

test('a discard frees the space of a quota that was set after it had begun', () =>
  tellRoles(twoSites, async (sites) => {
    const { context, holder, usage } = await setAsideWithQuota(sites);
    const held = present(await firstRecord(context.kv, versionCodec, versionsOf(holder.id, 'key')), 'the version');
    expect(await removeHeld(context, { holder, held }, {})).toBe(true);
    expect(await usage()).toEqual({ bytes: 0, objects: 0 });
  }));

test('an empty replica gets everything back, over several pages', () =>
  tellRoles(twoSites, async (sites) => {
    const keys = Array.from({ length: 300 }, (_, at) => `${at}`);
    await putAll(sites, keys, 0);
    for (const key of keys) await (await tamper(sites, 'b', key)).erase();
    expect(await verify(sites, 'b', { repair: true })).toMatchObject([{ state: 'repaired', found: 300 }]);
    expect(sites.keys('b')).toHaveLength(300);
  }));

test('a repair neither undoes a delete nor deletes the last copy', () =>
  tellRoles(twoSites, async (sites) => {
    await putAll(sites, ['key']);
    await (await tamper(sites, 'b', 'key')).bury();
    expect(await findDifferences(sites, true)).toEqual(['key: missing']);
    expect([sites.keys('a'), sites.keys('b')]).toEqual([['key'], []]);
  }));

test("a writer's delete that the home has missed is sent again", () =>
  tellRoles({ roles: { isMultiPrimary: true }, ...twoSites }, async (sites) => {
    await putAll(sites, ['key']);
    const atHome = await tamper(sites, 'a', 'key');
    await sites.client('b').delete(bucket, 'key');
    await sites.settled('a', 'b');
    await atHome.put();
    expect(await findDifferences(sites, true)).toEqual(['key: missing (repaired)']);
    expect([sites.keys('a'), sites.keys('b')]).toEqual([[], []]);
  }));

test('a lock that the home lacks stays on a copy that is set aside, and object lock stays on', () =>
  tellRoles(twoSites, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled', objectLock: {} });
    await putAll(sites, ['deleted', 'locked']);
    const lock = { retention: { mode: 'COMPLIANCE', untilMs: sites.site('b').systemMs + dayMs } } as const;
    const deleted = await tamper(sites, 'b', 'deleted');
    const { versionId } = await sites.store().head(bucket, 'deleted');
    await sites.client('a').delete(bucket, 'deleted', { versionId });
    await sites.settled('a', 'b');
    await deleted.put({ lock });
    await (await tamper(sites, 'b', 'locked')).put({ lock });
    expect(await findDifferences(sites, true)).toEqual(['deleted: extra (repaired)', 'locked: retention (repaired)']);
    for (const key of ['deleted', 'locked']) {
      const { versionId } = await sites.store('b').head(`${bucket}.unreplicated`, key);
      const removal = sites.store('b').delete(`${bucket}.unreplicated`, key, { versionId });
      await expect(removal).rejects.toMatchObject({ code: 'object.locked' });
    }
    await sites.settled('a', 'b');
  }));

test('lost blocks are fetched in either direction, and a version that both have lost is never equal', () =>
  tellRoles(twoSites, async (sites) => {
    await putAll(sites, ['at-a', 'both', 'crosswise'], 2_000);
    await putAll(sites, ['manifest'], 4_000);
    const lost = [
      ['a', 'at-a'],
      ['a', 'both'],
      ['b', 'both'],
      ['a', 'crosswise'],
      ['b', 'manifest'],
    ] as const;
    for (const [site, key] of lost) await (await tamper(sites, site, key)).loseBlock();
    const crosswise = await tamper(sites, 'b', 'crosswise');
    await crosswise.loseBlock(crosswise.record.blocks[1]);
    expect(await findDifferences(sites, true)).toEqual([
      'both: lost-in-replica lost-at-home',
      'at-a: lost-at-home (repaired)',
      'crosswise: lost-in-replica lost-at-home (repaired)',
      'manifest: lost-in-replica (repaired)',
    ]);
    await sites.collect('a');
    expect(await sites.read('a', 'at-a')).toEqual(contentOf('at-a', 2_000));
    expect(await sites.read('b', 'manifest')).toEqual(contentOf('manifest', 4_000));
  }));

test('a manifest that only a cache tier still has is lost', () =>
  tellRoles(twoSites, async (sites) => {
    const values = new Map<string, Uint8Array>();
    const servers: CacheServers = {
      serverOf: () => 'server',
      receivedBytes: () => 0,
      get: async ({ block }) => values.get(block),
      set: async ({ block }, value) => void values.set(block, value),
      has: async ({ block }) => values.has(block),
      delete: async ({ block }) => void values.delete(block),
      probe: async () => undefined,
      close: () => undefined,
    };
    const surroundings = { clock: sites.clock, log: silentLog, secret: Uint8Array.of(1) };
    const b = sites.site('b');
    b.tiers = [new CacheTier({ name: 'tier', servers, ...surroundings, maxEntryBytes: 2 ** 20, timeoutMs: 500 })];
    b.crash();
    await b.start();
    await putAll(sites, ['key'], 4_000);
    await sites.read('b', 'key');
    await sites.until('the tier has the manifest and the data', () => values.size === 5);
    await (await tamper(sites, 'b', 'key')).loseBlock();
    expect(await findDifferences(sites, true)).toEqual(['key: lost-in-replica (repaired)']);
  }));

test("a version that the home cannot read neither replaces the replica's nor stops the link", () =>
  tellRoles(twoSites, async (sites) => {
    await putAll(sites, ['changed', 'missing']);
    await (await tamper(sites, 'b', 'changed')).put({ etag: 'other' });
    await (await tamper(sites, 'b', 'missing')).erase();
    await sites.collect('b');
    for (const key of ['changed', 'missing']) await (await tamper(sites, 'a', key)).loseBlock();
    expect(await findDifferences(sites, true)).toEqual([
      'changed: content lost-at-home',
      'missing: missing lost-at-home',
    ]);
    await sites.put('later');
    await sites.until('the link has delivered', () => sites.keys('b').includes('later'));
    expect(sites.keys('b')).toEqual(['changed', 'later']);
  }));

test('two replicas are compared through their home', () =>
  tellRoles({}, async (sites) => {
    await putAll(sites, ['key']);
    await (await tamper(sites, 'c', 'key')).erase();
    expect(await verify(sites, 'b', { site: 'c' })).toMatchObject([{ state: 'equal' }, { state: 'different' }]);
    expect(await verify(sites, 'b', { site: 'a' })).toMatchObject([{ replica: 'b', state: 'equal' }]);
    await expect(verify(sites, 'b', { site: 'd' })).rejects.toThrow('has no site d');
    await sites.store('b').createBucket('local');
    await expect(verify(sites, 'b', { bucket: 'local' })).rejects.toThrow('is not replicated');
  }));

test('an unreachable site and a stopped link are not equal, and hide no earlier result', () =>
  tellRoles(twoSites, async (sites) => {
    const expectFailure = async (text: string) => {
      for (const site of 'ab')
        expect(await verify(sites, site)).toMatchObject([{ state: 'failed', error: expect.stringContaining(text) }]);
    };
    await putAll(sites, ['key']);
    await (await tamper(sites, 'b', 'key')).erase();
    expect(await findDifferences(sites)).toHaveLength(1);
    sites.cutOff('b');
    await expectFailure('does not answer');
    expect((await sites.status('b')).verifications).toMatchObject([{ differences: 1, error: expect.any(String) }]);
    sites.heal();

    sites.cutOff('b');
    await sites.put('unreadable');
    await (await tamper(sites, 'a', 'unreadable')).loseBlock();
    sites.heal();
    await sites.stopped();
    await expectFailure('later changes wait for it');
  }));

test('a repair does not set aside a version whose record is hidden by damage in the home', () =>
  tellRoles(twoSites, async (sites) => {
    await putAll(sites, ['key']);
    const version = await tamper(sites, 'a', 'key');
    await version.erase();
    sites.site('a').disks.file.problems = ['a record fails its checksum'];
    expect(await verify(sites, 'a', { repair: true })).toMatchObject([{ error: expect.stringContaining('checksum') }]);
    expect(sites.keys('b')).toEqual(['key']);
    sites.site('a').disks.file.problems = [];
    await version.put();
  }));

test('a repair brings the last file of a checkpoint only after its shards', () =>
  tellRoles(twoSites, async (sites) => {
    const keys = ['step-1/shard', 'step-1/.metadata', 'step-2/shard', 'step-2/.metadata'];
    await putAll(sites, keys, 4_000);
    for (const site of 'ab') await (await tamper(sites, site, 'step-2/shard')).loseBlock();
    for (const key of keys) await (await tamper(sites, 'b', key)).erase();
    const repaired = (await findDifferences(sites, true)).filter((line) => line.endsWith('(repaired)'));
    expect(repaired).toEqual(keys.slice(0, 2).map((key) => `${key}: missing (repaired)`));
  }));
