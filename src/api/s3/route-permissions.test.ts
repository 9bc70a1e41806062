/** Every operation, with three access keys: the key's policy alone decides whether it runs. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { bodyWithOneEntry } from '../../../test/support/batches.ts';
import { elementTexts, startTestS3Api, type TestS3Api } from '../../../test/support/s3-api.ts';
import type { AccessKey } from '../../store/access/credentials.ts';
import type { AnyOperation } from './operation.ts';
import { operations } from './operations/operations.ts';

/**
 * The permissions that S3 documents for each operation ("Required permissions for Amazon S3 API operations", Amazon S3
 * User Guide). Those of a copy's source come second.
 */
const documented: Readonly<Record<string, readonly [action: string, sourceAction?: string]>> = {
  ListBuckets: ['ListAllMyBuckets'],
  CreateBucket: ['CreateBucket'],
  HeadBucket: ['ListBucket'],
  DeleteBucket: ['DeleteBucket'],
  GetBucketLocation: ['GetBucketLocation'],
  ListObjects: ['ListBucket'],
  ListObjectsV2: ['ListBucket'],
  ListObjectVersions: ['ListBucketVersions'],
  DeleteObjects: ['DeleteObject'],
  GetBucketVersioning: ['GetBucketVersioning'],
  PutBucketVersioning: ['PutBucketVersioning'],
  GetBucketTagging: ['GetBucketTagging'],
  PutBucketTagging: ['PutBucketTagging'],
  DeleteBucketTagging: ['PutBucketTagging'],
  GetBucketPolicy: ['GetBucketPolicy'],
  PutBucketPolicy: ['PutBucketPolicy'],
  DeleteBucketPolicy: ['DeleteBucketPolicy'],
  GetBucketPolicyStatus: ['GetBucketPolicyStatus'],
  GetBucketCors: ['GetBucketCORS'],
  PutBucketCors: ['PutBucketCORS'],
  DeleteBucketCors: ['PutBucketCORS'],
  GetBucketAcl: ['GetBucketAcl'],
  PutBucketAcl: ['PutBucketAcl'],
  GetPublicAccessBlock: ['GetBucketPublicAccessBlock'],
  PutPublicAccessBlock: ['PutBucketPublicAccessBlock'],
  DeletePublicAccessBlock: ['PutBucketPublicAccessBlock'],
  GetBucketOwnershipControls: ['GetBucketOwnershipControls'],
  PutBucketOwnershipControls: ['PutBucketOwnershipControls'],
  DeleteBucketOwnershipControls: ['PutBucketOwnershipControls'],
  GetBucketEncryption: ['GetEncryptionConfiguration'],
  PutBucketEncryption: ['PutEncryptionConfiguration'],
  DeleteBucketEncryption: ['PutEncryptionConfiguration'],
  GetBucketLifecycleConfiguration: ['GetLifecycleConfiguration'],
  PutBucketLifecycleConfiguration: ['PutLifecycleConfiguration'],
  DeleteBucketLifecycle: ['PutLifecycleConfiguration'],
  GetObjectLockConfiguration: ['GetBucketObjectLockConfiguration'],
  PutObjectLockConfiguration: ['PutBucketObjectLockConfiguration'],
  GetObjectRetention: ['GetObjectRetention'],
  PutObjectRetention: ['PutObjectRetention'],
  GetObjectLegalHold: ['GetObjectLegalHold'],
  PutObjectLegalHold: ['PutObjectLegalHold'],
  GetBucketReplication: ['GetReplicationConfiguration'],
  GetBucketWebsite: ['GetBucketWebsite'],
  GetBucketLogging: ['GetBucketLogging'],
  GetBucketNotificationConfiguration: ['GetBucketNotification'],
  PostObject: ['PutObject'],
  PutBucketNotificationConfiguration: ['PutBucketNotification'],
  GetBucketAccelerateConfiguration: ['GetAccelerateConfiguration'],
  GetBucketRequestPayment: ['GetBucketRequestPayment'],
  PutObject: ['PutObject'],
  CopyObject: ['PutObject', 'GetObject'],
  GetObject: ['GetObject'],
  HeadObject: ['GetObject'],
  DeleteObject: ['DeleteObject'],
  GetObjectAttributes: ['GetObjectAttributes', 'GetObject'],
  GetObjectTagging: ['GetObjectTagging'],
  PutObjectTagging: ['PutObjectTagging'],
  DeleteObjectTagging: ['DeleteObjectTagging'],
  GetObjectAcl: ['GetObjectAcl'],
  PutObjectAcl: ['PutObjectAcl'],
  CreateMultipartUpload: ['PutObject'],
  UploadPart: ['PutObject'],
  UploadPartCopy: ['PutObject', 'GetObject'],
  CompleteMultipartUpload: ['PutObject'],
  AbortMultipartUpload: ['AbortMultipartUpload'],
  ListParts: ['ListMultipartUploadParts'],
  ListMultipartUploads: ['ListBucketMultipartUploads'],
  AcquireCopysetLock: ['PutObject'],
  RenewCopysetLock: ['PutObject'],
  ReleaseCopysetLock: ['PutObject'],
  ListCopysetLocks: ['ListBucket'],
  ListCopysetCheckpoints: ['ListBucket'],
  CommitCopysetCheckpoint: ['ListBucket', 'PutObject'],
  GetCopysetCheckpointRules: ['GetLifecycleConfiguration'],
  PutCopysetCheckpointRule: ['PutLifecycleConfiguration'],
  DeleteCopysetCheckpointRule: ['PutLifecycleConfiguration'],
  GetCopysetBatch: ['GetObject'],
  HeadCopysetBatch: ['GetObject'],
  PutCopysetBatch: ['PutObject'],
  CopyCopysetBatch: ['PutObject', 'GetObject'],
  PutObjectExtract: ['PutObject'],
};

type Policy = { readonly statements: readonly object[]; readonly allows: (action: string) => boolean };

const allow = (...actions: readonly string[]) => ({ Effect: 'Allow', Action: actions, Resource: '*' });

const policies: Readonly<Record<string, Policy>> = {
  reader: {
    statements: [allow('s3:Get*', 's3:List*')],
    allows: (action) => /^(Get|List)/.test(action),
  },
  writer: {
    statements: [allow('s3:Put*', 's3:Create*', 's3:Delete*', 's3:AbortMultipartUpload')],
    allows: (action) => !/^(Get|List)/.test(action),
  },
  limited: {
    statements: [allow('s3:*'), { Effect: 'Deny', Action: ['s3:*Bucket*', 's3:DeleteObject'], Resource: '*' }],
    allows: (action) => !action.includes('Bucket') && action !== 'DeleteObject',
  },
};

let s3Api: TestS3Api;
const keys = new Map<string, AccessKey>();

beforeAll(async () => {
  s3Api = await startTestS3Api();
  for (const [name, { statements }] of Object.entries(policies))
    keys.set(name, await s3Api.createKey(name, statements));
});

afterAll(() => s3Api.server.abort());

test('each operation is in the table', () => {
  expect(Object.keys(documented).toSorted()).toEqual(operations.map(({ name }) => name).toSorted());
});

test.each(operations.map((operation) => [operation.name, operation] as const))('%s', async (name, operation) => {
  for (const [keyName, { allows }] of Object.entries(policies)) {
    await s3Api.put('/bucket', '');
    for (const key of ['key', 'source']) await s3Api.put(`/bucket/${key}`, 'x');
    const { status, text } = await s3Api.ask({ ...requestOf(operation), key: keys.get(keyName) as AccessKey });
    const isDenied = operation.method === 'HEAD' ? status === 403 : /(<Code>|"code":")AccessDenied/.test(text);
    const isAllowed = (documented[name] ?? []).every((action) => action !== undefined && allows(action));
    expect([keyName, isDenied], text).toEqual([keyName, !isAllowed]);
  }
});

/** The smallest request that selects the operation. Whether it succeeds does not matter. */
function requestOf(operation: AnyOperation) {
  const { method, level, when = {} } = operation;
  const query = Object.entries(when.query ?? {}).map(([key, value]) => `${key}=${textOf(key, value)}`);
  const target = { service: '/', bucket: '/bucket', object: '/bucket/key' }[level];
  const headers = when.header === undefined ? [] : [[when.header, when.headerValue ?? '/bucket/source'] as const];
  const attributes = query.includes('attributes=') ? [['x-amz-object-attributes', 'ETag'] as const] : [];
  const body = bodyWithOneEntry(operation, 'key', '/bucket/source');
  return { method, target: `${target}?${query.join('&')}`, headers: [...headers, ...attributes], body };
}

function textOf(key: string, value: string | true): string {
  if (value !== true) return value;
  return { uploadId: '0000000000000000', partNumber: '1' }[key] ?? '';
}

test('DeleteObjects checks each key, and a copy its source', async () => {
  const own = { Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/own/*' };
  const key = await s3Api.createKey('ann', [own]);
  for (const name of ['own/a', 'other/a']) await s3Api.put(`/bucket/${name}`, 'x');
  const objects = ['own/a', 'other/a'].map((name) => `<Object><Key>${name}</Key></Object>`).join('');
  const body = `<Delete>${objects}</Delete>`;
  const deleted = await s3Api.ask({ method: 'POST', target: '/bucket?delete', body, key });
  expect([elementTexts(deleted.text, 'Code'), await s3Api.keys()]).toEqual([
    ['AccessDenied'],
    ['key', 'other/a', 'source'],
  ]);
  const headers = [['x-amz-copy-source', '/bucket/other/a']] as const;
  expect((await s3Api.ask({ method: 'PUT', target: '/bucket/own/b', headers, key })).status).toBe(403);
});
