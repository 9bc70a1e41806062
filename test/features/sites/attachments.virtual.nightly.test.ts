/** Targets and edges move between the sites of a group. */
import { randomBytes } from 'node:crypto';
import { mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { Semaphore } from '../../../src/base/async/semaphore.ts';
import { Attachments } from '../../../src/features/sites/group/attachments/attachments.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, keysIn, statusOf, TestEdge } from '../../support/test-edge.ts';
import { caughtUp, Elsewhere, patiently, untilStatus, writeCredentials } from '../targets/support.ts';

vi.setConfig({ maxConcurrency: 3 });

const Bucket = 'models';
const force = { force: true };
/** The edge calls the sites at their own addresses. */
const direct = { upstream: undefined };

let elsewhere: Elsewhere;
beforeAll(async () => {
  elsewhere = await Elsewhere.start();
});
afterAll(() => elsewhere[Symbol.asyncDispose]());

const starts = vi.spyOn(Attachments.prototype, 'start');
const starting = new Semaphore('starts of sites', 1, 100);
const running = new Map<TestSite, Attachments>();
const at = (site: TestSite) => present(running.get(site), 'a site that was started');

/** The library does not export the parts of a server. So sites start one at a time, and the newest part is theirs. */
async function start(which: TestSite | string): Promise<TestSite> {
  using _ = await starting.acquire(1);
  if (typeof which !== 'string') await which.start();
  const site = typeof which === 'string' ? await TestSite.start(which, { volumes: 1 }) : which;
  running.set(site, starts.mock.contexts.at(-1) as Attachments);
  return site;
}

/** Starts east, which is the home of the bucket, and the other sites, which have replicas. */
async function startGroup<const Name extends string>(stack: AsyncDisposableStack, ...names: Name[]) {
  const east = stack.use(await start('east'));
  const others: TestSite[] = [];
  for (const name of names) others.push(stack.use(await start(name)));
  for (const site of others) await east.admit(site);
  await east.client().createBucket({ Bucket });
  await east.admin.replicateBucket({ bucket: Bucket, sites: names });
  return { east, ...(Object.fromEntries(others.map((site) => [site.name, site])) as Record<Name, TestSite>) };
}

async function put(site: TestSite, Key: string, Body: string | Buffer = Key): Promise<void> {
  await site.client().putObject({ Bucket, Key, Body });
  const status = async () => (await site.client().headObject({ Bucket, Key })).ReplicationStatus;
  await vi.waitFor(async () => expect(await status()).toBe('COMPLETED'), patiently);
}

/** Waits until the site knows that `hostingSite` has the target or edge. */
function known(site: TestSite, name: string, hostingSite: string) {
  const find = async () => (await at(site).list()).find((each) => each.name === name && each.site === hostingSite);
  return vi.waitFor(async () => present(await find(), `${name} of ${hostingSite} at ${site.name}`), patiently);
}

test.concurrent('targets follow a forced failover and return, and the old site stops when it is back', async ({
  expect,
}) => {
  await using stack = new AsyncDisposableStack();
  const { east, west } = await startGroup(stack, 'west');
  const places = { cloud: await elsewhere.bucket(), nas: elsewhere.directory() };
  const names = Object.keys(places);
  const expectCopies = async (site: TestSite, copies: Record<string, string>) => {
    for (const [name, place] of Object.entries(places)) {
      await caughtUp(site.admin, name);
      expect(await place.read()).toEqual(copies);
    }
  };
  for (const [name, { url }] of Object.entries(places))
    await east.admin.addTarget({ name, bucket: Bucket, url, deletes: true });
  await Promise.all([put(east, 'changed'), put(east, 'deleted')]);
  await expectCopies(east, { changed: 'changed', deleted: 'deleted' });
  const items = await Promise.all(names.map((name) => known(west, name, 'east')));

  await east.stop();
  await west.admin.takeOverBucket({ bucket: Bucket, force: true });
  for (const item of items) {
    await expect(at(west).take(item)).rejects.toThrow('must be forced');
    expect(await at(west).whyNot(item)).toBeUndefined();
    await at(west).take(item, force);
    await at(west).take(item);
  }
  await expectCopies(west, { changed: 'changed', deleted: 'deleted' });
  await west.client().putObject({ Bucket, Key: 'changed', Body: 'at west' });
  await west.client().deleteObject({ Bucket, Key: 'deleted' });
  await expectCopies(west, { changed: 'at west' });

  // East cannot hear of the move yet, but it is locked out of the directory.
  await west.stop();
  await start(east);
  await untilStatus(east.admin, 'nas', { state: 'unreachable' });
  await start(west);
  const moved = await Promise.all(names.map((name) => known(east, name, 'west')));
  expect(moved).toMatchObject([{ formerSite: 'east' }, { formerSite: 'east' }]);
  expect(await east.admin.listTargets({})).toEqual([]);

  await east.admin.takeOverBucket({ bucket: Bucket });
  await west.admin.limitTarget({ name: 'nas', bytesPerSecond: 1e9 });
  for (const item of moved) await at(east).take(item);
  expect(await west.admin.listTargets({})).toEqual([]);
  expect(await east.admin.listTargets({})).toMatchObject([{ name: 'cloud' }, { limitBytesPerSecond: 1e9 }]);
  expect(await at(east).list()).toEqual(items);
  await expectCopies(east, { changed: 'at west' });
  await put(east, 'changed', 'at east again');
  await expectCopies(east, { changed: 'at east again' });
});

test.concurrent('a moved target reports the copies of lost writes, keeps them, and claims no watermark', async ({
  expect,
}) => {
  await using stack = new AsyncDisposableStack();
  const { east, west } = await startGroup(stack, 'west');
  const places = Object.entries({ cloud: await elsewhere.bucket(), nas: elsewhere.directory() });
  for (const [name, { url, write }] of places) {
    await east.admin.addTarget({ name, bucket: Bucket, prefix: 'run/a', url, deletes: true });
    await write('run/other', 'foreign');
    await known(west, name, 'east');
  }
  await put(east, 'run/a/kept', 'kept');
  await west.stop();
  await east.client().putObject({ Bucket, Key: 'run/a/lost', Body: 'lost' });
  for (const [name] of places) await caughtUp(east.admin, name);
  await east.stop();
  await start(west);
  await west.admin.takeOverBucket({ bucket: Bucket, force: true });

  for (const [name, place] of places) {
    await at(west).take(await known(west, name, 'east'), force);
    await caughtUp(west.admin, name, { uncopiedObjects: 1 });
    expect((await west.admin.listTargets({})).find((each) => each.name === name)?.watermarkMs).toBeUndefined();
    expect(await Array.fromAsync(west.admin.listUncopied({ name }))).toMatchObject([{ key: 'run/a/lost' }]);
    expect(await place.read()).toEqual({ 'run/a/kept': 'kept', 'run/a/lost': 'lost', 'run/other': 'foreign' });
    await place.remove('run/a/lost');
    await west.admin.scanTarget({ name });
    await caughtUp(west.admin, name);
  }
});

/** Moves a target to west by force, after east has copied the `lost` keys to it, which west never receives. */
async function failOver(stack: AsyncDisposableStack, url: string, lost: readonly string[] = []): Promise<TestSite> {
  const { east, west } = await startGroup(stack, 'west');
  await east.admin.addTarget({ name: 'moved', bucket: Bucket, prefix: '', url, deletes: true });
  await known(west, 'moved', 'east');
  await put(east, 'kept');
  await west.stop();
  for (const Key of lost) await east.client().putObject({ Bucket, Key, Body: 'lost' });
  await caughtUp(east.admin, 'moved');
  await east.stop();
  await start(west);
  await west.admin.takeOverBucket({ bucket: Bucket, force: true });
  await at(west).take(await known(west, 'moved', 'east'), force);
  return west;
}

test.concurrent('a moved target ignores a path that is too long for a key', async () => {
  await using stack = new AsyncDisposableStack();
  const place = elsewhere.directory();
  await place.write(`${'directory/'.repeat(220)}file`, 'foreign');
  await caughtUp((await failOver(stack, place.url)).admin, 'moved');
});

test.concurrent('a moved target forgets a refused key when its object is deleted', async () => {
  await using stack = new AsyncDisposableStack();
  const west = await failOver(stack, (await elsewhere.bucket()).url.replace('?', '/folder?'));
  const Key = 'k'.repeat(1024);
  await west.client().putObject({ Bucket, Key, Body: 'refused' });
  await caughtUp(west.admin, 'moved', { uncopiedObjects: 1 });
  await west.client().deleteObject({ Bucket, Key });
  await caughtUp(west.admin, 'moved');
});

test.concurrent('a moved target finishes slow copies while its listing fails', async ({ expect }) => {
  await using stack = new AsyncDisposableStack();
  const { url, proxy, read } = await elsewhere.bucket();
  let listings = 0;
  proxy.decide = ({ target }) => (target.includes('list-type') && ++listings > 0 ? 'deny' : undefined);
  const west = await failOver(stack, url);
  await untilStatus(west.admin, 'moved', { state: 'unreachable' });
  const untilListing = (count: number) => vi.waitUntil(() => listings >= count, patiently);
  proxy.before = ({ method, target }) =>
    method === 'HEAD' && target.endsWith('/slow') ? untilListing(listings + 2) : undefined;
  await west.client().putObject({ Bucket, Key: 'slow', Body: 'slow' });
  await vi.waitFor(async () => expect(await read()).toHaveProperty('slow'), patiently);
  proxy.before = undefined;
  proxy.decide = () => undefined;
  await caughtUp(west.admin, 'moved');
});

test.concurrent('a moved target never mixes a lost checkpoint with its repetition', async ({ expect }) => {
  await using stack = new AsyncDisposableStack();
  const { url, proxy, read } = await elsewhere.bucket();
  const [shard, last] = ['run/step-1/shard', 'run/step-1/.metadata'];
  const west = await failOver(stack, url, [shard, last]);
  await caughtUp(west.admin, 'moved', { uncopiedObjects: 2 });
  await west.client().putObject({ Bucket, Key: shard, Body: 'again' });
  await caughtUp(west.admin, 'moved', { uncopiedObjects: 2 });
  expect(await read()).toMatchObject({ [shard]: 'lost', [last]: 'lost' });

  proxy.asked.length = 0;
  await west.client().putObject({ Bucket, Key: last, Body: 'again' });
  await vi.waitFor(async () => expect(await read()).toMatchObject({ [shard]: 'again', [last]: 'again' }), patiently);
  const changes = proxy.asked.filter(({ method, target }) => method !== 'HEAD' && target.includes('step-1'));
  expect(changes.map(({ method }) => method)).toEqual(['DELETE', 'PUT', 'PUT']);
});

test.concurrent('an edge finds its new upstream with its key, cache and pins, and never goes back by mistake', async ({
  expect,
}) => {
  await using stack = new AsyncDisposableStack();
  const { east, west } = await startGroup(stack, 'west');
  const weights = randomBytes(1_000_000);
  await put(east, 'v1/weights', weights);
  await using edge = await TestEdge.start(east.admin, 'paris', [Bucket], direct);
  expect((await edge.run('warmup', 's3://models/v1')).code).toBe(0);
  const item = await known(west, 'paris', 'east');

  await east.stop();
  await edge.restart();
  await expect.poll(() => edge.status.problems.join()).toContain('has not taken over');
  expect(edge.status.problems.join()).not.toContain('edge add');
  await west.admin.takeOverBucket({ bucket: Bucket, force: true });
  await at(west).take(item, force);
  await west.client().putObject({ Bucket, Key: 'at-west', Body: 'new' });
  await expect.poll(() => keysIn(edge.client(), Bucket)).toEqual(['at-west', 'v1/weights']);
  expect((await download(edge.client(), Bucket, 'v1/weights')).equals(weights)).toBe(true);
  expect(edge.status).toMatchObject({ state: 'connected', receivedBytes: 0, pins: [{ missingBytes: 0 }] });

  // East still believes that it is the upstream, and has the bucket as it was before the failover.
  await west.stop();
  await start(east);
  await expect.poll(() => edge.status.problems.join()).toContain('has not heard that edge paris has moved');
  expect(await keysIn(edge.client(), Bucket)).toEqual(['at-west', 'v1/weights']);

  await start(west);
  await at(east).take(await known(east, 'paris', 'west'));
  await east.admin.takeOverBucket({ bucket: Bucket });
  await west.stop();
  await east.client().deleteObject({ Bucket, Key: 'at-west' });
  await expect.poll(() => keysIn(edge.client(), Bucket)).toEqual(['v1/weights']);
  expect(edge.status).toMatchObject({ state: 'connected', pins: [{ missingBytes: 0 }] });
});

test.concurrent('an edge that was removed during the outage gets nothing from its old site', async ({ expect }) => {
  await using stack = new AsyncDisposableStack();
  const { east, west, north } = await startGroup(stack, 'west', 'north');
  await put(east, 'secret');
  await using edge = await TestEdge.start(east.admin, 'stolen', [Bucket], direct);
  const item = await known(west, 'stolen', 'east');
  await known(north, 'stolen', 'east');
  await edge.stop();
  await east.stop();
  await at(west).take(item, force);
  await known(north, 'stolen', 'west');
  await expect(west.admin.removeEdge({ name: 'stolen' })).rejects.toThrow('site east may still honor');
  await expect.poll(() => at(north).list()).toEqual([]);

  // The thief has never called west, and keeps trying east. East can only learn of the removal from north.
  await west.stop();
  await edge.restart({ upstream: edge.grant.addresses });
  await start(east);
  await expect.poll(() => edge.status.state).toBe('removed');
  expect(await statusOf(edge.client().getObject({ Bucket, Key: 'secret' }))).not.toBe(200);
  expect(await at(east).list()).toEqual([]);
});

test.concurrent('a site says why it cannot take a target or an edge, which then stays where it is', async ({
  expect,
}) => {
  await using stack = new AsyncDisposableStack();
  const { east, west } = await startGroup(stack, 'west');
  for (const site of [east, west]) await site.client().createBucket({ Bucket: 'local' });
  const [nas, cloud] = [elsewhere.directory().url, await elsewhere.bucket()];
  const credentials = await writeCredentials(join(elsewhere.folder, 'only-in-east'), elsewhere.site.server.credentials);
  await east.admin.addTarget({ name: 'nas', bucket: Bucket, url: nas });
  await east.admin.addTarget({
    name: 'cloud',
    bucket: Bucket,
    url: cloud.url.replace(elsewhere.credentials, credentials),
  });
  await east.admin.addEdge({ name: 'mixed', buckets: [Bucket, 'local'] });
  for (const site of [east, west]) await site.admin.addEdge({ name: 'twin', buckets: [Bucket] });
  await caughtUp(east.admin, 'nas');
  await rm(credentials);
  await rename(nas, `${nas}-unmounted`);
  await mkdir(nas);
  const reasons = {
    nas: 'it is another directory or is not mounted',
    cloud: 'only-in-east',
    mixed: 'Site west has no copy of bucket local',
    twin: 'Site west has another edge with this name',
  };
  for (const [name, reason] of Object.entries(reasons)) {
    const item = await known(west, name, 'east');
    expect(await at(west).whyNot(item)).toContain(reason);
    await expect(at(west).take(item, force)).rejects.toThrow(reason);
    await known(east, name, 'east');
  }

  // A removed site would not hear of a move, so its targets pause. The group forgets them.
  await west.admin.addTarget({ name: 'of-west', bucket: Bucket, url: elsewhere.directory().url });
  await known(east, 'of-west', 'west');
  await east.admin.removeSite({ name: 'west' });
  expect((await at(east).list()).map(({ site }) => site)).not.toContain('west');
  await untilStatus(west.admin, 'of-west', { state: 'paused' });
});

test.concurrent('a planned move can be kept, and a restored site does not undo it', async ({ expect }) => {
  await using stack = new AsyncDisposableStack();
  const { east, west, north } = await startGroup(stack, 'west', 'north');
  await east.admin.addEdge({ name: 'paris', buckets: [Bucket] });
  const [item] = await Promise.all([known(west, 'paris', 'east'), known(north, 'paris', 'east')]);
  await west.stop();
  const restore = await west.backUp();
  await start(west);
  await at(west).take(item);
  await expect(at(north).take(item, force)).rejects.toThrow('Site west has taken over edge paris meanwhile');
  await expect(at(east).keep(item)).rejects.toThrow('Site west has edge paris');
  await at(west).keep(item);
  await expect.poll(() => at(east).list()).toEqual([{ ...item, site: 'west' }]);

  await west.stop();
  await restore();
  await start(west);
  await expect.poll(async () => (await west.admin.status({})).edges).toMatchObject([{ name: 'paris' }]);
  expect((await east.admin.status({})).edges ?? []).toEqual([]);
});
