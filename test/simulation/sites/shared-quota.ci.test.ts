/** The quota of a bucket with automatic failover is one setting of its home and its standby. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { quotaUsage, requestQuota, setQuota } from '../../../src/store/catalog/quotas.ts';
import { linkCodec, linkKey, readLink } from '../../../src/store/catalog/replicated.ts';
import { changeQuota } from '../../../src/store/maintenance/pending-quotas.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const roles = { standby: 'b', failsOverAutomatically: true };
const automatic = { replicas: ['b'], roles };
const unit = 5_000;
const full = { code: 'request.too_large', details: { reason: 'quota' } };

const running = (sites: RolesStory, site: string) => present(sites.site(site).running, `site ${site}`);
const write = (sites: RolesStory, site: string, key: string) => sites.write(site, key, key.padEnd(unit));

function limit(sites: RolesStory, site: string, units: number | undefined): Promise<void> {
  const deps = { ...running(sites, site), store: sites.client(site) };
  return changeQuota(deps, { bucket, bytes: units && units * unit });
}

async function recordIn(sites: RolesStory, site: string) {
  return (await findBucket(running(sites, site).context.kv, bucket)).record;
}

/** Returns the quotas that are in force, in units. */
function quotas(sites: RolesStory, names = ['a', 'b']) {
  const inForce = async (site: string) => (await recordIn(sites, site)).quotaBytes;
  return Promise.all(names.map((site) => inForce(site).then((bytes) => bytes && bytes / unit)));
}

async function usedIn(sites: RolesStory, site: string) {
  return present(await quotaUsage(running(sites, site).context.kv, await recordIn(sites, site)), 'usage').bytes / unit;
}

function failedOver(sites: RolesStory): Promise<void> {
  return sites.until('the failover', async () => (await sites.status('b')).home === 'b');
}

async function setAutomatic(sites: RolesStory, failsOverAutomatically: boolean): Promise<void> {
  await sites.replication('a').replicate(bucket, { failsOverAutomatically }, { force: true });
  await sites.clock.sleep(2_000);
  await sites.settled('a', 'b');
}

test('the survivor enforces a quota that was set just before the home died', () =>
  tellRoles(automatic, async (sites) => {
    await write(sites, 'a', 'first');
    await sites.clock.sleep(2_000);
    await limit(sites, 'a', 2);
    sites.home.crash();
    expect(await quotas(sites, ['b'])).toEqual([2]);
    await failedOver(sites);
    await write(sites, 'b', 'second');
    await expect(write(sites, 'b', 'third')).rejects.toMatchObject(full);

    await limit(sites, 'b', 3);
    await sites.home.start();
    await sites.settled('a', 'b');
    expect(await quotas(sites)).toEqual([3, 3]);
    expect(await usedIn(sites, 'a')).toBe(2);
  }));

test('each change is in force in the standby at its answer, while clients write, and other replicas keep theirs', () =>
  tellRoles({ roles }, async (sites) => {
    await limit(sites, 'c', 7);
    const state = { isDone: false, written: 0 };
    const keepWriting = async () => {
      while (!state.isDone)
        await write(sites, 'a', `key-${state.written}`).then(
          () => state.written++,
          (error: unknown) => expect(error).toMatchObject({ code: 'busy' }),
        );
    };
    const writing = keepWriting();
    for (const units of [1_000, 900, 1_000, undefined, 800]) {
      await limit(sites, 'a', units);
      expect(await quotas(sites, ['a', 'b', 'c'])).toEqual([units, units, 7]);
    }
    state.isDone = true;
    await writing;
    expect(state.written).toBeGreaterThan(0);
    expect([await usedIn(sites, 'a'), await usedIn(sites, 'b')]).toEqual([state.written, state.written]);
  }));

test('only the home changes the quota, also after a planned move', () =>
  tellRoles(automatic, async (sites) => {
    await limit(sites, 'a', 2);
    await expect(limit(sites, 'b', undefined)).rejects.toThrow('change it in its home site a');
    await sites.replication('b').takeOver(bucket);
    await sites.settled('a', 'b');
    await expect(limit(sites, 'a', 5)).rejects.toThrow('change it in its home site b');
    expect(await quotas(sites)).toEqual([2, 2]);
    await limit(sites, 'b', undefined);
    expect(await quotas(sites)).toEqual([undefined, undefined]);
  }));

test('a home that is cut off acknowledges no quota, and gives it up when it returns', () =>
  tellRoles(automatic, async (sites) => {
    await sites.clock.sleep(2_000);
    sites.cutOff('a');
    await expect(limit(sites, 'a', 1)).rejects.toMatchObject({ code: 'site.unreachable' });
    await failedOver(sites);
    sites.heal();
    await sites.settled('a', 'b');
    expect(await quotas(sites)).toEqual([undefined, undefined]);
  }));

test.each([
  { way: 'the log', limits: {}, scans: 0 },
  { way: 'a scan', limits: { maxLogChanges: 2 }, scans: 1 },
])('a standby that was away gets the quota through $way, before it is ready, and refuses no write', (each) =>
  tellRoles({ ...automatic, limits: each.limits }, async (sites) => {
    const scans = sites.scans;
    sites.site('b').crash();
    for (const key of ['one', 'two', 'three']) await write(sites, 'a', key);
    await limit(sites, 'a', 1);
    await sites.clock.sleep(60_000);
    await sites.site('b').start();
    await sites.until('the standby is ready', async () => (await sites.status('a')).standby?.state === 'ready');
    expect(await quotas(sites)).toEqual([1, 1]);
    expect(await usedIn(sites, 'b')).toBe(3);
    expect(sites.scans - scans).toBe(each.scans);
  }),
);

test('a standby finishes a count that was left pending', () =>
  tellRoles(automatic, async (sites) => {
    await setAutomatic(sites, false);
    await write(sites, 'a', 'first');
    const { context } = running(sites, 'b');
    await requestQuota(context.kv, bucket, 2 * unit, context);
    await limit(sites, 'a', 2);
    await setAutomatic(sites, true);
    expect(await quotas(sites)).toEqual([2, 2]);
    expect(await usedIn(sites, 'b')).toBe(1);
  }));

test.each([
  { home: 5, standby: undefined, kept: 5 },
  { home: 5, standby: 9, kept: 5 },
  { home: 5, standby: 3, kept: 3 },
  { home: undefined, standby: 3, kept: 3 },
])('protection lifts neither the quota $home of the home nor the quota $standby of the standby', (each) =>
  tellRoles(automatic, async (sites) => {
    await setAutomatic(sites, false);
    for (const units of [1, each.home]) await limit(sites, 'a', units);
    await limit(sites, 'b', each.standby);
    await write(sites, 'a', 'first');
    expect(await quotas(sites)).toEqual([each.home, each.standby]);
    await setAutomatic(sites, true);
    expect(await quotas(sites)).toEqual([each.home, each.kept]);
    await limit(sites, 'a', each.home);
    expect(await quotas(sites)).toEqual([each.home, each.home]);
  }),
);

test('the standby of an upgraded pair gets a quota whose record its link has passed long ago', () =>
  tellRoles(automatic, async (sites) => {
    await limit(sites, 'a', 4);
    const [home, standby] = [running(sites, 'a').context, running(sites, 'b').context];
    await changeBucket(home.kv, bucket, (record) => ({ ...record, isQuotaShared: undefined }));
    await write(sites, 'a', 'first');
    // These changes leave the standby's records as the last release has stored them.
    const { id, sites: own } = await recordIn(sites, 'b');
    const link = present(await readLink(standby.kv, id, 'a', {}), 'the link');
    const manual = { ...present(own, 'the roles'), failsOverAutomatically: undefined };
    await changeBucket(standby.kv, bucket, (record) => ({ ...record, sites: manual }));
    await setQuota(standby.kv, bucket, undefined, standby);
    await changeBucket(standby.kv, bucket, (record) => ({ ...record, sites: own }));
    const value = linkCodec.encode({ ...link, hasComparedQuota: undefined });
    await standby.kv.commit({ put: [{ key: linkKey(id, 'a'), value }] });
    expect(await quotas(sites)).toEqual([4, undefined]);

    sites.site('b').crash();
    await sites.site('b').start();
    await sites.clock.sleep(2_000);
    expect(await quotas(sites)).toEqual([4, 4]);
    expect(await usedIn(sites, 'b')).toBe(1);
  }));

test('a home that is cut off does not reveal a quota that the failover will undo', () =>
  tellRoles(automatic, async (sites) => {
    await limit(sites, 'a', 3);
    await write(sites, 'a', 'first');
    sites.cutOff('a');
    await requestQuota(running(sites, 'a').context.kv, bucket, unit, { clock: sites.clock });
    expect(await quotas(sites)).toEqual([1, 3]);
    await expect(write(sites, 'a', 'second')).rejects.toMatchObject({ code: 'site.unreachable' });
  }));
