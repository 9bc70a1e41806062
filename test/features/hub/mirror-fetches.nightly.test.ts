/** Tests the fetches of a mirror that need files of several parts, real waits or a second site. */
import { hash, randomBytes } from 'node:crypto';
import { afterAll, beforeEach, expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { patiently, startUpstream } from './mirror-setup.ts';
import { keysOf, metricsOf, openUploads, readerOf, startMirror } from './mirror-site.ts';
import { lines } from './uploader.ts';

const Bucket = 'hub';
const weights = randomBytes(9 * MiB);
const digest = hash('sha256', weights);
/** A file of this size is fetched only if a client asks for it. */
const large = 'x'.repeat(MiB);
const upstream = await startUpstream();
const { relay } = upstream;

afterAll(() => upstream[Symbol.asyncDispose]());

beforeEach(() => {
  relay.failure = undefined;
  relay.requests.length = 0;
});

test.for([
  { threads: 2, isSpecial: true },
  { threads: 0, isSpecial: false },
])('eight clients get a file as it arrives, from one fetch: %j', async ({ threads, isSpecial }) => {
  const id = `acme/shared-${threads}`;
  const commit = await upstream.add(id, { 'w.bin': weights });
  await using site = await startMirror(upstream, { threads: process.platform === 'linux' ? threads : 0 });
  const [client, own] = [site.client(), readerOf(site)];
  if (isSpecial) {
    await client.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
    await client.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
  }
  const path = `${id}/resolve/main/w.bin`;
  const resume = relay.stallAfter(weights.byteLength - 1);
  const downloads = Array.from({ length: 8 }, () => own.download(path));
  const lastByte = own.download(path, '-1');
  await vi.waitUntil(() => downloads.every(({ bytes }) => bytes > 7 * MiB), patiently);
  expect(await own.download(path, '100-199999').digest).toBe(hash('sha256', weights.subarray(100, 200_000)));
  expect([lastByte.bytes, await keysOf(client, `models/${id}/${commit}`)]).toEqual([0, []]);

  resume();
  expect(await lastByte.digest).toBe(hash('sha256', weights.subarray(-1)));
  const object = await client.getObject({ Bucket, Key: `models/${id}/${commit}/w.bin` });
  expect(hash('sha256', (await object.Body?.transformToByteArray()) ?? '')).toBe(digest);
  expect(object.ServerSideEncryption).toBe(isSpecial ? 'AES256' : undefined);
  for (const download of downloads) expect(await download.digest).toBe(digest);
  expect(relay.requests.map(({ path }) => /revision|tree|resolve/.exec(path)?.[0])).toEqual([
    'revision',
    'tree',
    'revision',
    'resolve',
  ]);
  expect(await metricsOf(site)).toContain(`copyset_hub_fetched_bytes_total ${weights.byteLength}\n`);
});

test('a client hears from a fetch that is queued', async () => {
  await using site = await startMirror(upstream, { hubRefreshMs: 0 });
  const reader = readerOf(site);
  const contents = Array.from({ length: 9 }, (_, at) => weights.subarray(at, MiB + at + 1));
  await upstream.add('acme/queue', Object.fromEntries(contents.entries()));
  const started = [];
  for (const at of contents.keys()) {
    const resume = relay.stallAfter(64 * 1024);
    const download = reader.download(`acme/queue/resolve/main/${at}`);
    await vi.waitUntil(() => download.bytes > 0, patiently);
    started.push({ resume, download });
  }
  expect(relay.downloads).toHaveLength(9);
  for (const { resume } of started) resume();
  const digests = await Promise.all(started.map(({ download }) => download.digest));
  expect(digests).toEqual(contents.map((content) => hash('sha256', content)));
  expect(relay.downloads.slice(9)).toEqual([expect.stringMatching(/^8 bytes=[1-9]/)]);
});

test('a full quota fails the download with its reason, and leaves no parts behind', async () => {
  await upstream.add('acme/large', { 'w.bin': weights });
  await using site = await startMirror(upstream);
  await site.admin.setQuota({ bucket: Bucket, bytes: MiB });
  const own = readerOf(site);
  expect(await own.download('acme/large/resolve/main/w.bin').digest).not.toBe(digest);
  expect(await own.text('acme/large/resolve/main/w.bin', '-1')).toMatch(/^4\d\d .*quota/i);
  expect(await openUploads(site.client())).toBe(0);
});

test('a fetch ends with its server, and continues after the stored bytes', async () => {
  await upstream.add('acme/stopped', { 'w.bin': weights });
  await using site = await startMirror(upstream, { drainTimeoutMs: 0 });
  relay.stallAfter(8 * MiB + 100);
  const download = readerOf(site).download('acme/stopped/resolve/main/w.bin');
  await vi.waitUntil(() => download.bytes > 7 * MiB, patiently);
  await site.stop();
  expect(await download.digest).toBe('cut');
  await site.start();
  expect(await readerOf(site).download('acme/stopped/resolve/main/w.bin').digest).toBe(digest);
  expect([relay.downloads, await openUploads(site.client())]).toEqual([['w.bin', `w.bin bytes=${8 * MiB}-`], 0]);
});

test('clients hear from the mirror while the upstream is silent', async () => {
  await using site = await startMirror(upstream, { hubRefreshMs: 0 });
  const reader = readerOf(site);
  await upstream.add('acme/slow', { 'w.bin': weights, a: '1' });
  expect(await reader.text('acme/slow/resolve/main/a')).toBe('1');
  const resume = relay.stallAfter(MiB);
  const download = reader.download('acme/slow/resolve/main/w.bin');
  await vi.waitUntil(() => download.bytes > 0, patiently);
  relay.failure = 'hang';
  expect(await reader.text('acme/slow/resolve/main/a')).toBe('1');
  const { bytes } = download;
  await vi.waitUntil(() => download.bytes >= bytes + 2, patiently);
  resume();
  expect(await download.digest).toBe(digest);
});

test('a replica has its home fetch, keeps its branches current, and serves them while the home is down', async () => {
  await using own = await startUpstream();
  await own.uploader.create();
  await own.uploader.commit([lines.file('same', 'kept'), lines.file('config', '1'), lines.file('unread', large)]);
  await using sites = await startJoinedSites(['a', 'b'], { ...own.settings, hubRefreshMs: 0 });
  await sites.a.client().createBucket({ Bucket });
  await sites.a.admin.replicateBucket({ bucket: Bucket, sites: ['b'] });
  const read = (path: string, site = sites.b) => readerOf(site).text(`team/model/resolve/main/${path}`);
  const files = async () => (await keysOf(sites.b.client(), 'models/')).filter((key) => !key.includes('.hub/'));
  await expect.poll(() => read('config'), patiently).toBe('1');
  await expect.poll(files, patiently).toHaveLength(2);
  expect([await read('same'), await read('same', sites.a)]).toEqual(['kept', 'kept']);

  await own.uploader.commit([lines.file('config', '2')]);
  await expect.poll(() => read('config'), patiently).toBe('2');
  await expect.poll(files, patiently).toHaveLength(4);
  expect(own.relay.downloads).toEqual(['config', 'same', 'config']);
  // A replica forwards everything until its first copy of the bucket is complete.
  const { ETag } = await sites.a.client().putObject({ Bucket, Key: 'last', Body: 'x' });
  const atReplica = () => sites.b.client().headObject({ Bucket, Key: 'last' });
  await expect.poll(atReplica, patiently).toMatchObject({ ETag, ReplicationStatus: 'REPLICA' });
  await sites.a.stop();
  expect([await read('config'), await read('missing')]).toEqual(['2', '404 EntryNotFound']);
  expect(await read('unread')).toMatch(/^503 /);
});
