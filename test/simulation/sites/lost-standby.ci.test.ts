/** Sites that answer but cannot store, and homes that have lost their standby. */
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { type RolesStory, tellRoles, writesSetOfA } from './roles-story.ts';
import { bucket } from './world.ts';

const force = { force: true };
const manual = { replicas: ['b'], roles: { standby: 'b' } };
const automatic = { replicas: ['b'], roles: { standby: 'b', failsOverAutomatically: true } };
const create = { ifNoneMatch: '*' } as const;
const unreachable = { code: 'site.unreachable' };
/** The data of such a write crosses the link before its commit. */
const large = 'x'.repeat(70_000);

const standbyState = async (sites: RolesStory, site = 'a') => (await sites.status(site)).standby?.state;

/** Lets all volumes of a site fail or work again, as its checks of the disks would find them. */
function setVolumes(sites: RolesStory, name: string, state: 'failed' | 'working'): void {
  const { disks, running } = sites.site(name);
  for (const [id, volume] of disks.volumes) {
    volume.fail(state === 'failed' ? new CopysetError('disk.io', 'the disk has failed') : undefined);
    present(running?.storage.registry.get(id), 'the volume').isOffline = state === 'failed';
  }
}

describe('a site without volumes', () => {
  test('is not a ready standby, and cannot be made the home', () =>
    tellRoles(manual, async (sites) => {
      setVolumes(sites, 'b', 'failed');
      expect(await sites.stoppedIn('b')).toContain('Site b cannot store bucket runs');
      await sites.until('the standby is not ready', async () => (await standbyState(sites)) !== 'ready');
      await expect(sites.write('a', 'empty', '')).rejects.toMatchObject(unreachable);
      await expect(sites.replication('b').takeOver(bucket, force)).rejects.toThrow('too few of its volumes work');
      setVolumes(sites, 'b', 'working');
      await sites.settled('a', 'b');
    }));

  test('does not take over by itself', () =>
    tellRoles(automatic, async (sites) => {
      await sites.clock.sleep(2_000);
      sites.home.crash();
      setVolumes(sites, 'b', 'failed');
      await sites.clock.sleep(30_000);
      expect((await sites.status('b')).home).toBe('a');
    }));

  test('is replaced as the home, and writes do not wait for it', () =>
    tellRoles(automatic, async (sites) => {
      await sites.write('a', 'before');
      await sites.clock.sleep(2_000);
      setVolumes(sites, 'a', 'failed');
      await sites.until('the failover', async () => (await sites.status('b')).home === 'b', 10_000);
      await sites.clock.sleep(30_000);
      expect(await standbyState(sites, 'b')).toBe('behind');
      await sites.write('b', 'after');
      expect(await sites.text('b', 'before')).toBe('before');
    }));

  test('does not release its standby', () =>
    tellRoles(automatic, async (sites) => {
      sites.site('b').crash();
      setVolumes(sites, 'a', 'failed');
      await sites.clock.sleep(30_000);
      expect(await standbyState(sites)).toBe('ready');
    }));
});

describe('the home', () => {
  const losses: Record<string, (sites: RolesStory) => void> = {
    'is dead': (sites) => sites.site('b').crash(),
    'is behind a black hole': ({ network }) => {
      network.isBlackHole = true;
      network.isolated.add('b');
    },
    'cannot call it': ({ network }) => void network.blockedCalls.add('b>a'),
    'has no volumes': (sites) => setVolumes(sites, 'b', 'failed'),
    'is full': (sites) => {
      for (const volume of sites.site('b').disks.volumes.values()) volume.setCapacity(0);
    },
  };

  describe.each([
    ['small', 'x'],
    ['large', large],
  ])('acknowledges a %s write within 20 s', (_, text) => {
    test.each(Object.entries(losses))('if the standby %s', (_, lose) =>
      tellRoles(automatic, async (sites) => {
        lose(sites);
        const beganMs = sites.time.nowMs;
        await sites.write('a', 'key', text);
        expect(sites.time.nowMs - beganMs).toBeLessThan(20_000);
        await sites.clock.sleep(10_000);
        expect(await standbyState(sites)).toBe('behind');
      }),
    );
  });

  test('releases the standby of an idle bucket, which gets ready again by itself', () =>
    tellRoles(automatic, async (sites) => {
      sites.site('b').crash();
      await sites.until('the release', async () => (await standbyState(sites)) === 'behind', 12_000);
      await sites.write('a', 'key');
      await sites.site('b').start();
      await sites.settled('a', 'b');
      expect(sites.keys('b')).toEqual(['key']);
    }));

  test('keeps a standby that is slow, or that is away for a moment', () =>
    tellRoles(automatic, async (sites) => {
      sites.network.bytesPerSecond = 1_000;
      await sites.write('a', 'slow', Buffer.from(sites.random.bytes(20_000)).toString('hex'));
      expect(sites.keys('b')).toEqual(['slow']);
      sites.site('b').crash();
      const writing = sites.write('a', 'waits');
      await sites.clock.sleep(3_000);
      await sites.site('b').start();
      await writing;
      expect(sites.keys('b')).toEqual(['slow', 'waits']);
    }));

  test('keeps waiting if it was told to, and a change of that needs force', () =>
    tellRoles({ ...automatic, roles: { ...automatic.roles, keepsLostStandby: true } }, async (sites) => {
      sites.site('b').crash();
      await sites.clock.sleep(30_000);
      await expect(sites.write('a', 'key')).rejects.toMatchObject(unreachable);
      const release = (options = {}) => sites.replication('a').replicate(bucket, { keepsLostStandby: false }, options);
      await expect(release()).rejects.toThrow('writes would go on without it');
      await release(force);
      await sites.write('a', 'key');
    }));

  test('does not release the standby if it was restored from an old copy', () =>
    tellRoles(automatic, async (sites) => {
      const restore = await sites.backUp('a');
      await sites.settled('a', 'b');
      await sites.write('a', 'commit', 'first', create);
      await sites.clock.sleep(3_000);
      sites.cutOff('b');
      await restore();
      await sites.clock.sleep(30_000);
      await expect(sites.write('a', 'commit', 'second', create)).rejects.toMatchObject(unreachable);
    }));
});

describe('a standby that is cut off from its home', () => {
  test('neither takes over nor promises a lossless failover once it was released', () =>
    tellRoles(automatic, async (sites) => {
      sites.cutOff('b');
      await sites.write('a', 'acknowledged');
      sites.home.crash();
      const isLossless = async () => (await sites.replication('b').previewTakeOver(bucket)).isLossless;
      expect([await standbyState(sites, 'b'), await isLossless()]).toEqual(['ready', false]);
      sites.heal();
      await sites.clock.sleep(30_000);
      expect([(await sites.status('b')).home, await isLossless()]).toEqual(['a', false]);
      expect((await sites.status('b')).problem).toContain('site a has gone on without site b');
    }));

  test('cannot be released once an operator has made it the home', () =>
    tellRoles(automatic, async (sites) => {
      await sites.clock.sleep(2_000);
      sites.network.isolated.add('b');
      expect(await sites.replication('b').takeOver(bucket, force)).toMatchObject({ isLossless: true });
      // The new home writes no heartbeat, so only its claim can stop the old home.
      sites.withoutArbiter.add('b');
      await sites.write('b', 'commit', 'b', create);
      await expect(sites.write('a', 'commit', 'a', create)).rejects.toMatchObject(unreachable);
      sites.heal();
      await sites.settled('a', 'b');
      expect(await sites.text('a', 'commit')).toBe('b');
    }));
});

test('an arbiter that fails every few seconds does not prevent a takeover', () =>
  tellRoles(automatic, async (sites) => {
    await sites.clock.sleep(2_000);
    sites.home.crash();
    for (let round = 0; round < 4; round++) {
      await sites.clock.sleep(4_000);
      sites.withoutArbiter.add('b');
      await sites.clock.sleep(2_000);
      sites.withoutArbiter.clear();
    }
    expect((await sites.status('b')).home).toBe('b');
  }));

describe('a claim whose site has not taken over', () => {
  /** Lets site b claim the bucket, and holds back the arbiter's answer until the result is called. */
  async function claimSlowly(sites: RolesStory): Promise<() => void> {
    const arbiter = present(sites.site('b').arbiter, 'the arbiter');
    const { commit } = arbiter;
    const [claimed, answered] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    await sites.clock.sleep(2_000);
    arbiter.commit = async (change) => {
      if (!writesSetOfA(change)) return await commit(change);
      arbiter.commit = commit;
      const result = await commit(change);
      claimed.resolve();
      await answered.promise;
      return result;
    };
    sites.cutOff('a');
    await claimed.promise;
    return answered.resolve;
  }

  test('is overwritten once that site has heard a higher count, and is useless from then on', () =>
    tellRoles(automatic, async (sites) => {
      const answer = await claimSlowly(sites);
      sites.heal();
      await sites.clock.sleep(5_000);
      expect((await sites.status('a')).problem).toBeUndefined();
      sites.network.isolated.add('b');
      await sites.write('a', 'commit', 'a', create);
      answer();
      await sites.clock.sleep(20_000);
      expect((await sites.status('b')).home).toBe('a');
    }));

  test('stays while that site is cut off, so that the home acknowledges nothing', () =>
    tellRoles(automatic, async (sites) => {
      const answer = await claimSlowly(sites);
      sites.withoutArbiter.clear();
      await sites.clock.sleep(20_000);
      await expect(sites.write('a', 'commit', 'a', create)).rejects.toMatchObject(unreachable);
      answer();
      await sites.until('the failover', async () => (await sites.status('b')).home === 'b');
      await sites.write('b', 'commit', 'b', create);
      sites.heal();
      await sites.settled('a', 'b');
      expect([await sites.text('a', 'commit'), await sites.unreplicated('a')]).toEqual(['b', ['commit']]);
    }));
});

describe('a home that is cut off', () => {
  const query = { prefix: '', delimiter: '', after: '', limit: 10 };
  const reads: Record<string, (sites: RolesStory) => Promise<unknown>> = {
    'a commit': (sites) => sites.text('a', 'commit'),
    'a delete': (sites) => sites.client('a').head(bucket, 'deleted'),
    'a listing': (sites) => sites.client('a').list(bucket, query),
  };

  test.each(Object.entries(reads))('does not show %s that its standby lacks', (_, read) =>
    tellRoles({ ...automatic, roles: { ...automatic.roles, keepsLostStandby: true } }, async (sites) => {
      for (const key of ['old', 'deleted']) await sites.write('a', key);
      await sites.clock.sleep(2_000);
      sites.network.isolated.add('a');
      await expect(sites.write('a', 'commit', 'a', create)).rejects.toMatchObject(unreachable);
      await expect(sites.client('a').delete(bucket, 'deleted')).rejects.toMatchObject(unreachable);
      await expect(read(sites)).rejects.toMatchObject(unreachable);
      expect(await sites.text('a', 'old')).toBe('old');
    }),
  );

  test('serves reads only until its lease ends, unless it reaches the arbiter', () =>
    tellRoles(automatic, async (sites) => {
      await sites.write('a', 'key');
      sites.cutOff('a');
      expect(await sites.text('a', 'key')).toBe('key');
      await expect(sites.text('a', 'missing')).rejects.toMatchObject({ code: 'not_found' });
      expect((await sites.client('a').list(bucket, query)).objects).toHaveLength(1);
      await sites.clock.sleep(2_000);
      await expect(sites.text('a', 'key')).rejects.toMatchObject(unreachable);
    }));
});
