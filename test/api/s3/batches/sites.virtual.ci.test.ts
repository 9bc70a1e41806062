/** Batches at replicas, at the writers of a multi-primary bucket, and at an edge. */
import { randomBytes } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import { KiB } from '../../../../src/base/units.ts';
import type { AccessKey } from '../../../../src/store/access/credentials.ts';
import { createKey } from '../../../features/sites/raw-site.ts';
import { batch, brief, extractHeaders, resultsIn } from '../../../support/batches.ts';
import { S3Client } from '../../../support/client.ts';
import { startJoinedSites } from '../../../support/joined-sites.ts';
import { TestEdge } from '../../../support/test-edge.ts';

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());
const { a, b } = stack.use(await startJoinedSites(['a', 'b']));
const rootKey = a.server.credentials;
const connect = (endpoint: string, key: AccessKey = rootKey) => stack.use(new S3Client({ ...key, endpoint }));
const [home, replica] = [connect(a.server.endpoint), connect(b.server.endpoint)];
const buckets = ['bucket', 'shared'];
for (const bucket of buckets) {
  await home.createBucket(bucket);
  await a.admin.replicateBucket({ bucket, sites: ['b'], isMultiPrimary: bucket === 'shared' });
}
const edge = stack.use(await TestEdge.start(a.admin, 'gpu', ['bucket']));
const once = (key: string) => ({ key, headers: { 'if-none-match': '*' } });
const copy = (key: string, source: string) => ({ key, headers: { 'x-amz-copy-source': source } });

test('a replica sends writes to the home, and its clients read them at once, also if some fail', async () => {
  await expect.poll(async () => (await b.admin.status()).replication?.length, { timeout: 30_000 }).toBe(2);
  expect(brief(await replica.ask(batch('put', ['a'])))).toEqual([200]);
  expect(brief(await replica.ask(batch('put', [once('a'), 'b'])))).toEqual(['PreconditionFailed', 200]);
  expect(brief(await replica.ask(batch('get', ['a', 'b'])))).toEqual(['a', 'b']);
  const { body } = batch('put', [once('a'), 'c']);
  expect((await replica.ask({ method: 'PUT', target: '/bucket/x', headers: extractHeaders, body })).status).toBe(412);
  expect(brief(await replica.ask(batch('head', ['c'])))).toEqual([200]);

  for (const site of [home, replica]) await site.createBucket('local');
  await home.put('local', 'secret', Buffer.from('of the home'));
  const copies = batch('copy', [copy('d', 'bucket/a'), copy('e', 'local/secret')]);
  expect(brief(await replica.ask(copies))).toEqual([200, 'InvalidRequest']);
  expect(brief(await replica.ask(batch('get', ['d', 'e'])))).toEqual(['a', 'NoSuchKey']);
});

test('a writer lets the home decide a batch that has a condition', async () => {
  await home.put('shared', 'taken', Buffer.from('first'));
  const upload = batch('put', ['free', once('taken')], 'shared');
  expect(brief(await replica.ask(upload))).toEqual([200, 'PreconditionFailed']);
  expect(brief(await home.ask(batch('get', ['free', 'taken'], 'shared')))).toEqual(['free', 'first']);
});

test("an edge serves an application's download from its cache, as far as it does for single requests", async () => {
  const key = await createKey(a, 'app', [{ Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/own/*' }]);
  const app = connect(edge.status.endpoint, key);
  const sse = { 'x-amz-server-side-encryption': 'AES256' };
  const files = [1, 100, 100, 600].flatMap((size, at) => [
    { key: `own/${at}`, content: randomBytes(size * KiB + 1) },
    { key: `own/${at}-sse`, content: randomBytes(size * KiB), headers: sse },
  ]);
  expect((await app.ask(batch('put', files))).status).toBe(200);
  const range = { key: 'own/3', headers: { range: 'bytes=5-9' } };
  const request = batch('get', ['a', ...Array.from({ length: 5 }, () => files.map(({ key }) => key)).flat(), range]);
  const expected = resultsIn(await connect(a.server.endpoint, key).ask(request)).map(({ content }) =>
    content?.toBase64(),
  );
  expect(expected.filter((content) => content === undefined)).toHaveLength(1);
  const crossed: number[] = [];
  for (let round = 0; round < 2; round++) {
    const before = edge.link.arrived.far;
    const reply = await app.ask(request);
    expect(resultsIn(reply).map(({ content }) => content?.toBase64())).toEqual(expected);
    expect(reply.headers['x-copyset-frames']).toBeUndefined();
    crossed.push(edge.link.arrived.far - before);
  }
  expect(crossed.map((bytes) => Math.floor(bytes / (200 * KiB)))).toEqual([8, 0]);
});

test("the edge's own key reads only what is not encrypted, and writes nothing", async () => {
  const own = connect(edge.status.endpoint, edge.grant);
  const local = await own.ask(batch('get', ['a', 'missing']));
  expect([brief(local), local.headers['x-copyset-view-age']]).toEqual([['a', 'NoSuchKey'], expect.any(String)]);
  for (const kind of ['get', 'head'] as const)
    expect(brief(await own.ask(batch(kind, ['own/1-sse', 'missing'])))).toEqual(['AccessDenied', 'NoSuchKey']);
  for (const request of [
    batch('put', ['new']),
    batch('copy', [copy('new', 'bucket/a')]),
    batch('get', ['free'], 'shared'),
  ])
    expect((await own.ask(request)).status).toBe(403);
});

test('without the home, a replica and an edge still serve downloads, and a writer takes uploads', async () => {
  await a.stop();
  expect(brief(await connect(edge.status.endpoint, edge.grant).ask(batch('get', ['a'])))).toEqual(['a']);
  expect(brief(await replica.ask(batch('get', ['a', 'b'])))).toEqual(['a', 'b']);
  expect(brief(await replica.ask(batch('put', ['alone'], 'shared')))).toEqual([200]);
  const atHome = { ...batch('get', ['a']), headers: [['x-copyset-read', 'home']] as const };
  for (const request of [atHome, batch('put', ['c']), batch('put', ['other', once('new')], 'shared')])
    expect((await replica.ask(request)).status).toBe(503);
  expect(brief(await replica.ask(batch('head', ['other'], 'shared')))).toEqual(['NoSuchKey']);
});
