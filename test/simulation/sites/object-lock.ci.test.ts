/** Object lock in replicated buckets: no site loses a locked version because of what another site does. */

import { expect, test } from 'vitest';
import { dayMs } from '../../../src/base/units.ts';
import type { VersionLock } from '../../../src/contracts/s3/object-lock.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const multiPrimary = { roles: { isMultiPrimary: true } };
const setAside = `${bucket}.unreplicated`;
const locked = { code: 'object.locked' };
const hold = { hasLegalHold: true };

/** Turns object lock on, and returns the id of a version of `key` that all sites have. */
async function begin(sites: RolesStory) {
  await sites.client('a').changeBucket(bucket, { versioning: 'enabled', objectLock: {} });
  await sites.write('a', 'key');
  await sites.settled('a', 'b', 'c');
  const { versionId, modifiedAtMs } = await sites.store('a').head(bucket, 'key');
  const compliance = { retention: { mode: 'COMPLIANCE', untilMs: modifiedAtMs + dayMs } } as const;
  const lock = (site: string, lock: VersionLock) => sites.client(site).changeObject(bucket, 'key', { lock });
  return { version: { versionId }, compliance, lock };
}

test('object lock is turned on only with all sites, and then all have it', () =>
  tellRoles({}, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
    const objectLock = { defaultRetention: { mode: 'COMPLIANCE', days: 1 } } as const;
    const enable = () => sites.client('a').changeBucket(bucket, { objectLock });
    sites.cutOff('c');
    await expect(enable()).rejects.toThrow('site c does not answer');
    expect((await sites.store('a').headBucket(bucket)).objectLock).toBeUndefined();
    sites.heal();
    await sites.settled('a', 'b', 'c');
    await enable();
    for (const site of 'abc') expect((await sites.store(site).headBucket(bucket)).objectLock).toEqual(objectLock);
    await sites.write('a', 'key');
    await sites.settled('a', 'b', 'c');
    const { versionId } = await sites.store('a').head(bucket, 'key');
    sites.cutOff('a');
    await sites.replication('b').takeOver(bucket, { force: true });
    await sites.replication('c').stopReplicating(bucket, { force: true });
    for (const site of 'bc')
      await expect(sites.client(site).delete(bucket, 'key', { versionId })).rejects.toMatchObject(locked);
  }));

test('the home has every removal of a writer before it can lock a version', () =>
  tellRoles(multiPrimary, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
    for (let at = 0; at < 30; at++) await sites.write('a', `${at}`);
    await sites.settled('a', 'b', 'c');
    const enabling = sites.client('a').changeBucket(bucket, { objectLock: {} });
    let removed = 0;
    const removing = (async () => {
      for (; ; removed++, await sites.clock.sleep(20)) {
        const { versionId } = await sites.store('b').head(bucket, `${removed}`);
        await sites.client('b').delete(bucket, `${removed}`, { versionId });
      }
    })().catch((error: unknown) => error);
    await enabling;
    const keys = sites.keys('a');
    expect(await removing).toMatchObject({ code: 'site.not_home' });
    expect([removed > 0, keys.length]).toEqual([true, 30 - removed]);
  }));

test('a writer that is cut off adds versions and delete markers, but removes nothing', () =>
  tellRoles(multiPrimary, async (sites) => {
    const { version, lock } = await begin(sites);
    sites.cutOff('b');
    await lock('a', hold);
    await expect(sites.client('b').delete(bucket, 'key', version)).rejects.toMatchObject({ code: 'site.not_home' });
    await sites.write('b', 'key', 'newer');
    await sites.client('b').delete(bucket, 'key');
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect((await sites.store('b').head(bucket, 'key', version)).lock).toMatchObject(hold);
  }));

test.each(['deletes', 'tags', 'ignores'])(
  'a rejoin keeps a lock that the new home lacks, if that %s the version',
  (act) =>
    tellRoles({}, async (sites) => {
      const { version, lock } = await begin(sites);
      sites.cutOff('a');
      await lock('a', hold);
      await sites.replication('b').takeOver(bucket, { force: true });
      if (act === 'deletes') await sites.client('b').delete(bucket, 'key', version);
      if (act === 'tags') await sites.client('b').changeObject(bucket, 'key', { tags: { a: 'b' } });
      // An answer that is still on its way would bring the lock to site c.
      await sites.clock.sleep(2_000);
      sites.heal();
      expect(await sites.stoppedIn('a')).toMatch(/a lock on a version of s3:\/\/.*\/key/);
      await sites.replication('a').rejoin(bucket);
      await sites.settled('a', 'b', 'c');
      expect(await sites.text('a', 'key', setAside)).toBe('key');
      const store = sites.store('a');
      await expect(store.delete(setAside, 'key', version)).rejects.toMatchObject(locked);
      await store.changeObject(setAside, 'key', { lock: { hasLegalHold: false } });
      await store.delete(setAside, 'key', version);
    }),
);

test('a copy that was independent keeps its own lock when it becomes a replica again', () =>
  tellRoles({}, async (sites) => {
    const { version, lock } = await begin(sites);
    await sites.replication('a').replicate(bucket, { sites: ['a', 'c'] }, { force: true });
    await sites.separate('b');
    await lock('b', hold);
    await sites.client('a').delete(bucket, 'key', version);
    await sites.replication('a').replicate(bucket, { sites: ['a', 'b', 'c'] }, { force: true });
    await sites.stoppedIn('b');
    await sites.replication('b').rejoin(bucket);
    expect(await sites.unreplicated('b')).toEqual(['key']);
  }));

test('a replica that has missed the release of a hold follows the delete after a scan', () =>
  tellRoles({ limits: { maxLogChanges: 1 } }, async (sites) => {
    const { version, lock } = await begin(sites);
    await lock('a', hold);
    await sites.settled('a', 'b', 'c');
    sites.cutOff('b');
    const { scans } = sites;
    await lock('a', { hasLegalHold: false });
    await sites.client('a').delete(bucket, 'key', version);
    for (let at = 0; at < 4; at++) await sites.clock.sleep(3000).then(() => sites.write('a', 'other'));
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect([sites.keys('b').includes('key'), sites.scans > scans]).toEqual([false, true]);
  }));

test('a home whose clock is set forward cannot end compliance retention in a replica', () =>
  tellRoles({}, async (sites) => {
    const { version, compliance, lock } = await begin(sites);
    await lock('a', compliance);
    await sites.settled('a', 'b', 'c');
    sites.site('a').clockErrorMs = 2 * dayMs;
    await sites.client('a').delete(bucket, 'key', version);
    expect(await sites.stoppedIn('b')).toContain('Check the clocks');
    await sites.replication('b').rejoin(bucket);
    expect([await sites.unreplicated('b'), sites.keys('c')]).toEqual([['key'], ['key']]);
    sites.site('c').clockErrorMs = 2 * dayMs;
    await sites.settled('a', 'b', 'c');
  }));

test('a writer that waits for the end of a retention is not told to rejoin, which it cannot do', () =>
  tellRoles(multiPrimary, async (sites) => {
    const { version, compliance, lock } = await begin(sites);
    await lock('a', compliance);
    await sites.settled('a', 'b', 'c');
    sites.site('a').clockErrorMs = 2 * dayMs;
    await sites.client('a').delete(bucket, 'key', version);
    expect(await sites.stoppedIn('b')).not.toContain('rejoin');
    expect((await sites.status('b')).links.flatMap(({ remedy }) => remedy ?? [])).toEqual([]);
    for (const site of 'bc') sites.site(site).clockErrorMs = 2 * dayMs;
    await sites.settled('a', 'b', 'c');
  }));
