/** Forks on one server, through the commands and a stock client. */

import { randomBytes } from 'node:crypto';
import type { S3 } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { readStore, storeCodec, storeKey } from '../../../src/store/catalog/records/store-entry.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';
import { backup, startWithBackups } from '../backup/support.ts';

const content = { 'train/a': 'first', 'train/b': 'second' };

async function fill(s3: S3, Bucket = 'data') {
  await s3.createBucket({ Bucket });
  for (const [Key, Body] of Object.entries({ ...content, 'train2/c': 'other' }))
    await s3.putObject({ Bucket, Key, Body });
}

async function contentOf(s3: S3, Bucket: string) {
  const { Contents = [] } = await s3.listObjectsV2({ Bucket });
  const read = async ({ Key }: { Key?: string | undefined }) => [
    Key,
    await (await s3.getObject({ Bucket, Key })).Body?.transformToString(),
  ];
  return Object.fromEntries(await Promise.all(Contents.map(read)));
}

function commandsOf({ directory }: TestSite) {
  const environment = { COPYSET_DIR: directory, AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined };
  return async (line: string, answer?: string) => {
    const readLine = answer === undefined ? undefined : async () => answer;
    const { code, out, err } = await runWithText(line.split(' '), environment, true, readLine);
    return { code, text: (out + err).replaceAll(/\s+/g, ' ') };
  };
}

const done = (text: string) => ({ code: 0, text: expect.stringContaining(text) });
const refused = (text: string) => ({ code: expect.toSatisfy((code) => code > 0), text: expect.stringContaining(text) });

test('a data set is frozen, gets its next version, and is removed', async () => {
  await using site = await TestSite.start('a');
  const [s3, copyset] = [site.client(), commandsOf(site)];
  await fill(s3);
  // Without its slash, the folder must not take in `train2/`.
  expect(await copyset('bucket fork s3://data/train train-v1 --read-only')).toEqual(done('2 records'));
  expect(await copyset('bucket fork s3://train-v1 train-v2')).toEqual(done('is a fork of s3://train-v1/'));
  await s3.putObject({ Bucket: 'data', Key: 'train/a', Body: 'later' });
  await s3.putObject({ Bucket: 'train-v2', Key: 'train/b', Body: 'better' });
  await s3.deleteObject({ Bucket: 'train-v2', Key: 'train/a' });
  expect(await contentOf(s3, 'train-v1')).toEqual(content);
  expect(await contentOf(s3, 'train-v2')).toEqual({ 'train/b': 'better' });
  expect(await copyset('bucket ls')).toEqual(done('read-only fork of s3://data/train/'));
  const { text: differences } = await copyset('sync s3://train-v2 s3://train-v1 --dry-run --delete');
  expect(differences).toMatch(/copy.*train\/b/);
  expect(differences).toMatch(/delete.*train\/a/);

  expect(await copyset('bucket rm train-v2', 'y')).toEqual(refused('has objects'));
  expect(await copyset('bucket rm train-v1', 'n')).toEqual(refused('All its objects will be deleted'));
  expect(await contentOf(s3, 'train-v1')).toEqual(content);
  expect(await copyset('bucket rm train-v1', 'y')).toEqual(done('2 records'));
  expect((await site.admin.listBuckets({})).map(({ name }) => name)).toEqual(['data', 'train-v2']);
});

test('a mistake creates nothing', async () => {
  await using site = await TestSite.start('a');
  const [s3, copyset] = [site.client(), commandsOf(site)];
  await fill(s3);
  await s3.putBucketVersioning({ Bucket: 'data', VersioningConfiguration: { Status: 'Enabled' } });
  await s3.deleteObject({ Bucket: 'data', Key: 'train2/c' });
  expect(await copyset('bucket fork s3://data/trian/ fork')).toEqual(refused('no object is under s3://data/trian/'));
  expect(await copyset('bucket fork s3://data/train2/ fork')).toEqual(refused('no object is under s3://data/train2/'));
  expect(await copyset('bucket fork s3://date/ fork')).toEqual(refused('does not exist'));
  expect(await copyset('bucket fork s3://data/ data')).toEqual(refused('always a new bucket'));
  expect(await copyset('bucket fork s3://data/ Train_3')).toEqual(refused('name'));
  expect((await site.admin.listBuckets({})).map(({ name }) => name)).toEqual(['data']);
});

test('not even the root key changes a read-only fork', async () => {
  await using site = await TestSite.start('a');
  const s3 = site.client();
  await fill(s3);
  await commandsOf(site)('bucket fork s3://data/train/ frozen --read-only');
  const object = { Bucket: 'frozen', Key: 'train/a' };
  const Rules = [{ Status: 'Enabled' as const, Filter: {}, Expiration: { Days: 1 } }];
  const changes = [
    () => s3.putObject({ ...object, Body: 'changed' }),
    () => s3.putObject({ ...object, Key: 'new', Body: 'added' }),
    () => s3.copyObject({ ...object, CopySource: 'data/train/b' }),
    () => s3.createMultipartUpload(object),
    () => s3.deleteObject(object),
    () => s3.deleteObject({ ...object, VersionId: 'null' }),
    () => s3.putObjectTagging({ ...object, Tagging: { TagSet: [{ Key: 'a', Value: 'b' }] } }),
    () => s3.putBucketLifecycleConfiguration({ Bucket: 'frozen', LifecycleConfiguration: { Rules } }),
    () => s3.deleteBucket({ Bucket: 'frozen' }),
  ];
  for (const change of changes)
    await expect(change()).rejects.toMatchObject({
      name: 'AccessDenied',
      message: expect.stringContaining('read-only'),
    });
  const { Errors } = await s3.deleteObjects({ Bucket: 'frozen', Delete: { Objects: [{ Key: 'train/a' }] } });
  expect(Errors).toMatchObject([{ Code: 'AccessDenied' }]);
  expect(await contentOf(s3, 'frozen')).toEqual(content);
});

test('a fork inherits what protects its source, and nothing that opens or deletes', async () => {
  await using site = await TestSite.start('a', { volumes: 3 });
  const [s3, Bucket] = [site.client(), 'data'];
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await Array.fromAsync(site.admin.placeBucket({ bucket: Bucket, copies: 2, force: true }));
  await site.admin.setQuota({ bucket: Bucket, bytes: 100_000 });
  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
  await s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
  await s3.deletePublicAccessBlock({ Bucket });
  const statement = { Principal: '*', Action: 's3:GetObject' };
  const Statement = [
    { ...statement, Effect: 'Allow', Resource: 'arn:aws:s3:::data/*' },
    { ...statement, Effect: 'Deny', Resource: 'arn:aws:s3:::data/secret' },
  ];
  await s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
  await s3.putObject({ Bucket, Key: 'held', Body: 'text', ObjectLockLegalHoldStatus: 'ON', ACL: 'public-read' });
  await s3.putObject({ Bucket, Key: 'secret', Body: 'text' });

  expect(await commandsOf(site)('bucket fork s3://data next')).toMatchObject({ code: 0 });
  const [fork] = await site.admin.listBuckets({ prefix: 'next' });
  expect(fork).toMatchObject({ copies: 2, quotaBytes: 100_000, encryption: 'sse-s3', objects: 2 });
  expect(fork?.objectLock).toBeUndefined();
  expect((await fetch(`${site.server.endpoint}/next/held`)).status).toBe(403);
  await expect(s3.getObject({ Bucket: 'next', Key: 'secret' })).rejects.toMatchObject({ name: 'AccessDenied' });
  const copy = await s3.getObject({ Bucket: 'next', Key: 'held' });
  expect([copy.ServerSideEncryption, await copy.Body?.transformToString()]).toEqual(['AES256', 'text']);
  const tooLarge = s3.putObject({ Bucket: 'next', Key: 'large', Body: randomBytes(100_000) });
  await expect(tooLarge).rejects.toMatchObject({ name: 'QuotaExceeded' });
  await s3.deleteObject({ Bucket: 'next', Key: 'held' });

  await commandsOf(site)('bucket fork s3://next frozen --read-only');
  expect(await commandsOf(site)('bucket rm frozen --yes')).toMatchObject({ code: 0 });
});

test('a key forks only what it could copy', async () => {
  const adminListen = `127.0.0.1:${await freePort()}`;
  await using site = await TestSite.start('a', { adminListen });
  const s3 = site.client();
  await fill(s3);
  await s3.putObject({ Bucket: 'data', Key: 'labels/x', Body: 'x', Tagging: 'class=secret' });
  const allow = (Action: string, Resource = '*') => ({ Effect: 'Allow', Action, Resource });
  const deny = (Action: string, Resource: string, more = {}) => ({ Effect: 'Deny', Action, Resource, ...more });
  const forkWith = async (prefix: string, ...Statement: object[]) => {
    const policy = JSON.stringify({ Version: '2012-10-17', Statement });
    const { accessKeyId, secretAccessKey } = await site.admin.createKey({ name: 'team', policy });
    const admin = connectAdmin({ url: `http://${adminListen}`, credentials: { accessKeyId, secretAccessKey } });
    const job = Array.fromAsync(admin.forkBucket({ bucket: 'data', prefix, name: 'fork' }));
    return await job.then((reports) => reports.at(-1)?.error ?? 'done', String);
  };
  const both = [allow('s3:*'), allow('admin:forkBucket')];
  const secret = { Condition: { StringEquals: { 's3:ExistingObjectTag/class': 'secret' } } };
  expect(await forkWith('train/', allow('s3:*'))).toContain('admin:forkBucket');
  expect(await forkWith('train/', ...both, deny('s3:CreateBucket', '*'))).toContain('s3:CreateBucket');
  expect(await forkWith('train/', ...both, deny('s3:ListBucket', '*'))).toContain('s3:ListBucket');
  expect(await forkWith('train/', ...both, deny('s3:GetObject', 'arn:aws:s3:::data/train/b'))).toContain(
    's3:GetObject',
  );
  expect(await forkWith('labels/', ...both, deny('s3:GetObject', '*', secret))).toContain('s3:GetObject');
  const noTags = deny('s3:GetObjectTagging', 'arn:aws:s3:::data/*');
  expect(await forkWith('labels/', ...both, noTags)).toContain('s3:GetObjectTagging');
  expect((await site.admin.listBuckets({})).map(({ name }) => name)).toEqual(['data']);
  expect(await forkWith('train/', ...both, deny('s3:GetObject', '*', secret), noTags)).toBe('done');
  expect(await contentOf(s3, 'fork')).toEqual(content);
});

test('a restored fork is still read-only and the same fork, unless only a part of it is restored', async () => {
  const { site, client: s3, dir, create, url } = await startWithBackups();
  await fill(s3);
  await runCommand(['bucket', 'fork', 's3://data/train/', 'frozen', '--read-only', ...dir]);
  await create();
  await backup('restore', url, 's3://frozen', '--into', 'whole', ...dir);
  await backup('restore', url, 's3://frozen/train/a', '--into', 'part', ...dir);
  const forkOf = async (prefix: string) => (await site.admin.listBuckets({ prefix }))[0]?.fork;
  expect(await forkOf('whole')).toEqual({ ...(await forkOf('frozen')), isReadOnly: true });
  expect(await forkOf('part')).toBeUndefined();
  expect(await contentOf(s3, 'whole')).toEqual(content);
  await expect(s3.deleteObject({ Bucket: 'whole', Key: 'train/a' })).rejects.toThrow('read-only');
});

test('an upgraded store neither makes nor restores a fork while earlier programs may still open it', async () => {
  const { site, client: s3, create, url } = await startWithBackups();
  const copyset = commandsOf(site);
  await fill(s3);
  await copyset('bucket fork s3://data/train/ frozen --read-only');
  await create();
  await site.stop();
  await withCatalog(site.directory, async (kv) => {
    const value = storeCodec.encode({ ...(await readStore(kv, {})).record, formatLevel: 14 });
    await kv.commit({ put: [{ key: storeKey, value }] });
  });
  await site.start();
  const lines = ['bucket fork s3://data second', `backup restore ${url} s3://frozen --into restored`];
  for (const line of lines) expect(await copyset(line)).toEqual(refused('copyset format enable'));
  await copyset('format enable');
  for (const line of lines) expect(await copyset(line)).toMatchObject({ code: 0 });
});
