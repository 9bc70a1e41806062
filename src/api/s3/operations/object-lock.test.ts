/** Object lock, as the AWS SDK for JavaScript sees it. */

import { type PutObjectCommandInput, S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { errorCode, startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { dayMs } from '../../../base/units.ts';
import type { AccessKey } from '../../../store/access/credentials.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { versionsIn } from '../../../store/catalog/records/version.ts';

let s3Api: TestS3Api;
let root: S3;
const Bucket = 'locked';

function connect(credentials: AccessKey): S3 {
  const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
  return new S3({
    endpoint,
    credentials: { ...credentials },
    region: 'us-east-1',
    forcePathStyle: true,
    maxAttempts: 1,
  });
}

beforeAll(async () => {
  s3Api = await startTestS3Api();
  root = connect(testKey);
  await root.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
});

afterAll(() => s3Api.server.abort());

const inDays = (days: number) => new Date(Math.floor(Date.now() / 1000) * 1000 + days * dayMs);
const bypass = { BypassGovernanceRetention: true };
const retained = (ObjectLockMode: 'GOVERNANCE' | 'COMPLIANCE', ObjectLockRetainUntilDate = inDays(2)) => ({
  ObjectLockMode,
  ObjectLockRetainUntilDate,
});

async function put(Key: string, input: Partial<PutObjectCommandInput> = {}) {
  const { VersionId } = await root.putObject({ Bucket, Key, Body: Key, ...input });
  return { Bucket: input.Bucket ?? Bucket, Key, VersionId };
}

/** Resolves with `ok` or the error code. */
const outcome = (call: Promise<unknown>) => call.then(() => 'ok').catch((error: Error) => error.name);

test('a bucket with object lock has versioning, which cannot be suspended', async () => {
  expect((await root.getBucketVersioning({ Bucket })).Status).toBe('Enabled');
  const { ObjectLockConfiguration } = await root.getObjectLockConfiguration({ Bucket });
  expect(ObjectLockConfiguration).toEqual({ ObjectLockEnabled: 'Enabled' });
  const suspend = root.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Suspended' } });
  expect(await outcome(suspend)).toBe('InvalidBucketState');
  const again = root.createBucket({ Bucket: 'bucket', ObjectLockEnabledForBucket: true });
  expect(await outcome(again)).toBe('BucketAlreadyOwnedByYou');
});

test('a bucket without object lock refuses locks, and can turn it on once it has versioning', async () => {
  const plain = { Bucket: 'plain' };
  await root.createBucket(plain);
  const version = { ...(await put('old', plain)), VersionId: 'null' };
  const hold = () => root.putObjectLegalHold({ ...version, LegalHold: { Status: 'ON' } });
  const refused = [
    put('key', { ...plain, ...retained('GOVERNANCE') }),
    root.createMultipartUpload({ ...plain, Key: 'key', ObjectLockLegalHoldStatus: 'ON' }),
    root.copyObject({ ...plain, Key: 'key', CopySource: 'plain/old', ObjectLockLegalHoldStatus: 'ON' }),
    root.getObjectRetention(version),
    hold(),
  ];
  expect(new Set(await Promise.all(refused.map(outcome)))).toEqual(new Set(['InvalidRequest']));
  const enable = () =>
    root.putObjectLockConfiguration({ ...plain, ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled' } });
  expect(await outcome(enable())).toBe('InvalidBucketState');
  await root.putBucketVersioning({ ...plain, VersioningConfiguration: { Status: 'Enabled' } });
  await enable();
  await hold();
  expect(await outcome(root.deleteObject(version))).toBe('AccessDenied');
});

test('compliance retention can only be extended, even by the root key', async () => {
  const until = inDays(2);
  const version = await put('compliance', retained('COMPLIANCE', until));
  expect(await root.headObject(version)).toMatchObject(retained('COMPLIANCE', until));
  await expect(root.deleteObject({ ...version, ...bypass })).rejects.toThrow('compliance retention until');
  const set = (Retention: object) => outcome(root.putObjectRetention({ ...version, ...bypass, Retention }));
  expect(await set({ Mode: 'COMPLIANCE', RetainUntilDate: inDays(1) })).toBe('AccessDenied');
  expect(await set({ Mode: 'GOVERNANCE', RetainUntilDate: inDays(3) })).toBe('AccessDenied');
  expect(await set({})).toBe('AccessDenied');
  const longer = { Mode: 'COMPLIANCE', RetainUntilDate: inDays(3) };
  expect(await set(longer)).toBe('ok');
  await root.putObjectTagging({ ...version, Tagging: { TagSet: [] } });
  await root.putObjectLegalHold({ ...version, LegalHold: { Status: 'OFF' } });
  expect((await root.getObjectRetention(version)).Retention).toEqual(longer);
});

test('a locked version can be hidden by a new version or a delete marker', async () => {
  const version = await put('hidden', retained('COMPLIANCE'));
  await put('hidden', { Body: 'newer' });
  const { VersionId } = await root.deleteObject({ Bucket, Key: 'hidden' });
  await root.deleteObject({ ...version, VersionId });
  expect(await (await root.getObject(version)).Body?.transformToString()).toBe('hidden');
});

test('governance retention yields only to the header together with the permission', async () => {
  const all = { Effect: 'Allow', Action: 's3:*', Resource: '*' };
  const noBypass = { Effect: 'Deny', Action: 's3:BypassGovernanceRetention', Resource: 'arn:aws:s3:::locked/kept*' };
  const user = connect(await s3Api.createKey('user', [all, noBypass]));
  const [kept, free] = [await put('kept', retained('GOVERNANCE')), await put('free', retained('GOVERNANCE'))];
  expect(await outcome(root.deleteObject(kept))).toBe('AccessDenied');
  expect(await outcome(user.deleteObject({ ...kept, ...bypass }))).toBe('AccessDenied');
  expect(await outcome(user.putObjectRetention({ ...kept, ...bypass, Retention: {} }))).toBe('AccessDenied');
  const Objects = [kept, free].map(({ Key, VersionId }) => ({ Key, VersionId }));
  expect(await user.deleteObjects({ Bucket, Delete: { Objects }, ...bypass })).toMatchObject({
    Errors: [{ Key: 'kept', Code: 'AccessDenied' }],
    Deleted: [{ Key: 'free' }],
  });
  await root.putObjectRetention({ ...kept, ...bypass, Retention: {} });
  expect(await outcome(root.getObjectRetention(kept))).toBe('NoSuchObjectLockConfiguration');
  await user.deleteObject({ ...kept, ...bypass });
});

test('a legal hold cannot be bypassed, and outlasts the retention', async () => {
  const lock = { retention: { mode: 'COMPLIANCE', untilMs: Date.now() + 300 } } as const;
  const version = await put('held', { ObjectLockLegalHoldStatus: 'ON' });
  await s3Api.storage.store.changeObject(Bucket, 'held', { lock });
  await expect.poll(() => Date.now()).toBeGreaterThan(lock.retention.untilMs);
  expect((await root.getObjectLegalHold(version)).LegalHold).toEqual({ Status: 'ON' });
  await expect(root.deleteObject({ ...version, ...bypass })).rejects.toThrow('legal hold');
  await root.putObjectLegalHold({ ...version, LegalHold: { Status: 'OFF' } });
  await root.deleteObject(version);
});

test('of a delete and a legal hold that race, only one succeeds', async () => {
  const { store } = s3Api.storage;
  for (let round = 0; round < 10; round++) {
    const options = { versionId: (await put('raced')).VersionId };
    const calls = [
      () => store.changeObject(Bucket, 'raced', { lock: { hasLegalHold: true } }, options),
      () => store.delete(Bucket, 'raced', options),
    ];
    const outcomes = await Promise.all((round % 2 ? calls : calls.toReversed()).map((call) => outcome(call())));
    expect(outcomes.filter((each) => each === 'ok')).toHaveLength(1);
  }
});

test('default retention applies to puts, copies and uploads that have none of their own', async () => {
  const own = { Bucket: 'default' };
  await root.createBucket({ ...own, ObjectLockEnabledForBucket: true });
  const upload = async (Key: string, input: object) => {
    const { UploadId } = await root.createMultipartUpload({ ...own, Key, ...input });
    const { ETag } = await root.uploadPart({ ...own, Key, UploadId, PartNumber: 1, Body: 'x' });
    await root.completeMultipartUpload({
      ...own,
      Key,
      UploadId,
      MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] },
    });
  };
  const ObjectLockConfiguration = {
    ObjectLockEnabled: 'Enabled',
    Rule: { DefaultRetention: { Mode: 'GOVERNANCE', Years: 1 } },
  } as const;
  await put('earlier', own);
  await root.putObjectLockConfiguration({ ...own, ObjectLockConfiguration });
  expect(await root.getObjectLockConfiguration(own)).toMatchObject({ ObjectLockConfiguration });
  await put('put', { ...own, ...retained('COMPLIANCE'), ObjectLockLegalHoldStatus: 'ON' });
  await root.copyObject({ ...own, Key: 'copy', CopySource: 'default/put' });
  await root.copyObject({ ...own, Key: 'own copy', CopySource: 'default/put', ...retained('GOVERNANCE') });
  await upload('upload', { ObjectLockLegalHoldStatus: 'ON' });
  await upload('own upload', retained('COMPLIANCE'));
  const describe = async (Key: string) => {
    const head = await root.headObject({ ...own, Key });
    const days = (Number(head.ObjectLockRetainUntilDate ?? Date.now()) - Date.now()) / dayMs;
    return [head.ObjectLockMode, Math.min(365, Math.round(days)), head.ObjectLockLegalHoldStatus].join(' ').trim();
  };
  expect(await Promise.all(['earlier', 'put', 'copy', 'own copy', 'upload', 'own upload'].map(describe))).toEqual([
    '0',
    'COMPLIANCE 2 ON',
    'GOVERNANCE 365',
    'GOVERNANCE 2',
    'GOVERNANCE 365 ON',
    'COMPLIANCE 2',
  ]);
});

test('setting and seeing a lock need their own permissions', async () => {
  const statement = { Effect: 'Allow', Action: ['s3:PutObject', 's3:GetObject', 's3:CreateBucket'], Resource: '*' };
  const user = connect(await s3Api.createKey('narrow', [statement]));
  const object = { Bucket, Key: 'narrow' };
  for (const lock of [retained('GOVERNANCE'), { ObjectLockLegalHoldStatus: 'ON' } as const]) {
    expect(await outcome(user.putObject({ ...object, ...lock, Body: 'x' }))).toBe('AccessDenied');
    expect(await outcome(user.createMultipartUpload({ ...object, ...lock }))).toBe('AccessDenied');
    await put('narrow', lock);
    expect(await outcome(user.copyObject({ ...object, ...lock, Key: 'b', CopySource: 'locked/narrow' }))).toBe(
      'AccessDenied',
    );
    expect(JSON.stringify(await user.headObject(object))).not.toContain('ObjectLock');
  }
  expect(await outcome(user.createBucket({ Bucket: 'other', ObjectLockEnabledForBucket: true }))).toBe('AccessDenied');
});

const rule = (inside: string, state = 'Enabled') =>
  `<ObjectLockConfiguration><ObjectLockEnabled>${state}</ObjectLockEnabled>` +
  `<Rule><DefaultRetention>${inside}</DefaultRetention></Rule></ObjectLockConfiguration>`;
const retention = (mode: string, date: string) =>
  `<Retention><Mode>${mode}</Mode><RetainUntilDate>${date}</RetainUntilDate></Retention>`;

test.each([
  ['?object-lock', rule('<Mode>GOVERNANCE</Mode><Days>1</Days>', 'Disabled'), 'MalformedXML'],
  ['?object-lock', rule('<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>'), 'MalformedXML'],
  ['?object-lock', rule('<Mode>governance</Mode><Days>1</Days>'), 'MalformedXML'],
  ['?object-lock', rule('<Mode>GOVERNANCE</Mode><Days>0</Days>'), 'InvalidRetentionPeriod'],
  ['?object-lock', rule('<Mode>GOVERNANCE</Mode><Years>101</Years>'), 'InvalidRetentionPeriod'],
  ['/errors?retention', retention('GOVERNANCE', '2020-01-01T00:00:00Z'), 'InvalidArgument'],
  ['/errors?retention', retention('GOVERNANCE', '2090-02-30T00:00:00Z'), 'MalformedXML'],
  ['/errors?retention', retention('GOVERNANCE', '2090-01-01T00:00:00'), 'MalformedXML'],
  ['/errors?legal-hold', '<LegalHold><Status>yes</Status></LegalHold>', 'MalformedXML'],
  ['/missing?legal-hold', '<LegalHold><Status>ON</Status></LegalHold>', 'NoSuchKey'],
])('PUT %s with %s is refused', async (target, body, code) => {
  await put('errors');
  expect(errorCode(await s3Api.put(`/locked${target}`, body))).toBe(code);
});

test('a PUT needs a mode, a date in the future and a checksum', async () => {
  expect(await outcome(put('key', { ObjectLockMode: 'GOVERNANCE' }))).toBe('InvalidArgument');
  expect(await outcome(put('key', retained('GOVERNANCE', inDays(-1))))).toBe('InvalidArgument');
  expect(errorCode(await s3Api.put('/locked/key', 'x', [['x-amz-object-lock-legal-hold', 'ON']]))).toBe(
    'InvalidRequest',
  );
});

test('a version whose lock cannot be read is not deleted', async () => {
  const { kv } = s3Api.storage;
  await root.createBucket({ Bucket: 'damaged', ObjectLockEnabledForBucket: true });
  const version = await put('key', { Bucket: 'damaged', ...retained('GOVERNANCE') });
  const range = { ...versionsIn((await findBucket(kv, 'damaged')).record.id), limit: 1 };
  // The appended field is a lock with a retention whose mode is unknown.
  const damaged = (await kv.range(range)).entries.map(({ key, value }) => ({
    key,
    value: Uint8Array.of(...value, 45, 10, 1, 1, 7, 1, 1, 1, 9, 2, 1, 1),
  }));
  await kv.commit({ put: damaged });
  expect(await outcome(root.deleteObject({ ...version, ...bypass }))).toBe('InternalError');
  expect((await kv.range(range)).entries).toHaveLength(1);
});
