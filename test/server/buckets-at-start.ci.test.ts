/** The option `buckets`. protected-buckets.virtual.nightly.test.ts has its story in a protected pair. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { root } from '../../tools/process.ts';
import { backup, backupFolder, startWithBackups } from '../features/backup/support.ts';
import { S3Client } from '../support/client.ts';
import { TestSite } from '../support/joined-sites.ts';
import { runCommand } from '../support/run-command.ts';

const namesAt = async ({ admin }: TestSite) => (await admin.listBuckets({})).map(({ name }) => name);
const object = { Bucket: 'models', Key: 'key' };
const readAt = async (site: TestSite) => (await site.client().getObject(object)).Body?.transformToString();

test('each start creates the missing buckets, and leaves all others as they are', async () => {
  await using site = await TestSite.start('a', { buckets: 'models,photos,logs' });
  await site.client().putBucketVersioning({ Bucket: 'models', VersioningConfiguration: { Status: 'Enabled' } });
  await site.client().deleteBucket({ Bucket: 'photos' });
  await site.stop();
  await expect(site.start({ buckets: 'Photos' })).rejects.toThrow('Invalid bucket name "Photos"');
  await site.start({ buckets: 'models,photos' });
  expect(await namesAt(site)).toEqual(['logs', 'models', 'photos']);
  expect(await site.client().getBucketVersioning({ Bucket: 'models' })).toMatchObject({ Status: 'Enabled' });
});

test.for([
  { what: 'the whole store', source: [] },
  { what: 'one bucket', source: ['s3://models'] },
])('only empty buckets give way to a restore of $what', async ({ source }) => {
  const original = await startWithBackups();
  await original.client.putObject({ ...object, Body: 'saved' });
  await original.create();
  await using site = await TestSite.start('b', { buckets: 'models,photos' });
  const restore = ['restore', original.url, ...source, ...original.from.slice(1), '--dir', site.directory];
  const { UploadId } = await site.client().createMultipartUpload(object);
  expect((await runCommand(['backup', ...restore])).code).not.toBe(0);
  await site.client().abortMultipartUpload({ ...object, UploadId });
  await backup(...restore);
  await site.stop();
  await site.start();
  expect([await namesAt(site), await readAt(site)]).toEqual([['models', 'photos'], 'saved']);
});

test('a site with empty buckets takes the root key of its group, and only they give way to replicas', async () => {
  await using a = await TestSite.start('a', { buckets: 'models,photos' });
  await using b = await TestSite.start('b', { buckets: 'models,photos' });
  await a.admit(b);
  await a.client().putObject({ ...object, Body: 'from a' });
  await b.client().putObject({ Bucket: 'photos', Key: 'key', Body: 'from b' });
  await expect(a.admin.replicateBucket({ bucket: 'photos', sites: ['b'] })).rejects.toMatchObject({
    code: 'already_exists',
  });
  await a.admin.replicateBucket({ bucket: 'models', sites: ['b'] });
  await expect.poll(() => readAt(b).catch(String), { timeout: 20_000 }).toBe('from a');
});

test('the Compose service of the guide has its buckets as soon as it is healthy', async () => {
  const guide = await readFile(join(root, 'docs/operating/move-from-minio.md'), 'utf8');
  const [, after] = [...guide.matchAll(/^```yaml\n(.*?)^```$/gms)].map(([, text = '']) => parse(text));
  const { environment, healthcheck } = after.services.minio;
  // An address of its own lets the server have the ports of the image.
  const host = `127.9.${process.pid % 250}.1`;
  const env = {
    ...environment,
    COPYSET_DIR: (await backupFolder()).path('data'),
    COPYSET_LISTEN: `${host}:9000`,
    COPYSET_ADMIN_LISTEN: `${host}:9003`,
    COPYSET_METRICS_LISTEN: `${host}:9101`,
  };
  const server = spawn(process.execPath, [join(root, 'bin/copyset.mjs'), 'serve'], { env, stdio: 'ignore' });
  const ended = once(server, 'close');
  onTestFinished(async () => {
    server.kill();
    await ended;
  });
  const [, , flag, script] = healthcheck.test;
  const check = () => promisify(execFile)(process.execPath, [flag, script.replace('127.0.0.1', host)]);
  await expect.poll(check, { timeout: 30_000 }).toBeDefined();
  const key = { accessKeyId: 'minioadmin', secretAccessKey: 'minioadmin' };
  using client = new S3Client({ endpoint: `http://${host}:9000`, ...key });
  expect([await client.list('photos'), await client.list('models')]).toEqual([[], []]);
});
