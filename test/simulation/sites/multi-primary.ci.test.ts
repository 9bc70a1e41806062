/** Buckets in which every site accepts writes. */
import { expect, test } from 'vitest';
import { countRecords } from './checks.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const roles = { isMultiPrimary: true };
const notHome = { code: 'site.not_home' };
/** Every write over a version from a clock that is this far ahead gets the same stamp. */
const repeatsStampsMs = 3_600_000;

function untilNoTombstones(sites: RolesStory): Promise<void> {
  const isDone = () => [...sites.sites.values()].every((site) => countRecords(site, 'tombstone') === 0);
  return sites.until('all tombstones are dropped', isDone);
}

test('all sites write during a partition and end equal, and only the home decides conditions', () =>
  tellRoles({ roles }, async (sites) => {
    await sites.write('a', 'deleted');
    await sites.settled('a', 'b', 'c');
    for (const site of 'abc') sites.cutOff(site);
    for (const site of 'abc') await sites.write(site, 'key', site);
    await sites.client('c').delete(bucket, 'deleted');
    await expect(sites.write('b', 'commit', '', { ifNoneMatch: '*' })).rejects.toMatchObject(notHome);
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect(sites.keys('b')).toEqual(['key', 'key', 'key']);
  }));

test('two writers exchange changes while the home is down, and pass on what only one has received', () =>
  tellRoles({ roles }, async (sites) => {
    sites.cutOff('c');
    await sites.write('a', 'from a');
    await sites.settled('a', 'b');
    sites.home.crash();
    sites.heal();
    await sites.write('c', 'from c');
    await sites.settled('b', 'c');
    expect(sites.keys('c')).toEqual(['from a', 'from c']);
  }));

test('with readsLatest, a later write wins although the clock of the earlier one is ahead', () =>
  tellRoles({ roles: { ...roles, readsLatest: true } }, async (sites) => {
    sites.site('b').clockErrorMs = 600_000;
    await sites.write('b', 'key', 'earlier');
    await sites.write('c', 'key', 'later');
    expect(await sites.text('a', 'key')).toBe('later');
  }));

test('a new home knows every decision that has reached a survivor, and the old home cannot overwrite it', () =>
  tellRoles({ roles }, async (sites) => {
    sites.cutOff('b');
    await sites.write('a', 'commit', 'first', { ifNoneMatch: '*' });
    await sites.settled('a', 'c');
    sites.heal();
    sites.cutOff('a');
    await sites.replication('b').takeOver(bucket, { force: true });
    const second = sites.write('b', 'commit', 'second', { ifNoneMatch: '*' });
    await expect(second).rejects.toMatchObject({ code: 'precondition_failed' });
    await sites.write('a', 'commit', 'old home');
    sites.heal();
    await sites.stoppedIn('a');
    await sites.replication('a').rejoin(bucket);
    await sites.settled('a', 'b', 'c');
    expect([await sites.text('a', 'commit'), await sites.unreplicated('a')]).toEqual(['first', ['commit']]);
    expect(await sites.replication('a').takeOver(bucket)).toMatchObject({ kind: 'planned' });
  }));

test('a writer that is restored from before a dropped tombstone does not bring the version back', () =>
  tellRoles({ roles, limits: { keepTombstonesMs: 0, maxLogChanges: 2 } }, async (sites) => {
    await sites.write('a', 'deleted');
    await sites.settled('a', 'b', 'c');
    const restore = await sites.backUp('c');
    await sites.client('a').delete(bucket, 'deleted');
    await untilNoTombstones(sites);
    sites.cutOff('c');
    await restore();
    // The log of the restored site overflows, so it can no longer recognize the positions of the others.
    for (const key of 'uvwxyz') await sites.write('c', key).then(() => sites.clock.sleep(3_000));
    sites.heal();
    await sites.stoppedIn('c');
    expect(sites.keys('a')).toEqual([]);
    await sites.replication('c').rejoin(bucket);
    await sites.settled('a', 'b', 'c');
    expect(await sites.unreplicated('c')).toEqual(['deleted', 'u', 'v', 'w', 'x', 'y', 'z']);
  }));

test('a bucket becomes primary-replica again without losing the writes of the others', () =>
  tellRoles({ roles }, async (sites) => {
    sites.cutOff('c');
    await sites.write('c', 'key');
    const change = () => sites.replication('a').replicate(bucket, { isMultiPrimary: false });
    await expect(change()).rejects.toThrow('Site c may have writes');
    sites.heal();
    const written = ['key'];
    const writeUntilRefused = async () => {
      for (let key = 'key 0'; ; key = `key ${written.push(key)}`)
        await sites.write('b', key).then(() => sites.clock.sleep(5));
    };
    await Promise.all([change(), expect(writeUntilRefused()).rejects.toMatchObject(notHome)]);
    await sites.settled('a', 'b', 'c');
    expect(sites.keys('c')).toEqual(written.sort());
  }));

test('a restored writer that gives a new write the id of a forgotten one does not stay different', () =>
  tellRoles({ roles }, async (sites) => {
    sites.home.clockErrorMs = repeatsStampsMs;
    await sites.write('a', 'key');
    await sites.settled('a', 'b', 'c');
    const restore = await sites.backUp('c');
    await sites.write('c', 'key', 'forgotten');
    await sites.settled('a', 'b', 'c');
    sites.cutOff('c');
    await restore();
    await sites.write('c', 'key', 'new');
    sites.heal();
    await sites.stoppedIn('c');
    await sites.replication('c').rejoin(bucket);
    expect([await sites.text('c', 'key'), await sites.text('c', 'key', 'runs.unreplicated')]).toEqual([
      'forgotten',
      'new',
    ]);
  }));

test.each([
  { afterwards: 'goes on running', isRestored: false },
  { afterwards: 'loses its stamps', isRestored: true },
])('a second rejoin keeps what the first has set aside, if the site $afterwards', ({ isRestored }) =>
  tellRoles({ roles }, async (sites) => {
    sites.site('b').clockErrorMs = repeatsStampsMs;
    await sites.write('b', 'key');
    const restart = async () => {
      sites.home.crash();
      await sites.home.start();
    };
    const ids = [];
    for (const text of ['first', 'second']) {
      await sites.settled('a', 'b', 'c');
      await sites.replication('a').takeOver(bucket);
      await sites.settled('a', 'b', 'c');
      sites.cutOff('a');
      if (isRestored) await restart();
      await sites.write('a', 'key', text);
      ids.push(sites.history.stateOf(sites.home).versions[0]?.stamp);
      await sites.replication('b').takeOver(bucket, { force: true });
      await restart();
      sites.heal();
      await sites.stoppedIn('a');
      await sites.replication('a').rejoin(bucket);
    }
    expect(new Set(ids).size).toBe(isRestored ? 1 : 2);
    expect(await sites.unreplicated('a')).toEqual(['key', 'key']);
  }),
);

test('two writers that force a failover at the same moment do not wait for each other forever', () =>
  tellRoles({ roles }, async (sites) => {
    sites.home.crash();
    // Each site has heard from the other when its question to the old home times out.
    sites.network.isolated.add('a');
    sites.network.isBlackHole = true;
    sites.network.slowRate = 0;
    const failovers = ['b', 'c'].map((site) => sites.replication(site).takeOver(bucket, { force: true }));
    await sites.clock.sleep(1_000);
    sites.network.isolated.add('c');
    await Promise.allSettled(failovers);
    for (const site of 'bc') expect(await sites.status(site)).toMatchObject({ home: site, hold: 'taking-over' });
    sites.network.isolated.delete('c');
    await sites.settled('b', 'c');
    expect(await sites.status('b')).toMatchObject({ epoch: 1, hold: undefined });
    for (const site of 'bc') await sites.write(site, site);
  }));
