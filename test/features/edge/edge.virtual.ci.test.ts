import { randomBytes } from 'node:crypto';
import { readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { download, keysIn, statusOf, TestEdge } from '../../support/test-edge.ts';

let site: TestSite;
let root: S3;
const Bucket = 'models';
/** With blocks of 1 MiB, the first object has a manifest. */
const objects = {
  'large/weights': randomBytes(18 * MiB + 5),
  'small/weights': randomBytes(3 * MiB),
  'small/config': Buffer.from('{}'),
};
const [large, small] = [objects['large/weights'], objects['small/weights']];

beforeAll(async () => {
  site = await TestSite.start('main');
  root = site.client();
  await site.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  for (const [Key, Body] of Object.entries(objects)) await root.putObject({ Bucket, Key, Body });
});
afterAll(() => site[Symbol.asyncDispose]());

async function blockFiles({ directory }: TestEdge): Promise<string[]> {
  const names = await readdir(join(directory, 'blocks'), { recursive: true });
  return names.filter((name) => name.includes('/')).map((name) => join(directory, 'blocks', name));
}

async function bytesOnDisk(edge: TestEdge): Promise<number> {
  const sizes = (await blockFiles(edge)).map((path) =>
    stat(path).then(
      ({ size }) => size,
      () => 0,
    ),
  );
  return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
}

test('eight cold readers fetch each block once, and the edge serves them again after a cut and a restart', async () => {
  await using edge = await TestEdge.start(site.admin, 'eight', [Bucket]);
  const reads = await Promise.all(Array.from({ length: 8 }, () => download(edge.client(), Bucket, 'large/weights')));
  expect(reads.every((read) => read.equals(large))).toBe(true);
  expect(edge.link.arrived.far / large.byteLength).toBeCloseTo(1, 1);
  await download(edge.client(), Bucket, 'small/weights', 'bytes=0-9');

  edge.link.cut('reset');
  // The edge has not noticed the cut yet. It has the first block of this object, and still must not begin with it.
  expect(await statusOf(edge.client().getObject({ Bucket, Key: 'small/weights' }))).toBe(503);
  await edge.restart();
  const client = edge.client();
  expect((await download(client, Bucket, 'large/weights')).equals(large)).toBe(true);
  expect(await download(client, Bucket, 'small/weights', 'bytes=100-199')).toEqual(small.subarray(100, 200));
  expect(await keysIn(client, Bucket)).toEqual(Object.keys(objects).sort());
  const { ETag } = await client.headObject({ Bucket, Key: 'small/weights' });
  expect(await statusOf(client.getObject({ Bucket, Key: 'small/weights', IfNoneMatch: ETag }))).toBe(304);
  await expect(client.getObject({ Bucket, Key: 'small/weights' })).rejects.toThrow('cannot reach it');
  expect(await statusOf(edge.client(site.server.credentials).putObject({ Bucket, Key: 'new', Body: 'x' }))).toBe(503);
  const missing = await client.getObject({ Bucket, Key: 'missing' }).catch((error) => error.$response);
  expect([missing.statusCode, Number(missing.headers['x-copyset-view-age']) >= 1]).toEqual([404, true]);
  const status = await runWithText(['status', '--dir', edge.directory]);
  expect([status.code, status.out]).toEqual([
    3,
    expect.stringMatching(/cannot reach its upstream.*models +\d+ s old/s),
  ]);
  expect(await (await fetch(`${edge.status.metrics}/metrics`)).text()).toContain(
    'copyset_issue{code="edge.upstream_failed",edge="eight",severity="problem"} 1',
  );

  edge.link.heal();
  await expect.poll(() => edge.status.state).toBe('connected');
  expect((await download(client, Bucket, 'small/weights')).equals(small)).toBe(true);
  expect((await site.admin.status()).edges).toMatchObject([
    { name: 'eight', state: 'connected', budgetBytes: 64 * MiB },
  ]);
  expect(await (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text()).toContain(
    `copyset_edge_budget_bytes{edge="eight"} ${64 * MiB}`,
  );
});

test('a model that is larger than the budget is served, and evicts everything but pins', async () => {
  const budgetBytes = 8 * MiB;
  await using edge = await TestEdge.start(site.admin, 'tight', [Bucket], { budgetBytes });
  expect(await edge.run('warmup', 's3://models/large')).toMatchObject({
    code: 2,
    err: expect.stringContaining('does not fit'),
  });
  expect((await edge.run('warmup', 's3://models/small')).last).toMatchObject({ state: 'done', done: 3 * MiB + 2 });
  await edge.restart();
  let [isReading, mostBytes] = [true, 0];
  const reading = Promise.all([1, 2, 3].map(() => download(edge.client(), Bucket, 'large/weights'))).finally(() => {
    isReading = false;
  });
  while (isReading) mostBytes = Math.max(mostBytes, edge.status.usedBytes, await bytesOnDisk(edge));
  expect((await reading).every((read) => read.equals(large))).toBe(true);
  // A listing of the directory is no snapshot, so it may count a block and the one that replaces it.
  expect(mostBytes).toBeLessThan(budgetBytes + 2 * MiB);
  expect(await bytesOnDisk(edge)).toBeLessThanOrEqual(budgetBytes);
  expect((await edge.run('warmup', '--check', 's3://models/small')).last).toEqual({
    cachedBytes: 3 * MiB + 2,
    bytes: 3 * MiB + 2,
  });

  // A pin follows its prefix.
  await root.putObject({ Bucket, Key: 'small/tokens', Body: randomBytes(MiB) });
  await expect.poll(() => edge.status.pins).toMatchObject([{ prefix: 'small/', bytes: 4 * MiB + 2, missingBytes: 0 }]);
  await root.deleteObject({ Bucket, Key: 'small/tokens' });
  await edge.run('warmup', '--evict', 's3://models/small');
  expect(edge.status.pins).toEqual([]);
  expect((await edge.run('warmup', '--check', 's3://models/small')).last).toMatchObject({ cachedBytes: 0 });
});

test('a pin stays when a similar name is evicted, and counts what the edge lacks or cannot cache', async () => {
  const at = { Bucket: 'pins', Body: 'data' };
  await root.createBucket({ Bucket: 'pins' });
  for (const Key of ['llama/a', 'llama2/a', 'mixed/a']) await root.putObject({ ...at, Key });
  await root.putObject({ ...at, Key: 'mixed/b', SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) });
  await using edge = await TestEdge.start(site.admin, 'pins', ['pins']);
  for (const name of ['llama', 'llama2']) await edge.run('warmup', `s3://pins/${name}`);
  await root.deleteObject({ Bucket: 'pins', Key: 'llama/a' });
  await edge.run('warmup', '--evict', 's3://pins/llama');
  expect.soft(edge.status.pins).toMatchObject([{ prefix: 'llama2/', missingBytes: 0 }]);
  expect.soft((await edge.run('warmup', '--evict', 's3://pins/llama2/a')).err).toContain('pin s3://pins/llama2/');

  const mixed = await edge.run('warmup', 's3://pins/mixed');
  expect.soft([mixed.code === 0, JSON.stringify(mixed)]).toEqual([false, expect.stringContaining('encrypted')]);
  expect.soft((await edge.run('warmup', '--check', 's3://pins/mixed')).last).toEqual({ cachedBytes: 4, bytes: 8 });
  expect.soft(edge.status.problems).toEqual([expect.stringContaining('encrypted')]);

  // The edge learns of an object, and loses its link before it has loaded it.
  await edge.client(site.server.credentials).putObject({ ...at, Key: 'mixed/c', Body: 'more' });
  edge.link.cut('reset');
  await expect.poll(() => edge.status.pins.at(-1)?.bytes).toBe(12);
});

test('a damaged block is fetched again, and consecutive ranges are fetched ahead', async () => {
  await using edge = await TestEdge.start(site.admin, 'damaged', [Bucket]);
  for (const range of ['0-1048575', '1048576-1048600'])
    await download(edge.client(), Bucket, 'small/weights', `bytes=${range}`);
  await expect
    .poll(async () => (await edge.run('warmup', '--check', 's3://models/small/w')).last.cachedBytes)
    .toBe(3 * MiB);
  await edge.stop();
  const [flipped = '', cut = ''] = await blockFiles(edge);
  await writeFile(flipped, (await readFile(flipped)).fill(7, 500_000, 500_100));
  await writeFile(cut, '');
  await edge.restart();
  expect((await download(edge.client(), Bucket, 'small/weights')).equals(small)).toBe(true);
  expect(Math.round(edge.status.receivedBytes / MiB)).toBe(2);
});

test('other keys, writes and encrypted objects are forwarded, and a writer reads its write at the edge', async () => {
  await root.createBucket({ Bucket: 'runs' });
  await root.putBucketVersioning({ Bucket: 'runs', VersioningConfiguration: { Status: 'Enabled' } });
  await using edge = await TestEdge.start(site.admin, 'writes', ['runs']);
  const [reader, writer, at] = [edge.client(), edge.client(site.server.credentials), { Bucket: 'runs', Key: 'a' }];
  const { VersionId } = await writer.putObject({ ...at, Body: 'one' });
  expect(String(await download(reader, 'runs', 'a'))).toBe('one');
  const { UploadId } = await writer.createMultipartUpload(at);
  const { ETag } = await writer.uploadPart({ ...at, UploadId, PartNumber: 1, Body: 'two' });
  await writer.completeMultipartUpload({ ...at, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
  expect(String(await download(reader, 'runs', 'a'))).toBe('two');
  await writer.deleteObject(at);
  expect(await statusOf(reader.headObject(at))).toBe(404);
  expect(await (await reader.getObject({ ...at, VersionId })).Body?.transformToString()).toBe('one');
  await writer.deleteObject({ ...at, VersionId });
  expect((await reader.listObjectVersions({ Bucket: 'runs' })).Versions).toHaveLength(1);
  expect(String(await download(writer, Bucket, 'small/config'))).toBe('{}');
  expect((await reader.listBuckets()).Buckets?.map(({ Name }) => Name)).toEqual(['runs']);

  const key = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) };
  await writer.putObject({ Bucket: 'runs', Key: 'secret', Body: 'hidden', ...key });
  const { usedBytes } = edge.status;
  expect(await (await reader.getObject({ Bucket: 'runs', Key: 'secret', ...key })).Body?.transformToString()).toBe(
    'hidden',
  );
  expect([await keysIn(reader, 'runs'), edge.status.usedBytes]).toEqual([['secret'], usedBytes]);

  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::runs/public' },
    { Effect: 'Deny', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::runs/denied' },
  ];
  for (const Key of ['public', 'denied', 'other']) await root.putObject({ Bucket: 'runs', Key, Body: Key });
  await writer.putBucketPolicy({ Bucket: 'runs', Policy: JSON.stringify({ Statement }) });
  expect(await statusOf(reader.getObject({ Bucket: 'runs', Key: 'denied' }))).toBe(403);
  const anonymous = await Promise.all(['public', 'other'].map((Key) => fetch(`${edge.status.endpoint}/runs/${Key}`)));
  expect(anonymous.map(({ status, headers }) => [status, headers.has('x-copyset-view-age')])).toEqual([
    [200, true],
    [403, true],
  ]);
});

test('an edge loses a bucket that is taken away, and everything when it is removed', async () => {
  await root.createBucket({ Bucket: 'second' });
  await using edge = await TestEdge.start(site.admin, 'lyon', [Bucket]);
  const upstream = (...args: string[]) => runCommand(['edge', ...args, '--dir', site.directory]);
  await edge.run('warmup', 's3://models/small');
  expect(await upstream('add', 'lyon', '--buckets', Bucket)).toMatchObject({
    code: 2,
    err: expect.stringContaining('exists'),
  });
  await upstream('set', 'lyon', '--buckets', 'second');
  await expect.poll(() => edge.status.buckets).toEqual([{ name: 'second', viewAgeMs: expect.any(Number) }]);
  expect(await statusOf(edge.client().getObject({ Bucket, Key: 'small/config' }))).toBe(403);
  expect(await upstream('rm', 'lyon')).toMatchObject({ code: 0 });
  await expect.poll(() => blockFiles(edge)).toEqual([]);
  expect(edge.status).toMatchObject({ state: 'removed', buckets: [] });
  expect((await upstream('ls')).lines.map(({ name }) => name)).not.toContain('lyon');
  expect((await edge.run('bucket', 'ls')).err).toContain('This is an edge');

  await edge.join(site.admin, { name: 'lyon', buckets: [Bucket] });
  await expect.poll(() => edge.status.pins).toMatchObject([{ bytes: 3 * MiB + 2, missingBytes: 0 }]);
});

test('an edge follows an upstream that was restored from an old copy', async () => {
  await using edge = await TestEdge.start(site.admin, 'restored', [Bucket]);
  await root.putObject({ Bucket, Key: 'r/old', Body: 'old' });
  await site.stop();
  const restore = await site.backUp();
  await site.start();
  await site.client().putObject({ Bucket, Key: 'r/lost', Body: 'lost' });
  await site.client().deleteObject({ Bucket, Key: 'r/old' });
  await expect.poll(() => keysIn(edge.client(), Bucket, 'r/')).toEqual(['r/lost']);
  edge.link.cut('reset');
  await site.stop();
  await restore();
  await site.start();
  // The new history gets longer than the one that the edge has seen.
  for (let count = 0; count < 20; count++) await site.client().putObject({ Bucket, Key: 'r/new', Body: 'new' });
  edge.link.heal();
  await expect.poll(() => keysIn(edge.client(), Bucket, 'r/')).toEqual(['r/new', 'r/old']);
});
