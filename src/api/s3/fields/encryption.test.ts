import { createHash } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import { errorCode, startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { customerKey, download, encryptByDefault, outcome, sdkFor } from '../../../../test/support/sdk-encryption.ts';

const Bucket = 'bucket';
const object = { Bucket, Key: 'key' };
const Body = Buffer.from('a secret');
const md5 = `"${createHash('md5').update(Body).digest('hex')}"`;
const [ownKey, otherKey] = [customerKey(Buffer.alloc(32, 1)), customerKey(Buffer.alloc(32, 2))];
const kms = { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'named' } as const;

async function start() {
  const api = await startTestS3Api({ trustedProxies: ['127.0.0.1'] });
  onTestFinished(() => api[Symbol.asyncDispose]());
  const connect = (key = testKey) => {
    const s3 = sdkFor({ endpoint: `http://127.0.0.1:${api.server.address.port}`, ...key });
    onTestFinished(() => s3.destroy());
    return s3;
  };
  return { api, connect, s3: connect() };
}

test.each([
  ['SSE-S3', { ServerSideEncryption: 'AES256' }, {}],
  ['SSE-KMS', { ...kms, SSEKMSKeyId: 'arn:aws:kms:us-east-1:123456789012:key/named', BucketKeyEnabled: true }, {}],
  ['SSE-C', ownKey, ownKey],
] as const)('%s: every response says how the object is encrypted', async (name, asked, key) => {
  const { s3 } = await start();
  const said = name === 'SSE-C' ? { SSECustomerAlgorithm: 'AES256', SSECustomerKeyMD5: expect.any(String) } : asked;
  const put = await s3.putObject({ ...object, Body, ...asked });
  expect(put.ETag === md5).toBe(name === 'SSE-S3');
  const { SSECustomerKey } = { SSECustomerKey: undefined, ...key };
  const source = {
    CopySource: 'bucket/key',
    ...(SSECustomerKey && { CopySourceSSECustomerAlgorithm: 'AES256', CopySourceSSECustomerKey: SSECustomerKey }),
  };
  const created = await s3.createMultipartUpload({ Bucket, Key: 'parts', ...asked });
  const upload = { Bucket, Key: 'parts', UploadId: created.UploadId, ...key };
  const unused = await s3.uploadPart({ ...upload, PartNumber: 1, Body });
  const part = await s3.uploadPartCopy({ ...upload, ...source, PartNumber: 2, CopySourceRange: 'bytes=2-7' });
  expect((await s3.listParts(upload)).Parts).toHaveLength(2);
  const Parts = [{ PartNumber: 2, ETag: part.CopyPartResult?.ETag }];
  const completed = await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  const copy = await s3.copyObject({ Bucket, Key: 'copy', ...source, ...asked });
  const got = await s3.getObject({ Bucket, Key: 'copy', ...key });
  expect(await got.Body?.transformToString()).toBe('a secret');
  for (const response of [put, created, unused, part, copy, got, await s3.headObject({ ...object, ...key })])
    expect(response).toMatchObject(said);
  expect(completed.ServerSideEncryption).toBe(put.ServerSideEncryption);
  expect(String(await download(s3, { Bucket, Key: 'parts', ...key, Range: 'bytes=-3' }))).toBe('ret');
  expect(await s3.getObjectAttributes({ ...object, ...key, ObjectAttributes: ['ObjectSize'] })).toMatchObject({
    ObjectSize: 8,
  });
  expect(await s3.copyObject({ Bucket, Key: 'plain', ...source })).not.toHaveProperty('ServerSideEncryption');
  expect(await download(s3, { Bucket, Key: 'plain' })).toEqual(Body);
});

test('a wrong, missing or needless customer key is refused', async () => {
  const { s3 } = await start();
  await s3.putObject({ ...object, Body, ...ownKey });
  await s3.putObject({ Bucket, Key: 'plain', Body });
  const part = {
    ...object,
    PartNumber: 1,
    UploadId: (await s3.createMultipartUpload({ ...object, ...ownKey })).UploadId,
  };
  const plainPart = { ...part, UploadId: (await s3.createMultipartUpload(object)).UploadId };
  expect(
    await Promise.all(
      [
        s3.getObject(object),
        s3.getObject({ ...object, IfNoneMatch: '*' }),
        s3.getObject({ Bucket, Key: 'plain', ...ownKey }),
        s3.getObjectAttributes({ ...object, ObjectAttributes: ['ETag'] }),
        s3.copyObject({ Bucket, Key: 'copy', CopySource: 'bucket/key', ...ownKey }),
        s3.uploadPart({ ...part, Body }),
        s3.uploadPart({ ...plainPart, Body, ...ownKey }),
        s3.uploadPartCopy({ ...part, CopySource: 'bucket/plain' }),
        s3.uploadPartCopy({ ...plainPart, CopySource: 'bucket/plain', ...ownKey }),
      ].map(outcome),
    ),
  ).toEqual(Array(9).fill('400 InvalidRequest'));
  expect(await outcome(s3.getObject({ ...object, ...otherKey }))).toBe('403 AccessDenied');
  expect(await outcome(s3.uploadPart({ ...part, Body, ...otherKey }))).toBe('400 InvalidRequest');
  expect(await outcome(s3.headObject(object))).toMatch(/^400/);
  expect(await outcome(s3.headObject({ ...object, ...otherKey }))).toMatch(/^403/);
  expect(await outcome(s3.getObjectTagging(object))).toBe('ok');
});

test('a read or a part with the SSE-KMS headers of a PUT is invalid', async () => {
  const { api, s3 } = await start();
  const { UploadId } = await s3.createMultipartUpload({ ...object, ...kms });
  await s3.putObject({ ...object, Body, ...kms });
  const keyId = [['x-amz-server-side-encryption-aws-kms-key-id', 'named']] as const;
  for (const headers of [keyId, [...keyId, ['x-amz-server-side-encryption', 'aws:kms']] as const]) {
    expect(errorCode(await api.get('/bucket/key', headers))).toBe('InvalidArgument');
    expect((await api.head('/bucket/key', headers)).status).toBe(400);
    expect(errorCode(await api.put(`/bucket/key?partNumber=1&uploadId=${UploadId}`, Body, headers))).toBe(
      'InvalidArgument',
    );
  }
});

test('nothing is stored under encryption headers that are invalid', async () => {
  const { api, s3 } = await start();
  const refusals = [
    [{ ServerSideEncryption: 'aws:kms:dsse' }, '501 NotImplemented'],
    [{ ServerSideEncryption: 'aws:fsx' }, '400 InvalidArgument'],
    [{ SSEKMSKeyId: 'named' }, '400 InvalidArgument'],
    [{ ServerSideEncryption: 'AES256', SSEKMSKeyId: 'named' }, '400 InvalidArgument'],
    [{ ServerSideEncryption: 'AES256', ...ownKey }, '400 InvalidArgument'],
    [{ ...kms, SSEKMSKeyId: 'unknown' }, '400 KMS.NotFoundException'],
    [{ ...kms, SSEKMSKeyId: '../named' }, '400 KMS.NotFoundException'],
    [{ ...kms, SSEKMSEncryptionContext: btoa('[1]') }, '400 InvalidArgument'],
    [{ SSECustomerAlgorithm: 'AES256' }, '400 InvalidArgument'],
    [{ ...ownKey, SSECustomerAlgorithm: 'AES128' }, '400 InvalidEncryptionAlgorithmError'],
    [customerKey(Buffer.alloc(16)), '400 InvalidArgument'],
  ] as const;
  for (const [asked, error] of refusals)
    expect([asked, await outcome(s3.putObject({ ...object, Body, ...asked }))]).toEqual([asked, error]);
  const prefix = 'x-amz-server-side-encryption-customer';
  const withKey = (keyMd5: string, address: string) =>
    api.put('/bucket/key', Body, [
      [`${prefix}-algorithm`, 'AES256'],
      [`${prefix}-key`, ownKey.SSECustomerKey],
      [`${prefix}-key-md5`, keyMd5],
      ['x-forwarded-for', address],
    ]);
  const rightMd5 = createHash('md5').update(Buffer.alloc(32, 1)).digest('base64');
  expect((await withKey(btoa('x'.repeat(16)), '127.0.0.1')).text).toContain('MD5');
  expect((await withKey(rightMd5, '192.0.2.1')).text).toContain('secure connection');
  expect(await api.keys()).toEqual([]);
  expect(errorCode(await api.get('/bucket/key', [['x-amz-server-side-encryption', 'AES256']]))).toBe('InvalidArgument');
});

test('a form can ask for encryption', async () => {
  const { api, s3 } = await start();
  await s3.deletePublicAccessBlock({ Bucket });
  await s3.putBucketAcl({ Bucket, ACL: 'public-read-write' });
  const body = new FormData();
  body.append('key', 'key');
  body.append('x-amz-server-side-encryption', 'AES256');
  body.append('file', new Blob([Body]));
  const response = await fetch(`http://127.0.0.1:${api.server.address.port}/bucket`, { method: 'POST', body });
  expect(response.headers.get('x-amz-server-side-encryption')).toBe('AES256');
  expect(await download(s3, object)).toEqual(Body);
});

test("the bucket's default applies to writes that ask for nothing else", async () => {
  const { s3 } = await start();
  await s3.putObject({ ...object, Body });
  expect(await outcome(encryptByDefault(s3, Bucket, 'unknown'))).toBe('400 KMS.NotFoundException');
  const padded = `arn:aws:kms:${'a'.repeat(2048)}:1:key/named`;
  expect(await outcome(encryptByDefault(s3, Bucket, padded))).toBe('400 KMS.NotFoundException');
  const set = (rule: object) =>
    s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules: [rule] } });
  expect(await outcome(set({ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms:dsse' } }))).toBe(
    '501 NotImplemented',
  );
  const rule = {
    ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms', KMSMasterKeyID: 'named' },
    BucketKeyEnabled: true,
    BlockedEncryptionTypes: { EncryptionType: ['SSE-C'] },
  };
  await set(rule);
  expect((await s3.getBucketEncryption({ Bucket })).ServerSideEncryptionConfiguration).toEqual({ Rules: [rule] });
  expect(await s3.headObject(object)).not.toHaveProperty('ServerSideEncryption');
  const copy = await s3.copyObject({ ...object, CopySource: 'bucket/key' });
  expect(copy.CopyObjectResult?.ETag).not.toBe(md5);
  expect(await download(s3, object)).toEqual(Body);
  for (const response of [copy, await s3.putObject({ ...object, Body }), await s3.createMultipartUpload(object)])
    expect(response).toMatchObject(kms);
  expect(await s3.putObject({ ...object, Body, ServerSideEncryption: 'AES256' })).toMatchObject({ ETag: md5 });
  expect(await outcome(s3.putObject({ ...object, Body, ...ownKey }))).toBe('403 AccessDenied');
  await s3.deleteBucketEncryption({ Bucket });
  expect(await outcome(s3.getBucketEncryption({ Bucket }))).toBe('404 ServerSideEncryptionConfigurationNotFoundError');
  expect(await s3.putObject({ ...object, Body })).not.toHaveProperty('ServerSideEncryption');
});

test.each([
  ['s3:x-amz-server-side-encryption', 'aws:kms', kms, { ServerSideEncryption: 'AES256' }],
  ['s3:x-amz-server-side-encryption-aws-kms-key-id', 'named', kms, { ...kms, SSEKMSKeyId: 'copyset' }],
  ['s3:x-amz-server-side-encryption-customer-algorithm', 'AES256', ownKey, kms],
] as const)('a policy can require %s', async (name, value, right, wrong) => {
  const { api, connect } = await start();
  const all = { Action: 's3:PutObject', Resource: 'arn:aws:s3:::bucket/*' };
  const deny = { ...all, Effect: 'Deny', Condition: { StringNotEquals: { [name]: value } } };
  const s3 = connect(await api.createKey('writer', [{ ...all, Action: 's3:*', Effect: 'Allow' }, deny]));
  await s3.putObject({ ...object, Body, ...right });
  for (const asked of [{}, wrong]) {
    const copy = s3.copyObject({ Bucket, Key: 'copy', CopySource: 'bucket/key', ...asked });
    const writes = [
      copy,
      s3.putObject({ ...object, Body, ...asked }),
      s3.createMultipartUpload({ ...object, ...asked }),
    ];
    expect(await Promise.all(writes.map(outcome))).toEqual(Array(3).fill('403 AccessDenied'));
  }
  const upload = { ...object, UploadId: (await s3.createMultipartUpload({ ...object, ...right })).UploadId };
  const { ETag } = await s3.uploadPart({ ...upload, PartNumber: 1, Body, ...(right === ownKey && ownKey) });
  await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
});
