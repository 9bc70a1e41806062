import { hash, randomBytes } from 'node:crypto';
import { afterAll, beforeEach, expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { checkHubUpstream } from '../../../src/cli/server/doctor/hub-upstream.ts';
import { uploadsBelow } from '../../../src/features/hub/listings.ts';
import { followAdvice, remedyByHand } from '../../support/advice.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { patiently, Reader, startUpstream } from './mirror-setup.ts';
import { keysOf, metricsOf, openUploads, readerOf, startMirror } from './mirror-site.ts';
import { bucketOf, cleanUp } from './stored-state.ts';
import { lines, Uploader } from './uploader.ts';

vi.setConfig({ testTimeout: 90_000 });

const Bucket = 'hub';
const weights = randomBytes(2 * MiB);
/** A file of this size is fetched only if a client asks for it. */
const large = 'x'.repeat(MiB);
const upstream = await startUpstream();
const { relay } = upstream;
const shared = await startMirror(upstream, { hubRefreshMs: 0 });
const [reader, s3] = [readerOf(shared), shared.client()];
const anonymous = new Reader(shared.server.endpoint);
const everyone = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::hub/models/*' };
const Policy = JSON.stringify({ Version: '2012-10-17', Statement: [everyone] });
await s3.putBucketPolicy({ Bucket, Policy });

afterAll(async () => {
  await shared[Symbol.asyncDispose]();
  await upstream[Symbol.asyncDispose]();
});

beforeEach(() => {
  Object.assign(relay, { failure: undefined, failsDescriptions: false, corrupts: false, description: {} });
  relay.requests.length = 0;
});

test('a single server fetches a small file once and without a lock, whose token a large one has', async () => {
  const commit = await upstream.add('acme/locks', { 'small.txt': large, 'w.bin': weights });
  const texts = await Promise.all([1, 2, 3].map(() => reader.text('acme/locks/resolve/main/small.txt')));
  expect(texts.filter((text) => text === large)).toHaveLength(3);
  expect(relay.requests.filter(({ path }) => path.endsWith('small.txt'))).toHaveLength(1);
  await reader.text('acme/locks/resolve/main/w.bin');
  const tokenOf = async (path: string) =>
    (await s3.headObject({ Bucket, Key: `models/acme/locks/${commit}/${path}` })).Metadata?.['hub-fetch'];
  expect([await tokenOf('small.txt'), await tokenOf('w.bin')]).toEqual([undefined, expect.stringMatching(/^\d+$/)]);
});

test('a fetch outlives its client and a broken connection, and a deleted file is fetched again', async () => {
  const commit = await upstream.add('acme/again', { 'w.bin': weights, empty: '' });
  const Key = `models/acme/again/${commit}/w.bin`;
  relay.cutAfter = MiB;
  const response = await anonymous.get('acme/again/resolve/main/w.bin');
  expect(response.headers.get('x-xet-hash')).toBeNull();
  await response.body?.cancel();
  await expect.poll(() => keysOf(s3, Key), patiently).toEqual([Key]);
  expect(relay.downloads).toEqual(['w.bin', expect.stringMatching(/^w.bin bytes=[1-9]\d*-$/)]);

  await s3.deleteObject({ Bucket, Key });
  expect(await reader.download('acme/again/resolve/main/w.bin').digest).toBe(hash('sha256', weights));
  expect(await reader.text('acme/again/resolve/main/empty')).toBe('');
  expect(new Set(relay.requests.map(({ token }) => token))).toEqual(new Set([upstream.uploader.token]));
});

test('a file with a wrong hash is neither completed for a client nor stored, and cannot be resumed', async () => {
  const commit = await upstream.add('acme/wrong', { 'w.bin': weights, small: 'text' });
  relay.corrupts = true;
  expect(await reader.text('acme/wrong/resolve/main/small')).toBe('502 UpstreamFailed');
  const resume = relay.stallAfter(MiB);
  const download = reader.download('acme/wrong/resolve/main/w.bin');
  await vi.waitUntil(() => download.bytes > 0, patiently);
  resume();
  expect(await download.digest).toBe('cut');
  expect([await keysOf(s3, `models/acme/wrong/${commit}`), await openUploads(s3)]).toEqual([[], 0]);
  expect(await metricsOf(shared)).toContain('copyset_hub_hash_mismatches_total 2\n');

  relay.corrupts = false;
  const resumed = async () => (await reader.get('acme/wrong/resolve/main/w.bin', `${download.bytes}-`)).text();
  await expect.poll(resumed, patiently).toContain('try again in a minute');
  expect(await reader.text('acme/wrong/resolve/main/small')).toBe('text');

  // This upload stands for a good fetch after that minute.
  const Metadata = { 'hub-hash': hash('sha256', weights) };
  await s3.putObject({
    Bucket,
    Key: `models/acme/wrong/${commit}/w.bin`,
    Body: weights,
    Metadata,
  });
  const later = (range: string) => reader.download('acme/wrong/resolve/main/w.bin', range).digest;
  expect(await later(`${download.bytes}-`)).toBe(Metadata['hub-hash']);
  expect(await later('5-9')).toBe(hash('sha256', weights.subarray(5, 10)));
});

test('a branch follows the upstream, reuses unchanged files, and stays while the upstream fails', async () => {
  await upstream.uploader.create();
  const first = (await upstream.uploader.commit([lines.file('same', 'kept'), lines.file('config', '1')])).body;
  const read = (path: string, revision = 'main') => reader.text(`team/model/resolve/${revision}/${path}`);
  expect([await read('same'), await read('config')]).toEqual(['kept', '1']);
  await upstream.uploader.commit([lines.file('config', '2'), lines.file('moved', 'kept'), lines.file('new', large)]);
  await expect.poll(() => read('config'), patiently).toBe('2');
  expect([await read('same'), await read('moved')]).toEqual(['kept', 'kept']);
  expect(relay.downloads).toEqual(['same', 'config', 'config']);

  for (const failure of [500, 'reset', 404] as const) {
    relay.failure = failure;
    expect([await read('config'), await read('config', first.commitOid)]).toEqual(['2', '1']);
  }
  relay.failure = 400;
  expect([await read('new'), await read('config', 'other')]).toEqual(['502 UpstreamFailed', '502 UpstreamFailed']);
  await vi.waitFor(async () => {
    await read('config');
    const { out } = await runWithText(['status', '--dir', shared.directory]);
    expect(out).toContain(`Bucket hub mirrors ${relay.url}, which failed`);
    expect(out).toContain('serves only what it has');
  }, patiently);
  await remedyByHand('mirror.upstream_failed', shared.directory, async () => {
    relay.failure = undefined;
    await expect.poll(async () => (await read('new')) === large, patiently).toBe(true);
  });
});

test('status says how to create the bucket', async () => {
  await using site = await TestSite.start('mirror', upstream.settings);
  await followAdvice('mirror.no_bucket', site.directory);
});

test('the token is sent only for the listed namespaces, also after a redirect', async () => {
  for (const name of ['Listed-1/secret', 'unlisted/secret']) await upstream.add(name, { a: name }, true);
  relay.renamed.set('listed-2/moved', 'unlisted/secret');
  await using site = await startMirror(upstream, { hubTokenNamespaces: 'LISTED-*' });
  const read = (name: string) => readerOf(site).text(`${name}/resolve/main/a`);
  expect(await read('Listed-1/secret')).toBe('Listed-1/secret');
  expect([await read('unlisted/secret'), await read('listed-2/moved')]).toEqual(Array(2).fill('404 RepoNotFound'));
  const unlisted = relay.requests.filter(({ path }) => path.includes('unlisted'));
  expect(unlisted.map(({ token }) => token)).toEqual([undefined, undefined]);
});

test('a token without namespaces is never sent, and status says so', async () => {
  await upstream.add('acme/unnamed', { a: '1' }, true);
  const { hubTokenNamespaces: _, ...settings } = upstream.settings;
  await using site = await TestSite.start('mirror', settings);
  await site.client().createBucket({ Bucket });
  expect(await readerOf(site).text('acme/unnamed/resolve/main/a')).toBe('404 RepoNotFound');
  await remedyByHand('mirror.token_unused', site.directory, async () => {
    await site.stop();
    await site.start({ hubTokenNamespaces: 'acme' });
  });
  expect(await readerOf(site).text('acme/unnamed/resolve/main/a')).toBe('1');
});

test('unknown names get the errors of the Hub, and only allowed repositories are asked for', async () => {
  await upstream.add('acme/known', { a: '1' });
  await upstream.add('other/known', { a: '1' });
  await using site = await startMirror(upstream, { hubRepositories: 'ac*/*' });
  const own = readerOf(site);
  await site.client().createBucket({ Bucket: 'second' });
  const second = new Uploader(`${site.server.endpoint}/_hf/second`, site.server.credentials);
  expect((await second.fetch('/acme/known/resolve/main/a')).status).toBe(404);
  expect(await own.text('other/known/resolve/main/a')).toBe('404 RepoNotFound');
  expect(await new Reader(site.server.endpoint).text('acme/known/resolve/main/a')).toBe('404 RepoNotFound');
  const asked = (name: string) => relay.requests.filter(({ path }) => path.includes(`/${name}/`));
  expect(asked('known')).toEqual([]);

  for (const _ of [1, 2]) expect(await own.text('acme/none/resolve/main/a')).toBe('404 RepoNotFound');
  expect(asked('none')).toHaveLength(1);
  expect(await own.text('acme/known/resolve/v9/a')).toBe('404 RevisionNotFound');
  expect(await own.text('acme/known/resolve/main/b')).toBe('404 EntryNotFound');
  expect(await own.text(`acme/known/resolve/${'0'.repeat(40)}/a`)).toBe('404 RevisionNotFound');
  relay.renamed.set('known', 'other/known');
  expect(await own.text('known/resolve/main/a')).toBe('404 RepoNotFound');
  relay.renamed.clear();
});

test('other names of a repository share its files, and a local repository wins', async () => {
  await upstream.add('acme/current', { a: '1' });
  relay.renamed.set('gpt9', 'acme/current').set('old/name', 'acme/current');
  for (const id of ['gpt9', 'old/name', 'acme/current']) expect(await reader.text(`${id}/resolve/main/a`)).toBe('1');
  expect(relay.downloads).toEqual(['a']);
  relay.failure = 'reset';
  expect(await reader.text('gpt9/resolve/main/a')).toBe('1');

  relay.failure = undefined;
  const local = new Uploader(`${shared.server.endpoint}/_hf/hub`, shared.server.credentials);
  const removal = await runWithText(['hub', 'rm', 'gpt9', '--yes', '--dir', shared.directory]);
  expect(removal).toMatchObject({ code: 0, out: 'deleted acme/current\n' });
  await expect.poll(() => reader.text('gpt9/resolve/main/a'), patiently).toBe('1');
  expect(await keysOf(s3, 'models/-/gpt9/')).toEqual(['models/-/gpt9/.hub/repository.json']);

  await upstream.add('acme/local', { a: '1' });
  await local.create({ organization: 'acme', name: 'local' });
  expect(await reader.text('acme/local/resolve/main/a')).toBe('404 EntryNotFound');
  expect(relay.requests.filter(({ path }) => path.includes('local'))).toEqual([]);
});

test('a private repository is fetched for and served to only those who may read it', async () => {
  const commit = await upstream.add('acme/secret', { a: '1' }, true);
  const tryAnonymously = () => Promise.all(['main', 'v9'].map((at) => anonymous.text(`acme/secret/resolve/${at}/a`)));
  expect(await tryAnonymously()).toEqual(['404 RepoNotFound', '404 RepoNotFound']);
  expect([await keysOf(s3, 'private/models/acme/secret'), relay.downloads]).toEqual([[], []]);
  expect(await reader.text('acme/secret/resolve/main/a')).toBe('1');
  expect(await keysOf(s3, 'private/models/acme/secret')).toContain(`private/models/acme/secret/${commit}/a`);
  expect(await tryAnonymously()).toEqual(['404 RepoNotFound', '404 RepoNotFound']);
});

test('a repository that becomes gated is closed to the public, also if clients ask only for a commit', async () => {
  const commit = await upstream.add('acme/gated', { a: '1', 'w.bin': weights });
  const path = `acme/gated/resolve/${commit}/a`;
  expect(await anonymous.text(path)).toBe('1');
  const resume = relay.stallAfter(MiB);
  const running = anonymous.download(`acme/gated/resolve/${commit}/w.bin`);
  await vi.waitUntil(() => running.bytes > 0, patiently);

  relay.description = { gated: 'manual' };
  await expect.poll(() => anonymous.text(path), patiently).toBe('403 GatedRepo');
  await expect.poll(() => keysOf(s3, 'models/acme/gated/'), patiently).toEqual([]);
  resume();
  expect([await running.digest, await keysOf(s3, 'models/acme/gated/')]).toEqual(['cut', []]);
  expect([await reader.text(path), relay.downloads]).toEqual(['1', ['a', 'w.bin']]);
  const lines = () => shared.log.filter((line) => line.includes('hub:makePrivate') && line.includes('acme/gated/'));
  await expect.poll(lines, patiently).toEqual([expect.stringContaining('"resource":"/hub/private/models/acme/gated/')]);
});

test('the first request after a repository has become gated fetches no file for the public', async () => {
  const commit = await upstream.add('acme/closing', { a: '1' });
  await using site = await startMirror(upstream);
  await site.client().putBucketPolicy({ Bucket, Policy });
  const own = new Reader(site.server.endpoint);
  expect((await own.get('api/models/acme/closing')).status).toBe(200);
  relay.description = { gated: 'auto' };
  expect([await own.text(`acme/closing/resolve/${commit}/a`), relay.downloads]).toEqual(['403 GatedRepo', []]);
});

test('forged documents neither fetch a gated file for the public, nor change the private copy', async () => {
  const commit = await upstream.add('acme/forged', { a: '1', b: large }, true);
  expect(await reader.text('acme/forged/resolve/main/a')).toBe('1');
  const [open, closed] = ['models/acme/forged/', 'private/models/acme/forged/'];
  const copy = (path: string, [from, to] = [closed, open]) =>
    s3.copyObject({ Bucket, Key: to + path, CopySource: `${Bucket}/${from}${path}` });
  const forge = () => Promise.all([copy('.hub/repository.json'), copy(`.hub/commits/${commit}.json`)]);
  await forge();
  await s3.putObject({ Bucket, Key: `${open}${commit}/b`, Body: 'X' });
  await s3.putObject({ Bucket, Key: `${open}${commit}/planted`, Body: 'X' });
  await reader.text('acme/forged/resolve/main/a');
  await expect.poll(() => keysOf(s3, open), patiently).toEqual([]);
  expect(await keysOf(s3, `${closed}${commit}/`)).toEqual([`${closed}${commit}/a`]);
  expect(await reader.download('acme/forged/resolve/main/b').digest).toBe(hash('sha256', large));

  await forge();
  await s3.deleteObject({ Bucket, Key: `${closed}.hub/repository.json` });
  relay.failsDescriptions = true;
  for (const at of ['main', commit]) expect(await anonymous.text(`acme/forged/resolve/${at}/a`)).toMatch(/^502/);
});

test('a download over Xet, which the largest files need, fetches the file too', async () => {
  const content = 'x'.repeat(2000);
  const commit = await upstream.add('acme/huge', { 'w.bin': content });
  const xorb = await reader.text(`xet/read/models/acme--huge/${commit}/xorbs/${hash('sha256', content)}/0`);
  expect(xorb.endsWith(content)).toBe(true);
});

test('doctor says whether the upstream answers', async () => {
  const options = upstream.settings;
  expect(await checkHubUpstream(options)).toMatchObject([{ state: 'ok' }]);
  relay.failure = 503;
  expect(await checkHubUpstream(options)).toMatchObject([
    { state: 'warning', message: expect.stringContaining('503') },
  ]);
});

test('the cleanup removes the parts of a fetch that nobody has continued, but only in a mirror', async () => {
  await using api = await startTestS3Api();
  const { store } = api.storage;
  for (const [id, more] of [
    ['acme/mirrored', { upstream: relay.url }],
    ['acme/local', {}],
  ] as const) {
    const document = { format: 1 as const, createdAt: new Date(0).toISOString(), branches: [], tags: [], ...more };
    await bucketOf(store).writeRepository({ type: 'models', id, isPrivate: false }, document);
    await store.createUpload('bucket', `models/${id}/${'c'.repeat(40)}/w.bin`, { headers: { metadata: {} } });
  }
  const namespaces = async () =>
    (await Array.fromAsync(uploadsBelow(bucketOf(store), ''))).map(({ key }) => key.split('/')[2]);
  await cleanUp(store, 0);
  expect(await namespaces()).toEqual(['local', 'mirrored']);
  await cleanUp(store);
  expect(await namespaces()).toEqual(['local']);
});
