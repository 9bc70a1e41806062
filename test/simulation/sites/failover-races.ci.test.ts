/** Failovers that meet other changes of the sites, crashes and slow requests. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { CopysetError, toCopysetError } from '../../../src/base/errors.ts';
import { bodyOf } from '../../support/bodies.ts';
import { type RolesStory, tellRoles, writesSetOfA } from './roles-story.ts';
import { emptyDisks } from './site.ts';
import { bucket } from './world.ts';

const force = { force: true };
const automatic = { standby: 'b', readsLatest: true, failsOverAutomatically: true };
const create = { ifNoneMatch: '*' } as const;
const outcome = (work: Promise<unknown>) =>
  work.then(
    () => 'ok',
    (error: unknown) => `${toCopysetError(error).code}: ${toCopysetError(error).message}`,
  );
const rolesIn = (sites: RolesStory, site: string) => sites.history.stateOf(sites.site(site)).bucket?.sites;

test('a dismissed standby does not call its failover lossless', () =>
  tellRoles({ replicas: ['b'], roles: automatic }, async (sites) => {
    sites.cutOff('b');
    await sites.replication('a').replicate(bucket, { standby: null }, force);
    await sites.write('a', 'acknowledged');
    sites.home.crash();
    sites.heal();
    await sites.clock.sleep(20_000);
    expect((await sites.replication('b').previewTakeOver(bucket)).isLossless).toBe(false);
    await sites.replication('b').takeOver(bucket, force);
    await sites.home.start();
    await sites.clock.sleep(20_000);
    expect(sites.keys('a'), 'set aside without an operator').toEqual(['acknowledged']);
    expect((await sites.status('a')).links[0]?.state).toBe('stopped');
  }));

test('a late heartbeat does not keep a ready standby from taking over', () =>
  tellRoles({ replicas: ['b'], roles: automatic }, async (sites) => {
    await sites.replication('a').replicate(bucket, { standby: null, failsOverAutomatically: false }, force);
    const arbiter = present(sites.home.arbiter, 'the arbiter');
    const { commit } = arbiter;
    const late: Parameters<typeof commit>[0][] = [];
    // The earlier heartbeats arrive between the read and the write of the first one that finds the standby ready.
    arbiter.commit = async (change) => {
      if (rolesIn(sites, 'a')?.standby?.state !== 'ready') {
        late.push(change);
        throw new CopysetError('kv.unreachable', 'the arbiter has not answered');
      }
      for (const each of late.splice(0)) await commit(each);
      return await commit(change);
    };
    await sites.replication('a').replicate(bucket, automatic);
    await sites.until('the standby is ready', async () => (await sites.status('a')).standby?.state === 'ready');
    await sites.clock.sleep(300);
    sites.cutOff('a');
    await sites.until('failover', async () => (await sites.status('b')).home === 'b');
  }));

test('a replica that missed a move stays a replica when the former home is removed', () =>
  tellRoles({}, async (sites) => {
    sites.site('c').crash();
    await sites.replication('b').takeOver(bucket);
    sites.home.crash();
    sites.members.delete('a');
    await sites.write('b', 'commit', 'b', create);
    await sites.site('c').start();
    await sites.clock.sleep(20_000);
    expect(await outcome(sites.write('c', 'commit', 'c', create))).not.toBe('ok');
  }));

test('leaving out a writer that has unreplicated writes needs force', () =>
  tellRoles({ roles: { isMultiPrimary: true } }, async (sites) => {
    sites.cutOff('c');
    await sites.write('c', 'acknowledged');
    expect(await outcome(sites.replication('a').replicate(bucket, { sites: ['a', 'b'] }))).not.toBe('ok');
  }));

test('the end of multi-primary collects the writes of a site that becomes a writer during the command', () =>
  tellRoles({}, async (sites) => {
    const { network } = sites;
    sites.site('b').crash();
    sites.site('c').crash();
    await sites.replication('a').replicate(bucket, { isMultiPrimary: true });
    // The command waits for site b. Meanwhile site c becomes a writer, and the home cannot read its log.
    network.isBlackHole = true;
    network.blockedCalls.add('a>b');
    const ending = outcome(sites.replication('a').replicate(bucket, { isMultiPrimary: false }));
    await sites.site('c').start();
    await sites.until('site c writes', () => rolesIn(sites, 'c')?.ticket !== undefined);
    network.blockedCalls.add('a>c');
    await sites.write('c', 'acknowledged');
    expect(await ending).toContain('Site c may have writes that this site lacks');
    network.blockedCalls.clear();
    await sites.settled('a', 'c');
    expect(sites.keys('a')).toEqual(['acknowledged']);
  }));

test('a long upload that began before the standby was ready is not acknowledged after a failover', () =>
  tellRoles({}, async (sites) => {
    const store = sites.store('a');
    const [uploaded, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const put: typeof store.put = async (...args) => {
      await uploaded.promise;
      const result = await store.put(...args);
      await resumed.promise; // The node is paused after its commit. Another node runs the links.
      return result;
    };
    const object = { headers: { metadata: {} }, body: bodyOf(Buffer.from('a')) };
    const slow = outcome(
      sites
        .replication('a')
        .guard({ ...store, put })
        .put(bucket, 'commit', object, { condition: create }),
    );
    await sites.clock.sleep(100);
    await sites.replication('a').replicate(bucket, { standby: 'b' });
    await sites.settled('a', 'b', 'c');
    await sites.clock.sleep(3_000);
    sites.cutOff('a');
    uploaded.resolve();
    await sites.clock.sleep(500);
    expect(await sites.replication('b').takeOver(bucket, force)).toMatchObject({ isLossless: true });
    await sites.write('b', 'commit', 'b', create);
    sites.heal();
    await sites.settled('a', 'b', 'c');
    resumed.resolve();
    expect(await slow).not.toBe('ok');
  }));

test('a repeated completion does not acknowledge an object that was set aside', () =>
  tellRoles({ roles: automatic }, async (sites) => {
    const id = await sites.client('a').createUpload(bucket, 'big', { headers: { metadata: {} } });
    const upload = { bucket, key: 'big', id };
    const { etag } = await sites.client('a').putPart(upload, 1, bodyOf(Buffer.from('x')));
    const complete = () => outcome(sites.client('a').completeUpload(upload, { parts: [{ number: 1, etag }] }));
    await sites.clock.sleep(2_000);
    sites.cutOff('a');
    expect(await complete()).toContain('site.unreachable');
    await sites.until('failover', async () => (await sites.status('b')).home === 'b');
    sites.heal();
    await sites.settled('a', 'b', 'c');
    expect([sites.keys('b'), await sites.unreplicated('a')]).toEqual([[], ['big']]);
    expect(await complete(), 'in the replica').not.toBe('ok');
    await sites.replication('a').takeOver(bucket);
    // The upload was still open in site b, so the completion makes the object anew.
    expect([sites.keys('a'), await complete(), sites.keys('a')]).toEqual([[], 'ok', ['big']]);
    expect(await sites.text('b', 'big')).toBe('x');
  }));

test('a rebuilt writer does not take itself for restored', () =>
  tellRoles({ roles: { isMultiPrimary: true } }, async (sites) => {
    await sites.write('c', 'old');
    await sites.settled('a', 'b', 'c');
    const c = sites.site('c');
    c.crash();
    c.disks = emptyDisks();
    c.number = 4;
    await c.start();
    const acknowledged: string[] = [];
    for (let n = 0; n < 400; n++) {
      if ((await outcome(sites.write('c', `k${n}`))) === 'ok') acknowledged.push(`k${n}`);
      await sites.clock.sleep(20);
    }
    await sites.clock.sleep(30_000);
    expect((await sites.status('c')).links.map(({ state }) => state)).not.toContain('stopped');
    expect(acknowledged.filter((key) => !sites.keys('a').includes(key))).toEqual([]);
  }));

test('a home that answers but cannot hand over must be stopped first', () =>
  tellRoles({ roles: { ...automatic, keepsLostStandby: true } }, async (sites) => {
    sites.network.blockedCalls.add('a>b');
    expect(await outcome(sites.write('a', 'key'))).not.toBe('ok');
    await sites.clock.sleep(30_000);
    await expect(sites.replication('b').takeOver(bucket, force)).rejects.toThrow('stop site a');
  }));

async function crashDuringTakeover(sites: RolesStory) {
  const b = sites.site('b');
  const arbiter = b.arbiter as NonNullable<typeof b.arbiter>;
  const { commit } = arbiter;
  await sites.clock.sleep(2_000);
  arbiter.commit = async (change) => {
    const result = await commit(change);
    if (!writesSetOfA(change)) return result;
    arbiter.commit = commit;
    b.crash();
    return new Promise(() => result);
  };
  sites.cutOff('a');
  await sites.until('b has crashed', () => b.running === undefined);
  sites.heal();
}

test('a standby that crashed during its takeover does not depose a healthy home later', () =>
  tellRoles({ roles: automatic }, async (sites) => {
    await crashDuringTakeover(sites);
    const dismiss = sites.replication('a').replicate(bucket, { standby: null }, force);
    await expect(dismiss).rejects.toThrow('`copyset failover runs --force` here takes the bucket back');
    await expect(sites.replication('a').takeOver(bucket)).rejects.toThrow('add --force');
    await sites.replication('a').takeOver(bucket, force);
    await sites.write('a', 'commit', 'a', create);
    await sites.clock.sleep(60_000);
    sites.network.isolated.add('b');
    await sites.site('b').start();
    await sites.clock.sleep(20_000);
    expect((await sites.status('a')).home).toBe('a');
    expect(await outcome(sites.write('b', 'commit', 'b', create))).not.toBe('ok');
  }));

test('automatic failover works again with another standby', () =>
  tellRoles({ roles: automatic }, async (sites) => {
    await crashDuringTakeover(sites);
    await sites.replication('a').takeOver(bucket, force);
    await sites.replication('a').replicate(bucket, { standby: 'c' });
    await sites.settled('a', 'c');
    await sites.clock.sleep(20_000);
    sites.home.crash();
    await sites.clock.sleep(60_000);
    expect((await sites.status('c')).home).toBe('c');
  }));

test('an old home that was left out after a failover acknowledges no synchronous write', () =>
  tellRoles({ roles: automatic }, async (sites) => {
    await sites.clock.sleep(2_000);
    sites.cutOff('a');
    await sites.until('failover', async () => (await sites.status('b')).home === 'b');
    await sites.replication('b').replicate(bucket, { sites: ['b', 'c'], standby: 'c' }, force);
    await sites.write('b', 'commit', 'b', create);
    sites.heal();
    expect(rolesIn(sites, 'a')?.standby?.state).toBe('ready');
    expect(await outcome(sites.write('a', 'commit', 'a', create))).not.toBe('ok');
    await sites.dropped('a');
    await sites.write('b', 'the new home is not disturbed');
  }));

test.each([
  { what: 'the old home', hasHeardOfFailover: false },
  { what: 'the new home', hasHeardOfFailover: true },
])('an old home that was left out ignores the earlier roles of $what', ({ hasHeardOfFailover }) =>
  tellRoles({}, async (sites) => {
    sites.home.crash();
    if (!hasHeardOfFailover) sites.cutOff('c');
    await sites.replication('b').takeOver(bucket, force);
    if (hasHeardOfFailover) await sites.settled('b', 'c');
    sites.cutOff('c');
    await sites.replication('b').replicate(bucket, { sites: ['b', 'c'] }, force);
    await sites.home.start();
    await sites.dropped('a');
    sites.network.blockedCalls.add('b>c').add('c>b').add('a>b').add('b>a');
    sites.heal();
    await sites.clock.sleep(10_000);
    expect(rolesIn(sites, 'a')?.dropped).toMatchObject({ home: 'b' });
    sites.network.blockedCalls.clear();
    await sites.settled('b', 'c');
    await sites.clock.sleep(10_000);
    expect(await outcome(sites.write('a', 'key'))).toContain('site.not_home');
    await sites.replication('b').replicate(bucket, { sites: ['a', 'b', 'c'] });
    await sites.write('b', 'key');
    await sites.settled('a', 'b', 'c');
  }),
);

test('a standby that is removed from the group is released in the arbiter', () =>
  tellRoles({ roles: automatic }, async (sites) => {
    await sites.clock.sleep(2_000);
    sites.network.isolated.add('b');
    sites.members.delete('b');
    sites.forcedOut.push('b');
    sites.members.has = () => true; // Site b has not heard of its removal.
    await sites.clock.sleep(20_000);
    await sites.write('a', 'commit', 'a', create);
    expect(await outcome(sites.write('b', 'commit', 'b', create))).not.toBe('ok');
  }));

test('an old home cannot outrank a forced failover by a change of its roles', () =>
  tellRoles({ roles: { isMultiPrimary: true } }, async (sites) => {
    sites.cutOff('a');
    await sites.replication('b').takeOver(bucket, force);
    await sites.write('b', 'commit', 'b', create);
    await sites.replication('a').replicate(bucket, { isMultiPrimary: false }, force);
    sites.heal();
    await sites.clock.sleep(20_000);
    expect((await sites.status('b')).home).toBe('b');
  }));

test('readsLatest is refused while a replica cannot learn of it', () =>
  tellRoles({}, async (sites) => {
    await sites.write('a', 'key', 'old');
    await sites.settled('a', 'b', 'c');
    sites.cutOff('c');
    await expect(sites.replication('a').replicate(bucket, { readsLatest: true })).rejects.toThrow('site c');
  }));

test('a node that has lost the link to another one stops reporting the problem that a rejoin has solved', () =>
  tellRoles({ nodes: 2 }, async (sites) => {
    sites.cutOff('a');
    await sites.write('a', 'unreplicated');
    await sites.replication('b').takeOver(bucket, { force: true });
    sites.heal();
    await sites.stoppedIn('a');
    await sites.clock.sleep(3_000);
    await sites.replication('a').rejoin(bucket);
    await sites.settled('a', 'b', 'c');
    for (let checks = 0; checks < 200; checks++) {
      await sites.write('b', 'key');
      expect((await sites.status('a')).links.map(({ problem }) => problem)).toEqual([undefined]);
      await sites.clock.sleep(10);
    }
  }));

test('a failover that meets a running move does not advise stopping the healthy home', () =>
  tellRoles({}, async (sites) => {
    // The move waits a moment for the silent replica, and no slow call lets the second command miss that moment.
    sites.network.blockedCalls.add('a>c');
    sites.network.isBlackHole = true;
    sites.network.slowRate = 0;
    const first = sites.replication('b').takeOver(bucket);
    while (rolesIn(sites, 'a')?.hold !== 'moving') await sites.clock.sleep(1);
    expect(await outcome(sites.replication('b').takeOver(bucket))).toMatch(/is moving to another site; try again$/);
    await first;
  }));
