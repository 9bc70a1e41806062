/** What a mirror stores of a revision besides the files that clients ask for, and serves without its upstream. */
import { hash, randomBytes } from 'node:crypto';
import { afterAll, beforeEach, expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { patiently, Reader, startUpstream } from './mirror-setup.ts';
import { lines } from './uploader.ts';

vi.setConfig({ testTimeout: 90_000 });

const upstream = await startUpstream();
const { relay } = upstream;
const site = await TestSite.start('mirror', { ...upstream.settings, hubRefreshMs: 0 });
const [s3, Bucket] = [site.client(), 'hub'];
await s3.createBucket({ Bucket });
const [reader, anonymous] = [
  new Reader(site.server.endpoint, site.server.credentials),
  new Reader(site.server.endpoint),
];

afterAll(async () => {
  await site[Symbol.asyncDispose]();
  await upstream[Symbol.asyncDispose]();
});

beforeEach(() => {
  Object.assign(relay, { failure: undefined, description: {} });
  relay.requests.length = 0;
});

test('a short commit id is resolved by the upstream once, and is not stored as a branch', async () => {
  const commit = await upstream.add('acme/pinned', { a: '1' });
  expect(await reader.text(`acme/pinned/resolve/${commit.slice(0, 20).toUpperCase()}/a`)).toBe('1');
  relay.failure = 'reset';
  expect(await reader.text(`acme/pinned/resolve/${commit.slice(0, 7)}/a`)).toBe('1');
  const { Body } = await s3.getObject({ Bucket, Key: 'models/acme/pinned/.hub/repository.json' });
  expect(JSON.parse((await Body?.transformToString()) ?? '')).toMatchObject({ branches: [] });
});

test("the upstream's details are passed on and kept, also for a commit of an earlier version", async () => {
  const Key = `models/acme/detailed/.hub/commits/${await upstream.add('acme/detailed', { a: '1' })}.json`;
  const details = {
    pipeline_tag: 'fill-mask',
    library_name: 'transformers',
    tags: ['en'],
    cardData: { license: 'mit' },
  };
  relay.description = { ...details, likes: 7, widgetData: ['x'.repeat(200_000)] };
  const describe = async () => JSON.parse(await reader.text('api/models/acme/detailed')) as object;
  expect(await describe()).toMatchObject({ ...details, likes: 0 });
  const stored = JSON.parse((await (await s3.getObject({ Bucket, Key })).Body?.transformToString()) ?? '') as object;
  await s3.putObject({ Bucket, Key, Body: JSON.stringify({ ...stored, details: undefined }) });
  await expect.poll(describe, patiently).toMatchObject(details);
  relay.failure = 'reset';
  expect(await describe()).toMatchObject(details);
});

test("a revision's first file brings 100 of its small files along", async () => {
  const [weights, large] = [randomBytes(2 * MiB), 'x'.repeat(MiB)];
  const many = Object.fromEntries(Array.from({ length: 120 }, (_, at) => [`Data/${at}`, String(at)]));
  const files = { ...many, 'README.md': 'card', 'z.json': '{}', large, asked: weights };
  const prefix = `models/acme/many/${await upstream.add('acme/many', files)}/`;
  expect([(await reader.get('api/models/acme/many')).status, relay.downloads]).toEqual([200, []]);
  expect(await reader.download('acme/many/resolve/main/asked').digest).toBe(hash('sha256', weights));
  await expect.poll(async () => (await s3.listObjectsV2({ Bucket, Prefix: prefix })).KeyCount, patiently).toBe(101);
  await expect.poll(async () => (await site.admin.status()).mirror?.fetches, patiently).toBe(0);
  expect([relay.downloads.length, relay.downloads.includes('large')]).toEqual([101, false]);
  relay.failure = 'reset';
  for (const path of ['README.md', 'z.json'] as const)
    expect(await reader.text(`acme/many/resolve/main/${path}`)).toBe(files[path]);
});

test('a kernel is mirrored with its versions, and with the trust in its namespace', async () => {
  const commit = await upstream.add('kernels/makers/fast@v1', { 'build/code.py': 'code' });
  relay.publishers.add('makers');
  const load = async () => [
    JSON.parse(await reader.text('api/organizations/makers/overview')),
    JSON.parse(await reader.text('api/kernels/makers/fast/refs')),
    await reader.text(`kernels/makers/fast/resolve/${commit}/build/code.py`),
  ];
  const branches = ['main', 'v1'].map((name) => ({ name, targetCommit: commit }));
  const expected = [{ trustedKernelPublisher: true }, { branches }, 'code'];
  expect(await load()).toMatchObject(expected);
  expect(await anonymous.text('api/organizations/makers/overview')).toBe('404 RepoNotFound');
  expect((await runWithText(['hub', 'ls', 'kernels/', '--dir', site.directory])).out).toContain('kernel, mirror');
  relay.failure = 'reset';
  expect(await load()).toMatchObject(expected);

  relay.failure = undefined;
  relay.publishers.clear();
  const afterUse = () =>
    reader.text('api/kernels/makers/fast').then(() => reader.text('api/organizations/makers/overview'));
  await expect.poll(afterUse, patiently).toBe('404 RepoNotFound');
});

test('the small files follow a branch, although a client with a cache downloads nothing', async () => {
  await upstream.uploader.create();
  await upstream.uploader.commit([lines.file('config.json', '{}'), lines.file('README.md', 'old')]);
  expect(await reader.text('team/model/resolve/main/config.json')).toBe('{}');
  const { commitOid } = (await upstream.uploader.commit([lines.file('README.md', 'new')])).body;
  await reader.text('api/models/team/model');
  const Prefix = `models/team/model/${commitOid}/`;
  await expect.poll(async () => (await s3.listObjectsV2({ Bucket, Prefix })).KeyCount, patiently).toBe(2);
  relay.failure = 'reset';
  expect(await reader.text('team/model/resolve/main/README.md')).toBe('new');
});
