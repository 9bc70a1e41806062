/** The commands for coded buckets, and each feature that must work with them as it does with copies. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { backup, backupFlags } from '../../features/backup/support.ts';
import { S3Client } from '../../support/client.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { safetensorsOf } from '../../support/safetensors.ts';
import { download, TestEdge } from '../../support/test-edge.ts';

const Bucket = 'coded';
/** With blocks of 1 MiB, the largest object has a manifest. */
const sizes = [0, 1, 128 * KiB - 1, 128 * KiB, 17 * MiB + 5];
const objects = new Map(sizes.map((bytes) => [`size-${bytes}`, randomBytes(bytes)]));
const [largeKey, large] = [...objects].at(-1) as [string, Buffer];
/** Background jobs copy or convert many megabytes during these waits, and some pause for 5 s before a retry. */
const patience = { timeout: 90_000, interval: 200 };

let folder: string;
let site: TestSite;

async function run(words: string, at = site) {
  const { code, out, err } = await runWithText([...words.split(' '), '--dir', at.directory]);
  return { code, text: (out + err).replaceAll(/\s+/g, ' ') };
}

const success = (text = '') => ({ code: 0, text: expect.stringContaining(text) });

async function expectObjects(client = site.client(), bucket = Bucket): Promise<void> {
  for (const [key, body] of objects) expect((await download(client, bucket, key)).equals(body), key).toBe(true);
}

function blocksOf(key: string, bucket = Bucket, at = site) {
  return Array.fromAsync(at.admin.objectLocations({ bucket, key }));
}

async function codeOf(...object: Parameters<typeof blocksOf>): Promise<string | undefined> {
  return (await blocksOf(...object))[0]?.placement.erasure;
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-coded-'));
  const [, backupUrl = '', , backupKeyFile = ''] = await backupFlags(folder);
  site = await TestSite.start('a', {
    volumes: 7,
    backupUrl,
    backupKeyFile,
    backupSchedule: 'off',
    drillSchedule: 'off',
  });
  expect(await run('bucket create coded --erasure 4+2 --block-bytes 1MiB')).toEqual(success('have room for about'));
  for (const [Key, Body] of objects) await site.client().putObject({ Bucket, Key, Body });
});

afterAll(async () => {
  await site[Symbol.asyncDispose]();
  await rm(folder, { recursive: true });
});

test.each([
  ['bucket create other --erasure 8+3', '4+2'],
  ['bucket create other --erasure 4+1', 'is not an erasure code'],
  ['bucket create other --erasure 4+2 --copies 3', 'leave them out'],
  ['bucket create coded --erasure 3+3', 'bucket placement coded --erasure 3+3'],
  ['bucket set coded --write-quorum 3', 'has no write quorum'],
  ['bucket placement coded disk=2', 'one kind of disk'],
  ['bucket placement coded --copies 2', '1 disk instead of 2'],
])('`%s` is refused, and changes nothing', async (words, reason) => {
  const { code, text } = await run(words);
  expect([code === 0, text]).toEqual([false, expect.stringContaining(reason)]);
  expect(await site.admin.listBuckets({})).toMatchObject([{ name: Bucket, erasure: '4+2', writeQuorum: 2 }]);
});

test('commands show the code and the fragments, and a scheduler counts only the data', async () => {
  expect(await run('bucket ls')).toEqual(success('coded 4+2 any -'));
  expect(await run(`object verify coded/${largeKey}`)).toEqual(success('good parity 5'));
  const located = await site.admin.locateObjects({ bucket: Bucket, prefix: largeKey });
  expect(located.objects[0]?.nodes).toEqual({ server: large.byteLength });
});

test('ranges cross fragments and blocks', async () => {
  for (const from of [0, 256 * KiB - 1, MiB - 1, 17 * MiB - 10]) {
    const range = await download(site.client(), Bucket, largeKey, `bytes=${from}-${from + 299_999}`);
    expect(range.equals(large.subarray(from, from + 300_000))).toBe(true);
  }
});

test('an edge and a target get whole objects', async () => {
  await using edge = await TestEdge.start(site.admin, 'edge', [Bucket]);
  await expectObjects(edge.client());
  const url = await mkdtemp(join(folder, 'target-'));
  await site.admin.addTarget({ name: 'nas', bucket: Bucket, url });
  await expect.poll(async () => (await readFile(join(url, largeKey))).equals(large), patience).toBe(true);
});

test('a restored bucket keeps its code, or gets copies in a store that is too small for it', async () => {
  await backup('create', '--dir', site.directory);
  const restore = `backup restore ${join(folder, 'backups')} s3://coded`;
  expect(await run(`${restore} --into restored`)).toEqual(success());
  expect(await codeOf(largeKey, 'restored')).toBe('4+2');
  await expectObjects(site.client(), 'restored');
  await using small = await TestSite.start('small');
  expect(await run(`${restore} --backup-key-file ${join(folder, 'key')}`, small)).toEqual(success('whole copies'));
  await expectObjects(small.client());
});

test('a replica chooses its own code, and takes part in later writes', async () => {
  await using replica = await TestSite.start('b', { volumes: 4 });
  await site.admit(replica);
  await site.admin.replicateBucket({ bucket: Bucket, sites: ['b'] });
  await expect.poll(() => run('bucket placement coded --erasure 2+2', replica), patience).toEqual(success('done'));
  objects.set('later', randomBytes(300_000));
  await site.client().putObject({ Bucket, Key: 'later', Body: objects.get('later') as Buffer });
  for (const key of [largeKey, 'later']) await expect.poll(() => codeOf(key, Bucket, replica), patience).toBe('2+2');
  expect(await codeOf('later')).toBe('4+2');
  await expectObjects(replica.client(site.server.credentials));
  expect(await run('bucket replicate coded --stop --force')).toEqual(success());
});

test('models share their equal tensors', async () => {
  await site.admin.createBucket({ bucket: 'tensors', erasure: '4+2' });
  const tensors = ['a', 'b'].map((name) => ({ name, data: randomBytes(4 * MiB) }));
  const [first, second] = [safetensorsOf(tensors), safetensorsOf(tensors, 'a longer header')];
  using client = new S3Client({ ...site.server.credentials, endpoint: site.server.endpoint });
  await client.put('tensors', 'first', first);
  await client.put('tensors', 'second', second);
  const tensorBlocks = async (key: string) => (await blocksOf(key, 'tensors')).slice(-2).map(({ block }) => block);
  expect(await tensorBlocks('second')).toEqual(await tensorBlocks('first'));
  expect((await client.get('tensors', 'second'))?.body.equals(second)).toBe(true);
});

test('locked and encrypted versions, copies and an open upload survive conversions', async () => {
  const [s3, Body] = [site.client(), randomBytes(300_000)];
  const object = { Bucket: 'locked', Key: 'object' };
  await s3.createBucket({ Bucket: 'locked', ObjectLockEnabledForBucket: true });
  const held = await s3.putObject({ ...object, Body, ServerSideEncryption: 'AES256', ObjectLockLegalHoldStatus: 'ON' });
  const version = { ...object, VersionId: held.VersionId };
  for (const [change, erasure] of [['disk --erasure 3+3', '3+3'], ['--copies 3 --force']]) {
    const upload = { ...object, UploadId: (await s3.createMultipartUpload(object)).UploadId };
    expect(await run(`bucket placement locked ${change}`)).toEqual(success('move of locked done'));
    const { ETag } = await s3.uploadPart({ ...upload, PartNumber: 1, Body });
    await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ ETag, PartNumber: 1 }] } });
    expect(await run(`bucket placement locked ${change}`)).toEqual(success('] move of locked'));
    expect(await codeOf('object', 'locked')).toBe(erasure);
    await s3.copyObject({ Bucket, Key: 'copy', CopySource: 'locked/object' });
    expect((await download(s3, Bucket, 'copy')).equals(Body)).toBe(true);
    const old = await s3.getObject(version);
    expect([old.ETag, await old.Body?.transformToString('hex')]).toEqual([held.ETag, Body.toString('hex')]);
    await expect(s3.deleteObject(version)).rejects.toMatchObject({ name: 'AccessDenied' });
  }
  expect(await run('bucket placement locked')).toEqual(success('locked 3 disk=3'));
});

test('after a drain, the database of the catalog and two more disks may be lost together', async () => {
  expect(await run('volume drain v1')).toEqual(success());
  expect(await run('volume forget v1')).toEqual(success());
  const survivedVolumes = async () => (await site.admin.status()).catalog.survivesVolumes;
  await expect.poll(survivedVolumes, patience).toBeGreaterThanOrEqual(2);
  await site.stop();
  for (const lost of ['catalog/catalog.sqlite', 'volumes/v1', 'volumes/v2', 'volumes/v3'])
    await rm(join(site.directory, lost), { recursive: true, force: lost === 'volumes/v1' });
  await site.start();
  await expectObjects();
});
