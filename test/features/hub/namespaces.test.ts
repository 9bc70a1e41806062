/** A stranger has the same namespaces in the upstream, which records its requests. */
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeEach, expect, test, vi } from 'vitest';
import { changedNamespaces, foundByServer, noNamespaces } from '../../../src/contracts/hub/namespaces.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { followAdvice } from '../../support/advice.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { patiently, startUpstream } from './mirror-setup.ts';
import { storeRepository } from './stored-repository.ts';
import { cleanUp } from './stored-state.ts';
import { startWithModel, Uploader } from './uploader.ts';

vi.setConfig({ testTimeout: 90_000 });

const Bucket = 'bucket';
const upstream = await startUpstream();
const { relay } = upstream;
const settings = { ...upstream.settings, hubBucket: Bucket, hubRefreshMs: 0 };
const site = await TestSite.start('mirror', { ...settings, threads: process.platform === 'linux' ? 2 : 0 });
const s3 = site.client();
await s3.createBucket({ Bucket });
const statement = { Effect: 'Allow', Action: 's3:*', Resource: '*' };
const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
const tenantKey = await site.admin.createKey({ name: 'tenant', policy });
const tenant = clientOf(site, tenantKey);

afterAll(async () => {
  await site[Symbol.asyncDispose]();
  await upstream[Symbol.asyncDispose]();
});

beforeEach(() => {
  Object.assign(relay, { failure: undefined, description: {} });
  relay.renamed.clear();
});

function clientOf({ server }: TestSite, key: AccessKey = server.credentials) {
  const hub = new Uploader(`${server.endpoint}/_hf/${Bucket}`, key);
  const named = (id: string) => ({ organization: id.split('/')[0], name: id.split('/')[1] });
  const text = async (path: string) => {
    const response = await hub.fetch(path);
    const body = await response.text();
    return response.ok ? body : `${response.status} ${response.headers.get('x-error-code')}`;
  };
  return {
    text,
    /** Reads a file of the branch `main`. */
    read: (id: string, file = 'a') => text(`/${id}/resolve/main/${file}`),
    create: (id: string) => hub.create(named(id)),
    remove: (id: string) => hub.send('DELETE', '/api/repos/delete', named(id)),
  };
}

const missing = '404 RepoNotFound';
const askedFor = (namespace: string) =>
  relay.requests.map(({ path }) => path).filter((path) => path.toLowerCase().includes(namespace));
const namespaces = (...args: string[]) =>
  runWithText(['hub', 'namespaces', ...args, '--bucket', Bucket, '--dir', site.directory]);

test('after its first repository, no request names a namespace, also when its last one is gone', async () => {
  await upstream.add('team/next', { a: 'stranger' });
  await tenant.create('team/first');
  const paths = ['team/next', 'TEAM/next', 'te%61m/next', 'Team/First', 'team'].flatMap((id) => [
    ...['', '/datasets', '/kernels'].flatMap((type) => [`${type}/${id}/resolve/main/a`, `${type}/${id}/raw/v1/a`]),
    ...['', '/refs', '/tree/main', '/commits/main', '/auth-check', '/xet-read-token/main'].map(
      (rest) => `/api/models/${id}${rest}`,
    ),
    `/api/organizations/${id.split('/')[0]}/overview`,
    `/xet/read/models/${id.replace('/', '--')}/main/v1/reconstructions/${'0'.repeat(64)}`,
  ]);
  const answers = async () => new Set(await Promise.all(paths.map(tenant.text)));
  expect(await answers()).toEqual(new Set([missing]));
  expect((await tenant.remove('team/first')).status).toBe(200);
  expect([await answers(), await tenant.read('team/first'), askedFor('team')]).toEqual([
    new Set([missing]),
    missing,
    [],
  ]);
  expect((await namespaces()).out).toMatch(new RegExp(`team +local +${tenantKey.accessKeyId}`));
});

test('the upstream cannot lead the mirror to a local namespace, by a redirect or a name in its answer', async () => {
  await namespaces('--local', 'Lab-*');
  await upstream.add('lab-one/model', { a: 'stranger' });
  await upstream.add('acme/disguised', { a: 'stranger' });
  relay.renamed.set('bare', 'lab-one/model').set('old/name', 'L%41B-one/model');
  for (const id of ['lab-one/model', 'bare', 'old/name']) expect(await tenant.read(id)).toBe(missing);
  relay.description = { id: 'lab-one/model' };
  expect(await tenant.read('acme/disguised')).toBe(missing);
  expect([askedFor('b-one'), (await s3.listObjectsV2({ Bucket, Prefix: 'models/lab' })).KeyCount]).toEqual([[], 0]);
});

test('an answer that arrives after the first repository of its namespace is not stored', async () => {
  await upstream.add('racer/next', { a: 'stranger' });
  const answer = Promise.withResolvers<void>();
  relay.delay = answer.promise;
  const reading = tenant.read('racer/next');
  await expect.poll(() => askedFor('racer'), patiently).toHaveLength(1);
  await tenant.create('racer/first');
  answer.resolve();
  expect([await reading, askedFor('racer').length, (await tenant.create('racer/next')).status]).toEqual([
    missing,
    1,
    200,
  ]);
});

test('namespaces that the list lacks are local, however they are spelled and removed', async () => {
  const store = (id: string) => storeRepository(s3, { type: 'datasets', id, isPrivate: true }, { a: 'own' });
  await Promise.all(['Elder/kept', 'gone/last'].map(store));
  // The search must narrow its prefix among many namespaces.
  const crowd = Array.from({ length: 40 }, (_, at) => `private/datasets/El${at}/x`);
  await Promise.all(crowd.map((Key) => s3.putObject({ Bucket, Key, Body: 'x' })));
  await runWithText(['hub', 'rm', 'datasets/gone/last', '--yes', '--bucket', Bucket, '--dir', site.directory]);
  expect(await tenant.read('datasets/gone/last')).toBe(missing);
  expect([await tenant.read('elder/next'), askedFor('elder'), askedFor('gone')]).toEqual([missing, [], []]);
});

test('the cleanup enters the namespaces that nobody has asked for', async () => {
  await using hub = await startWithModel();
  await storeRepository(hub.store, { type: 'models', id: 'Elder/model', isPrivate: false }, {});
  await cleanUp(hub.store);
  const { hubNamespaces } = await hub.store.headBucket(Bucket);
  expect(hubNamespaces?.entries).toMatchObject([
    { name: 'team' },
    { name: 'elder', state: 'local', by: foundByServer },
  ]);
});

test('a user cannot make a mirrored namespace local, and its repositories outlive a declaration', async () => {
  for (const name of ['one', 'two', 'three'])
    await upstream.add(`vendor/${name}`, { a: name, large: Buffer.alloc(2 ** 20) });
  expect(await tenant.read('vendor/one')).toBe('one');
  expect([(await tenant.create('Vendor/mine')).status, await tenant.read('vendor/two')]).toEqual([200, 'two']);

  await followAdvice('mirror.mixed_namespace', site.directory, { choose: '--local' });
  const asked = askedFor('vendor').length;
  const answers = [
    await tenant.read('vendor/one'),
    await tenant.read('vendor/three'),
    await tenant.read('vendor/one', 'large'),
  ];
  expect([answers, askedFor('vendor').length]).toEqual([['one', missing, '500 FileDamaged'], asked]);

  for (const flag of ['--upstream', '--forget']) expect((await namespaces(flag, 'vendor')).err).toContain('--force');
  expect((await namespaces('--upstream', 'vendor', '--force')).code).toBe(0);
  expect([(await tenant.create('vendor/more')).status, await tenant.read('vendor/three')]).toEqual([200, 'three']);
});

test('an administrator can restrict the namespaces, and no S3 request changes the list', async () => {
  await namespaces('--local', 'allowed', '--new-namespaces', 'refuse');
  const before = await site.admin.listHubNamespaces({ bucket: Bucket });
  const own = site.client(tenantKey);
  await own.putBucketTagging({ Bucket, Tagging: { TagSet: [{ Key: 'hubNamespaces', Value: 'none' }] } });
  for (const { Key } of (await own.listObjectsV2({ Bucket })).Contents ?? []) await own.deleteObject({ Bucket, Key });
  expect(await tenant.create('meta-llama/squat')).toMatchObject({
    status: 403,
    body: { error: expect.stringContaining('hub namespaces --local') },
  });
  expect((await tenant.create('Allowed/model')).status).toBe(200);
  expect(await site.admin.listHubNamespaces({ bucket: Bucket })).toEqual(before);
  await namespaces('--new-namespaces', 'allow');
  expect((await tenant.create('newcomer/model')).status).toBe(200);
});

test('without the upstream, only the question before a first data set gets status 404', async () => {
  await upstream.add('datasets/public/one', { a: '1' });
  await tenant.read('datasets/public/one');
  relay.failure = 'reset';
  expect(await tenant.text('/api/datasets/fresh/reviews')).toBe(missing);
  const others = ['/api/datasets/public/two', '/api/models/fresh/model', '/datasets/fresh/reviews/resolve/main/a'];
  for (const path of others) expect(await tenant.text(path)).toBe('502 UpstreamFailed');
});

test('one key cannot fill the list, and a pattern makes room', () => {
  const add = (list: typeof noNamespaces, name: string, by = 'greedy') =>
    changedNamespaces(list, { note: { name, state: 'local', by } });
  const full = Array.from({ length: 100 }, (_, at) => `user-${at}`).reduce(
    (list, name) => add(list, name),
    noNamespaces,
  );
  expect(() => add(full, 'more')).toThrow('greedy has added 100 namespaces');
  expect(add(full, 'more', 'other').entries).toHaveLength(101);
  expect(changedNamespaces(full, { declare: { local: ['user-*'] } }).entries).toEqual([
    { name: 'user-*', state: 'local' },
  ]);
  expect(() => changedNamespaces(full, { declare: { upstream: ['user*'] } })).toThrow('would no longer be local');
});

test('the list reaches a replica, and applies there after the home has moved', async () => {
  await using sites = await startJoinedSites(['a', 'b'], settings);
  await sites.a.client().createBucket({ Bucket });
  await sites.a.admin.replicateBucket({ bucket: Bucket, sites: ['b'] });
  await sites.a.admin.setHubNamespaces({ bucket: Bucket, local: ['declared'] });
  const atReplica = clientOf(sites.b);
  await expect.poll(async () => (await atReplica.create('remote/first')).status, patiently).toBe(200);
  await atReplica.remove('remote/first');
  const readBoth = () => Promise.all([atReplica.read('remote/first'), atReplica.read('declared/model')]);
  await expect.poll(readBoth, patiently).toEqual([missing, missing]);
  await expect(sites.b.admin.setHubNamespaces({ bucket: Bucket, local: ['x'] })).rejects.toThrow('home site a');

  expect((await runWithText(['failover', Bucket, '--dir', sites.b.directory])).code).toBe(0);
  await sites.a.stop();
  expect([await readBoth(), askedFor('remote'), askedFor('declared')]).toEqual([[missing, missing], [], []]);
});

test('plain objects do not hide the repositories of a namespace', async () => {
  for (const id of ['veiled/next', 'frozen/one', 'frozen/two']) await upstream.add(id, { a: 'upstream' });
  await storeRepository(s3, { type: 'models', id: 'veiled/own', isPrivate: false }, {});
  await tenant.read('frozen/one');
  const starts = ['veiled-', 'veiled/0', 'frozen-', 'frozen/0'];
  const keys = starts.flatMap((start) => Array.from({ length: 33 }, (_, at) => `models/${start}${at}`));
  await Promise.all(keys.map((Key) => s3.putObject({ Bucket, Key, Body: 'x' })));
  await tenant.create('frozen/mine');
  expect([await tenant.read('veiled/next'), await tenant.read('frozen/two')]).toEqual([missing, 'upstream']);
});

test('a declaration that misses the bucket of the mirror is refused, unless it restricts users', async () => {
  const declare = (...args: string[]) =>
    runWithText(['hub', 'namespaces', '--local', 'ours', ...args, '--dir', site.directory]);
  const refusal = { code: 2, err: expect.stringContaining(`--bucket ${Bucket}`) };
  expect(await declare()).toMatchObject(refusal);
  await s3.createBucket({ Bucket: 'hub' });
  expect(await declare()).toMatchObject(refusal);
  for (const args of [['--force'], ['--new-namespaces', 'refuse'], []]) expect((await declare(...args)).code).toBe(0);
});

test('the advice for a mixed namespace decides about no other namespace', async () => {
  for (const namespace of ['inhouse', 'trusted']) {
    await upstream.add(`${namespace}/theirs`, { a: 'upstream' });
    await tenant.read(`${namespace}/theirs`);
    await tenant.create(`${namespace}/mine`);
  }
  const status = JSON.stringify(await site.admin.status({}));
  for (const flag of ['--local inhouse', '--upstream trusted']) expect(status).toContain(`namespaces ${flag} --bucket`);
});

test("creating the mirror's bucket gives no right to fetch", async () => {
  await using fresh = await TestSite.start('unclaimed', settings);
  const Statement = { Effect: 'Allow', Action: 's3:CreateBucket', Resource: '*' };
  const key = await fresh.admin.createKey({ name: 'creator', policy: JSON.stringify({ Statement }) });
  const creator = new S3({
    endpoint: fresh.server.endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials: key,
  });
  await creator.createBucket({ Bucket }).finally(() => creator.destroy());
  const reachesUpstream = async (sender: AccessKey) => {
    await (await new Uploader(`${fresh.server.endpoint}/_hf/${Bucket}`, sender).fetch('/api/models/some/model')).text();
    return (await fresh.admin.status()).mirror?.lastRequest !== undefined;
  };
  expect([await reachesUpstream(key), await reachesUpstream(fresh.server.credentials)]).toEqual([false, true]);
});
