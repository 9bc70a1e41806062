/** No command without `--force` weakens a guarantee, and no copy that was left behind accepts writes. */
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import type { RoleChange } from '../../../src/features/sites/replication.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { emptyDisks } from './site.ts';
import { bucket } from './world.ts';

const force = { force: true };
const create = { ifNoneMatch: '*' } as const;
const automatic = { standby: 'b', failsOverAutomatically: true };
const readOnly = { code: 'site.not_home', message: expect.stringContaining('is read-only') };

test.each<[RoleChange, string]>([
  [{ sites: ['b'] }, 'no longer be replicated to site c'],
  [{ standby: null }, 'can be lost with site a'],
  [{ suspendsStandby: true }, 'can be lost with site a'],
  [{ failsOverAutomatically: false }, 'no longer fail over by itself'],
  [{ readsLatest: false }, 'Reads could miss writes'],
])('the change %j is refused, and the message names the loss', (change, loss) =>
  tellRoles({ roles: { ...automatic, readsLatest: true } }, async (sites) => {
    const { epoch, sites: names, standby, readsLatest, failsOverAutomatically } = await sites.status('a');
    await expect(sites.replication().replicate(bucket, change)).rejects.toThrow(loss);
    expect(await sites.status('a')).toMatchObject({
      epoch,
      sites: names,
      standby,
      readsLatest,
      failsOverAutomatically,
    });
    await sites.replication().replicate(bucket, change, force);
  }),
);

test('a dropped copy is read-only until it is added again or separated', () =>
  tellRoles({}, async (sites) => {
    await sites.write('a', 'early');
    await sites.settled('a', 'b', 'c');
    await sites.replication().replicate(bucket, { sites: ['b'] }, force);
    await sites.dropped('c');
    await expect(sites.write('c', 'commit', 'c', create)).rejects.toMatchObject(readOnly);
    await expect(sites.client('c').delete(bucket, 'early')).rejects.toMatchObject(readOnly);
    expect(await sites.text('c', 'early')).toBe('early');

    await sites.write('a', 'commit', 'a', create);
    await sites.replication().replicate(bucket, { sites: ['b', 'c'] });
    await sites.settled('a', 'b', 'c');

    await sites.replication().stopReplicating(bucket, force);
    await sites.dropped('b');
    await expect(sites.write('b', 'own')).rejects.toMatchObject(readOnly);
    await sites.separate('c');
    await sites.write('c', 'own');
  }));

test.each(['a', 'b'])('--stop in site %s needs force while the bucket is replicated', (site) =>
  tellRoles({}, async (sites) => {
    await expect(sites.replication(site).stopReplicating(bucket)).rejects.toThrow('add --force');
    expect((await sites.status(site)).sites).toHaveLength(3);
  }),
);

test('force for a standby does not overrule an independent copy in another site', () =>
  tellRoles({ roles: { standby: 'b' } }, async (sites) => {
    await sites.replication('c').stopReplicating(bucket, force);
    await sites.write('c', 'own');
    await sites.replication().replicate(bucket, { standby: null }, force);
    await sites.write('c', 'still accepted');
  }));

describe('the removal of a site', () => {
  test('names its buckets, even those of which the asking site has no copy', () =>
    tellRoles({ roles: { sites: ['b'], standby: 'b' } }, async (sites) => {
      sites.home.crash();
      expect(await sites.replication('c').lossesWithout('a')).toEqual([expect.stringContaining('home of s3://runs')]);
      expect(await sites.replication('c').lossesWithout('b')).toEqual([
        expect.stringContaining('standby of s3://runs'),
      ]);
      expect(await sites.replication('b').lossesWithout('c')).toEqual([]);
    }));

  test('names a writer in every site, until the home has stopped it and collected its writes', () =>
    tellRoles({ roles: { sites: ['b'], isMultiPrimary: true } }, async (sites) => {
      const ask = () => Promise.all(['a', 'b', 'c'].map((site) => sites.replication(site).lossesWithout('b')));
      const losses = [expect.stringContaining('--no-multi-primary')];
      expect(await ask()).toEqual([losses, losses, losses]);
      expect(await sites.replication().lossesWithout('c')).toEqual([]);
      await sites.replication().replicate(bucket, { isMultiPrimary: false });
      expect(await ask()).toEqual([[], [], []]);
    }));

  test('leaves the buckets of a removed home without a writable copy, until one site takes over', () =>
    tellRoles({}, async (sites) => {
      sites.members.delete('a');
      await sites.dropped('a');
      await sites.clock.sleep(20_000);
      for (const site of ['a', 'b', 'c'])
        await expect(sites.write(site, 'commit', site, create)).rejects.toMatchObject({ code: 'site.not_home' });
      await expect(sites.replication('c').stopReplicating(bucket)).rejects.toThrow('add --force');
      await sites.replication('b').takeOver(bucket, force);
      await sites.write('b', 'commit', 'b', create);
      await sites.settled('b', 'c');
    }));

  test('takes the standby from a bucket only if it was forced', () =>
    tellRoles({ roles: { standby: 'b' } }, async (sites) => {
      sites.members.delete('b');
      await sites.clock.sleep(20_000);
      await expect(sites.write('a', 'key')).rejects.toMatchObject({ code: 'site.unreachable' });
      sites.forcedOut.push('b');
      await sites.until('the standby is gone', async () => (await sites.status('a')).standby === undefined);
      await sites.write('a', 'key');
    }));
});

describe('a suspended standby', () => {
  test('gets ready again by itself', () =>
    tellRoles({ roles: automatic }, async (sites) => {
      sites.site('b').crash();
      await sites.replication().replicate(bucket, { suspendsStandby: true }, force);
      await sites.write('a', 'unprotected');
      await sites.site('b').start();
      await sites.settled('a', 'b', 'c');
      expect((await sites.status('a')).standby).toEqual({ site: 'b', state: 'ready' });
    }));

  test('is refused in a home that is cut off from the arbiter, because the standby takes over', () =>
    tellRoles({ roles: automatic }, async (sites) => {
      sites.cutOff('a');
      const suspend = sites.replication().replicate(bucket, { suspendsStandby: true }, force);
      await expect(suspend).rejects.toThrow('both sites would accept writes');
    }));
});

test('a bucket that returns to its former home gets its former standby back, once that site answers', () =>
  tellRoles({ roles: { standby: 'b' } }, async (sites) => {
    await sites.write('a', 'key');
    sites.network.isolated.add('c');
    await sites.write('a', 'only in the standby');
    sites.home.crash();
    sites.heal();
    expect(await sites.replication('c').takeOver(bucket, force)).toMatchObject({ via: 'b' });
    await sites.home.start();
    await sites.settled('a', 'b', 'c');
    expect(await sites.status('a')).toMatchObject({ home: 'c', formerHome: 'a' });
    sites.site('b').crash();
    await expect(sites.replication().takeOver(bucket)).rejects.toThrow('site b would be its standby again');
    await sites.site('b').start();
    await sites.settled('a', 'b', 'c');
    await sites.replication().takeOver(bucket, { isOfSite: true });
    await sites.settled('a', 'b', 'c');
    expect(await sites.status('a')).toMatchObject({ formerHome: undefined, standby: { site: 'b', state: 'ready' } });
  }));

describe('after a restore', () => {
  async function forgetWrite(sites: RolesStory, site: string) {
    await sites.write('a', 'deleted');
    const restore = await sites.backUp(site);
    await sites.client('a').delete(bucket, 'deleted');
    await sites.write('a', 'acknowledged');
    await sites.settled('a', 'b');
    await sites.clock.sleep(3_000);
    return restore;
  }

  test('a standby does not call its failover lossless if the arbiter knows better', () =>
    tellRoles({ replicas: ['b'], roles: automatic }, async (sites) => {
      const restore = await forgetWrite(sites, 'b');
      sites.home.crash();
      await restore();
      expect((await sites.replication('b').previewTakeOver(bucket)).isLossless).toBe(false);
      await sites.replication('b').takeOver(bucket, force);
      await sites.home.start();
      expect(await sites.stoppedIn('a'), 'nothing is set aside without an operator').toContain('rejoin');
    }));

  test('a standby whose position has moved back is not ready until it has caught up', () =>
    tellRoles({ roles: { standby: 'b' } }, async (sites) => {
      // The home keeps its log for the site that is down, so the standby needs no scan.
      sites.site('c').crash();
      const restore = await sites.backUp('b');
      await sites.write('a', 'large', 'x'.repeat(20_000));
      await sites.settled('a', 'b');
      sites.network.bytesPerSecond = 100;
      await restore();
      await sites.until('site b knows', async () => (await sites.status('b')).standby?.state === 'arming', 20_000);
      sites.home.crash();
      expect((await sites.replication('b').previewTakeOver(bucket)).isLossless).toBe(false);
    }));

  test('a home serves no reads, from its first request on', () =>
    tellRoles({ replicas: ['b'] }, async (sites) => {
      await (await forgetWrite(sites, 'a'))();
      const refused = { code: 'site.not_home', message: expect.stringContaining('restored') };
      const query = { prefix: '', delimiter: '', after: '', limit: 10 };
      await expect(sites.text('a', 'deleted')).rejects.toMatchObject(refused);
      await expect(sites.text('a', 'acknowledged')).rejects.toMatchObject(refused);
      await expect(sites.client('a').list(bucket, query)).rejects.toMatchObject(refused);
    }));

  test('status does not call a standby ready while it is being filled again', () =>
    tellRoles({ replicas: ['b'], roles: { standby: 'b' } }, async (sites) => {
      await sites.write('a', 'large', 'x'.repeat(20_000));
      const b = sites.site('b');
      b.crash();
      b.disks = emptyDisks();
      sites.network.bytesPerSecond = 100;
      await b.start();
      await sites.until('site a knows', async () => (await sites.status('a')).standby?.state === 'arming', 20_000);
      expect((await sites.link('a')).state).toBe('scanning');
    }));
});

test('a node that has not noticed its new group yet serves no read from an incomplete copy', () =>
  tellRoles({ nodes: 2, roles: { sites: ['a', 'b'] } }, async (sites) => {
    await sites.write('a', 'key');
    sites.members.delete('c');
    sites.site('c').crash();
    await sites.site('c').start();
    await sites.clock.sleep(100);
    sites.members.add('c');
    await sites.replication().replicate(bucket, { sites: ['b', 'c'] });
    sites.cutOff('c');
    for (const node of present(sites.site('c').running, 'site c').nodes) {
      const store = node.guard(sites.store('c'));
      // The S3 API and the hub begin each request with this call.
      await store.headBucket(bucket);
      await expect(store.head(bucket, 'key')).rejects.toMatchObject({ code: 'site.not_home' });
    }
  }));
