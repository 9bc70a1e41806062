/** Planned moves, forced and automatic failover, the standby, and `readsLatest` in a primary-replica bucket. */
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { judgeLinks } from '../../../src/features/sites/admin/link-problems.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { type ReplicatedBucket, readCompleteMs } from '../../../src/store/catalog/replicated.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const force = { force: true };
const unreachable = { code: 'site.unreachable' };
const automatic = { standby: 'b', readsLatest: true, failsOverAutomatically: true };

describe('a planned move', () => {
  test('loses no write and needs no scan, also on the way back', () =>
    tellRoles({ roles: { standby: 'b' } }, async (sites) => {
      const { scans } = sites;
      // A move waits only briefly for the third site.
      sites.network.slowRate = 0;
      for (const [from, to] of ['ab', 'bc', 'ca'].map((pair) => pair.split('') as [string, string])) {
        await sites.write(from, `before ${to}`);
        expect(await sites.replication(to).takeOver(bucket)).toMatchObject({ kind: 'planned', from, to });
        await expect(sites.write(from, 'refused')).rejects.toMatchObject({ code: 'site.not_home' });
        await sites.write(to, `after ${to}`);
        await sites.settled('a', 'b', 'c');
      }
      expect([sites.keys('b').length, sites.scans, (await sites.status('a')).epoch]).toEqual([6, scans, 0]);
    }));

  test.each(['log', 'scan'])('keeps the tombstones for a replica that is down (the new home got them by %s)', (way) =>
    tellRoles({ limits: { keepTombstonesMs: 0 } }, async (sites) => {
      await sites.write('a', 'deleted');
      await sites.settled('a', 'b', 'c');
      sites.site('c').crash();
      if (way === 'scan') await sites.replication('a').replicate(bucket, { sites: ['c'] }, { force: true });
      await sites.client('a').delete(bucket, 'deleted');
      if (way === 'scan') {
        await sites.separate('b');
        await sites.client('b').delete(bucket, 'deleted');
        await sites.replication('a').replicate(bucket, { sites: ['b', 'c'] });
      }
      await sites.clock.sleep(4_000);
      await sites.replication('b').takeOver(bucket);
      await sites.site('c').start();
      await sites.settled('a', 'b', 'c');
      expect(sites.keys('c')).toEqual([]);
    }),
  );

  test('is cancelled if the old home crashes in the middle', () =>
    tellRoles({}, async (sites) => {
      sites.network.isolated.add('c');
      const moving = sites.replication('b').takeOver(bucket);
      while (sites.history.stateOf(sites.home).bucket?.sites?.hold !== 'moving') await sites.clock.sleep(1);
      sites.home.crash();
      await expect(moving).rejects.toMatchObject(unreachable);
      await sites.home.start();
      await sites.until('writes continue', async () => (await sites.status('a')).hold === undefined);
      await sites.write('a', 'key');
    }));
});

describe('a forced failover', () => {
  test('needs force, fences the old home, and lists exactly what that had not replicated', () =>
    tellRoles({}, async (sites) => {
      for (const key of ['kept', 'deleted', 'overwritten']) await sites.write('a', key);
      await sites.settled('a', 'b', 'c');
      sites.cutOff('a');
      await sites.write('a', 'lost');
      await sites.write('a', 'overwritten', 'old home');
      await sites.client('a').delete(bucket, 'deleted');
      await expect(sites.replication('b').takeOver(bucket)).rejects.toThrow('add --force');
      expect(await sites.replication('b').previewTakeOver(bucket)).toMatchObject({ kind: 'forced', isLossless: false });
      await sites.replication('b').takeOver(bucket, force);
      await sites.write('b', 'new');
      sites.heal();
      expect(await sites.stoppedIn('a')).toContain('copyset bucket rejoin runs');
      await expect(sites.write('a', 'refused')).rejects.toMatchObject({ code: 'site.not_home' });
      await expect(sites.replication('a').previewTakeOver(bucket)).rejects.toThrow('copyset bucket rejoin runs');
      await sites.replication('a').rejoin(bucket);
      expect(await sites.unreplicated('a')).toEqual(['-deleted', 'lost', 'overwritten']);
      expect(await sites.replication('a').takeOver(bucket)).toMatchObject({ kind: 'planned' });
      await sites.settled('a', 'b', 'c');
      expect(sites.keys('a')).toEqual(['deleted', 'kept', 'new', 'overwritten']);
      expect(await sites.text('a', 'overwritten')).toBe('overwritten');
    }));

  test('to the standby stops the watermarks of the sites that have not heard of it', () =>
    tellRoles({ roles: { standby: 'b' } }, async (sites) => {
      const startMs = sites.clock.wallMs();
      await sites.clock.sleep(15_000);
      sites.cutOff('b');
      await sites.replication('b').takeOver(bucket, force);
      await sites.write('b', 'new');
      const writtenMs = sites.clock.wallMs();
      await sites.clock.sleep(15_000);
      expect((await sites.status('c')).links[0]?.watermarkMs).toBeLessThan(writtenMs);
      for (const site of 'ac') {
        const { kv } = present(sites.site(site).running, 'a site').context;
        const completeMs = await readCompleteMs(kv, (await findBucket(kv, bucket)).record as ReplicatedBucket, {});
        expect(completeMs).toBeGreaterThan(startMs);
        expect(completeMs).toBeLessThan(writtenMs);
      }
    }));

  test('that has not happened leaves a replica in sync, and its watermark follows when the standby is back', () =>
    tellRoles({ roles: { standby: 'b' } }, async (sites) => {
      await sites.clock.sleep(15_000);
      sites.cutOff('b');
      await sites.clock.sleep(16 * 60_000);
      const judge = async () =>
        judgeLinks([await sites.status('c')], { group: { self: 'c', sites: [] }, nowMs: sites.clock.wallMs() });
      expect((await judge()).degradation).toBe('the standby b confirms nothing');
      sites.heal();
      await sites.clock.sleep(30_000);
      expect((await judge()).issues).toEqual([]);
    }));

  test('keeps what only another survivor has received', () =>
    tellRoles({}, async (sites) => {
      sites.cutOff('b');
      await sites.write('a', 'only in c');
      await sites.settled('a', 'c');
      sites.home.crash();
      sites.heal();
      expect(await sites.replication('b').takeOver(bucket, force)).toMatchObject({ kind: 'forced', via: 'c' });
      expect([(await sites.status('b')).home, sites.keys('b')]).toEqual(['b', ['only in c']]);
    }));

  test('by two sites at once ends with one home, and the writes of the other are set aside', () =>
    tellRoles({}, async (sites) => {
      for (const site of 'abc') sites.cutOff(site);
      for (const site of 'bc') {
        await sites.replication(site).takeOver(bucket, force);
        await sites.write(site, `in ${site}`);
      }
      // Site a stays away, because it could copy the losing site first, and would then need a rejoin as well.
      sites.heal();
      sites.cutOff('a');
      await sites.stoppedIn('c');
      await sites.replication('c').rejoin(bucket);
      sites.heal();
      await sites.settled('a', 'b', 'c');
      expect([sites.keys('a'), await sites.unreplicated('c')]).toEqual([['in b'], ['in c']]);
    }));

  test('repairs a restored home, which has decided nothing since its start', () =>
    tellRoles({}, async (sites) => {
      const restore = await sites.backUp('a');
      await sites.write('a', 'commit', 'first', { ifNoneMatch: '*' });
      await sites.settled('a', 'b', 'c');
      await restore();
      await expect(sites.write('a', 'commit', 'second', { ifNoneMatch: '*' })).rejects.toThrow('was restored');
      expect((await sites.status('a')).problem).toContain('copyset failover --from a --force');
      await sites.replication('b').takeOver(bucket, force);
      await sites.settled('a', 'b', 'c');
      expect(await sites.text('a', 'commit')).toBe('first');
    }));
});

describe('a standby', () => {
  test('has every acknowledged write, and is never given up (minio#10780)', () =>
    tellRoles({ roles: { standby: 'b' } }, async (sites) => {
      await sites.write('a', 'acknowledged');
      expect(sites.keys('b')).toEqual(['acknowledged']);
      await sites.settled('a', 'b', 'c');
      sites.cutOff('b');
      await expect(sites.write('a', 'unknown')).rejects.toMatchObject(unreachable);
      await sites.clock.sleep(60_000);
      await expect(sites.write('a', 'unknown', '', { ifNoneMatch: '*' })).rejects.toMatchObject(unreachable);
      await expect(sites.client('a').delete(bucket, 'missing')).rejects.toMatchObject(unreachable);
      expect(sites.keys('c')).toEqual(['acknowledged']);
      expect((await sites.status('b')).problem).toContain('without an arbiter it cannot tell');
      await sites.replication('a').replicate(bucket, { standby: null }, { force: true });
      await sites.write('a', 'asynchronous');
    }));

  test('takes over by itself, and the old home serves nothing stale and returns as the standby', () =>
    tellRoles({ roles: automatic }, async (sites) => {
      await sites.write('a', 'key', 'first');
      await sites.clock.sleep(2_000);
      sites.cutOff('a');
      await expect(sites.write('a', 'unacknowledged')).rejects.toMatchObject(unreachable);
      await sites.until('site b is the home', async () => (await sites.status('b')).home === 'b', 15_000);
      await sites.write('b', 'key', 'second');
      await expect(sites.text('a', 'key')).rejects.toMatchObject(unreachable);
      expect((await sites.status('b')).standby).toEqual({ site: 'a', state: 'behind' });
      sites.heal();
      await sites.settled('a', 'b', 'c');
      expect([await sites.text('a', 'key'), await sites.unreplicated('a')]).toEqual(['second', ['unacknowledged']]);
    }));

  test('does not take over if only the link is cut, if only the arbiter is down, or after it was dismissed', () =>
    tellRoles({ roles: automatic }, async (sites) => {
      sites.withoutArbiter.add('a');
      await sites.clock.sleep(20_000);
      await sites.write('a', 'without arbiter');
      await expect(sites.replication('a').replicate(bucket, { standby: null })).rejects.toThrow('The arbiter cannot');
      sites.heal();
      await sites.clock.sleep(2_000);
      sites.network.isolated.add('b');
      await sites.clock.sleep(20_000);
      await sites.replication('a').replicate(bucket, { standby: null }, { force: true });
      sites.home.crash();
      await sites.clock.sleep(20_000);
      expect((await sites.status('b')).home).toBe('a');
    }));
});

test('with readsLatest, a replica reads what the home has just acknowledged, or fails', () =>
  tellRoles({ roles: { readsLatest: true } }, async (sites) => {
    await sites.write('a', 'key');
    expect(await sites.text('c', 'key')).toBe('key');
    sites.cutOff('c');
    await expect(sites.text('c', 'key')).rejects.toMatchObject(unreachable);
  }));

test.each<[string, string, (sites: RolesStory, site: string) => Promise<unknown>]>([
  ['latestCheckpoint', 'c', (sites, site) => sites.checkpointsAt(site).latestCheckpoint(bucket, 'run/')],
  ['listCheckpoints', 'c', (sites, site) => sites.checkpointsAt(site).listCheckpoints(bucket, { prefix: '' })],
  ['checkpointProgress', 'c', (sites, site) => sites.checkpointsAt(site).checkpointProgress(bucket, 'run/1')],
  ['commitCheckpoint', 'a', (sites) => sites.checkpointsAt('a').commitCheckpoint(bucket, { path: 'run/1', step: 1 })],
  ['listLocks', 'a', (sites, site) => sites.client(site).listLocks(bucket, { prefix: '', after: '', limit: 1 })],
])('with readsLatest, %s fails once site %s is cut off', (_, site, ask) =>
  tellRoles({ roles: { standby: 'b', readsLatest: true } }, async (sites) => {
    await sites.write('a', 'run/1');
    await sites.checkpointsAt('a').commitCheckpoint(bucket, { path: 'run/1', step: 1 });
    await sites.settled('a', 'b', 'c');
    await ask(sites, site);
    sites.cutOff(site);
    await expect(ask(sites, site)).rejects.toMatchObject(unreachable);
  }),
);

test.each(['change', 'commit'])('a replica with unseen writes names its own latest checkpoint, until a %s', (kind) =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    const replica = sites.checkpointsAt('b');
    const forwarded = (...keys: string[]) => sites.replication('b').awaitForwarded({ bucket, site: 'a', keys });
    await sites.write('a', 'run/1');
    await sites.checkpointsAt('a').commitCheckpoint(bucket, { path: 'run/1', step: 1 });
    await sites.settled('a', 'b');
    sites.cutOff('b');
    for (const key of ['run/10', 'run/log']) await sites.write('a', key);
    const { key } = await sites.checkpointsAt('a').commitCheckpoint(bucket, { path: 'run/10', step: 10 });
    await forwarded('run/10', 'run/log');
    expect(await replica.latestCheckpoint(bucket, 'run/')).toMatchObject({ checkpoint: { step: 1 } });
    expect(await replica.listCheckpoints(bucket, { prefix: '' })).toMatchObject({ checkpoints: [{ step: 1 }] });
    expect(await replica.checkpointProgress(bucket, 'run/1')).toMatchObject({ checkpoint: { step: 1 } });

    if (kind === 'change') await sites.client('a').delete(bucket, 'run/1');
    await forwarded(kind === 'change' ? 'run/1' : key);
    await expect(replica.latestCheckpoint(bucket, 'run/')).rejects.toMatchObject(unreachable);
    await expect(replica.listCheckpoints(bucket, { prefix: '' })).rejects.toMatchObject(unreachable);
    if (kind === 'change')
      await expect(replica.checkpointProgress(bucket, 'run/1')).rejects.toMatchObject({ code: 'site.not_home' });
    sites.heal();
    await sites.settled('a', 'b');
    expect(await replica.latestCheckpoint(bucket, 'run/')).toMatchObject({ checkpoint: { step: 10 } });
  }),
);
