/** Uploads from forms that the AWS SDK has signed. */
import { createHash, createHmac, randomBytes } from 'node:crypto';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { elementTexts, startTestS3Api, type TestS3Api, testKey } from '../../../support/s3-api.ts';
import { type Submission, signForm, submit } from './forms.ts';

const Bucket = 'bucket';
const tagging = '<Tagging><TagSet><Tag><Key>a b</Key><Value>c=d+ü</Value></Tag></TagSet></Tagging>';

describe('uploads with a form', () => {
  let api: TestS3Api;
  let s3: S3;
  let url: string;
  const clientWith = (credentials: typeof testKey, systemClockOffset = 0) =>
    new S3({
      endpoint: new URL(url).origin,
      region: 'us-east-1',
      credentials,
      forcePathStyle: true,
      systemClockOffset,
    });

  beforeAll(async () => {
    api = await startTestS3Api();
    url = `http://127.0.0.1:${api.server.address.port}/bucket`;
    s3 = clientWith(testKey);
    await s3.deletePublicAccessBlock({ Bucket });
  });
  afterAll(async () => {
    s3.destroy();
    await api.server.abort();
  });

  /** Signs any text as a policy, in Signature Version 2. */
  function withPolicy(document: string | object) {
    const policy = btoa(typeof document === 'string' ? document : JSON.stringify(document));
    const signature = createHmac('sha1', testKey.secretAccessKey).update(policy).digest('base64');
    return { url, fields: { key: 'refused', AWSAccessKeyId: testKey.accessKeyId, policy, signature } };
  }

  test('stores a file of several blocks with its headers, tags, ACL and checksum', async () => {
    const file = randomBytes(3 * MiB + 1);
    const checksum = createHash('sha256').update(file).digest('base64');
    const Fields = {
      acl: 'public-read',
      tagging,
      'Content-Type': 'image/png',
      'Cache-Control': 'no-cache',
      'x-amz-checksum-algorithm': 'SHA256',
      'x-amz-checksum-sha256': checksum,
      utf8: '✓',
    };
    const Conditions = [
      ['starts-with', '$x-amz-meta-name', 'gr'],
      ['content-length-range', file.length, file.length],
    ] as never;
    const form = await signForm(s3, { Key: `in/\${filename}`, Fields, Conditions });
    const fields = { 'x-amz-meta-name': `gr\${filename}`, 'x-ignore-me': '1' };
    const { outcome, headers } = await submit(form, { file, filename: '$& ü.png', fields, after: { submit: 'Go' } });
    const object = { Bucket, Key: 'in/$& ü.png' };
    const ETag = `"${createHash('md5').update(file).digest('hex')}"`;
    expect([outcome, headers.get('etag')]).toEqual(['204', ETag]);
    const stored = await fetch(headers.get('location') ?? '');
    expect(file.equals(await stored.bytes())).toBe(true);
    expect(await s3.headObject({ ...object, ChecksumMode: 'ENABLED' })).toMatchObject({
      ETag,
      ContentType: 'image/png',
      CacheControl: 'no-cache',
      ChecksumSHA256: checksum,
      Metadata: { name: `=?UTF-8?B?${Buffer.from('gr$& ü.png').toString('base64')}?=` },
    });
    expect((await s3.getObjectTagging(object)).TagSet).toEqual([{ Key: 'a b', Value: 'c=d+ü' }]);
  });

  test('locks the object as its fields say', async () => {
    await s3.createBucket({ Bucket: 'locked', ObjectLockEnabledForBucket: true });
    const Fields = {
      'x-amz-object-lock-legal-hold': 'ON',
      'Content-MD5': createHash('md5').update('content').digest('base64'),
    };
    const { headers } = await submit(await signForm(s3, { Bucket: 'locked', Fields }));
    const version = { Bucket: 'locked', Key: 'key', VersionId: headers.get('x-amz-version-id') ?? '' };
    expect(await s3.headObject(version)).toMatchObject({ ObjectLockLegalHoldStatus: 'ON' });
    await expect(s3.deleteObject(version)).rejects.toMatchObject({ name: 'AccessDenied' });
  });

  test('encrypts the object with the key in its fields', async () => {
    const key = randomBytes(32);
    const prefix = 'x-amz-server-side-encryption-customer';
    const Fields = {
      [`${prefix}-algorithm`]: 'AES256',
      [`${prefix}-key`]: key.toString('base64'),
      [`${prefix}-key-MD5`]: createHash('md5').update(key).digest('base64'),
    };
    const { outcome, headers } = await submit(await signForm(s3, { Key: 'secret', Fields }));
    expect([outcome, headers.get(`${prefix}-algorithm`)]).toEqual(['204', 'AES256']);
    expect((await api.get('/bucket/secret')).status).toBe(400);
    expect((await api.get('/bucket/secret', Object.entries(Fields))).text).toBe('content');
  });

  test('replies as the form asks', async () => {
    const reply = async (Fields: Record<string, string>) =>
      submit(await signForm(s3, { Key: 'a b', Fields }), { file: '' });
    const created = await reply({ success_action_status: '201' });
    expect([created.outcome, elementTexts(created.text, 'Location')]).toEqual(['201', [`${url}/a%20b`]]);
    expect((await reply({ success_action_status: '200' })).outcome).toBe('200');
    expect((await reply({ success_action_status: '404', redirect: 'javascript:alert(1)' })).outcome).toBe('204');
    const { outcome, headers } = await reply({ success_action_redirect: 'https://app.example/done?id=1#top' });
    expect([outcome, headers.get('location')]).toEqual([
      '303',
      'https://app.example/done?id=1&bucket=bucket&key=a%20b&etag=%22d41d8cd98f00b204e9800998ecf8427e%22#top',
    ]);
  });

  test('refuses a form that breaks its policy, or whose meaning would be lost', async () => {
    const Conditions = [
      ['content-length-range', 2, 10],
      ['starts-with', '$Content-Type', 'image/'],
    ] as never;
    const form = await signForm(s3, { Key: 'refused', Conditions });
    const image = { ...form, fields: { ...form.fields, 'Content-Type': 'image/png' } };
    const cases: [Submission, string][] = [
      [{ fields: { key: 'other' } }, '403 AccessDenied'],
      [{ fields: { 'Content-Type': 'image/png, text/html' } }, '403 AccessDenied'],
      [{ fields: { 'Content-Type': Array(17).fill('image/png').join() } }, '403 AccessDenied'],
      [{ fields: { 'Content-Type': undefined } }, '403 AccessDenied'],
      [{ fields: { acl: 'public-read' } }, '403 AccessDenied'],
      [{ fields: { 'X-Amz-Signature': '0'.repeat(64) } }, '403 SignatureDoesNotMatch'],
      [{ fields: { Policy: btoa('{}') } }, '403 SignatureDoesNotMatch'],
      [{ fields: { Policy: undefined } }, '400 InvalidArgument'],
      [{ fields: { key: undefined } }, '400 InvalidArgument'],
      [{ fields: { KEY: 'other' } }, '400 InvalidArgument'],
      [{ fields: { bucket: 'other' } }, '403 AccessDenied'],
      [{ fields: { 'Content-Type': 'image/png\r\nSet-Cookie: a=b' } }, '400 InvalidArgument'],
      [{ fields: { 'x-ignore-me': 'x'.repeat(21_000) } }, '400 MaxPostPreDataLengthExceededError'],
      [{ file: 'x' }, '400 EntityTooSmall'],
      [{ file: 'x'.repeat(11) }, '400 EntityTooLarge'],
      [{ after: { 'x-amz-server-side-encryption': 'AES256' } }, '400 InvalidArgument'],
      [{ after: { file: 'second' } }, '400 InvalidArgument'],
      [{ headers: { 'x-amz-acl': 'private' } }, '400 InvalidArgument'],
    ];
    for (const [submission, outcome] of cases)
      expect([submission, (await submit(image, submission)).outcome]).toEqual([submission, outcome]);
    const signed = async (options: Parameters<typeof signForm>[1], client = s3) =>
      (await submit(await signForm(client, { Key: 'refused', ...options }))).outcome;
    for (const name of ['x-amz-grant-read', 'x-amz-copy-source', 'If-None-Match', 'x-amz-checksum-other'])
      expect(await signed({ Fields: { [name]: '*' } })).toBe('501 NotImplemented');
    expect(await signed({ Fields: { 'Content-MD5': btoa('x'.repeat(16)) } })).toBe('400 BadDigest');
    expect(await signed({ Fields: { 'x-amz-checksum-crc32': 'AAAAAA==' } })).toBe('400 BadDigest');
    expect(await signed({ Fields: { tagging: 'a=b' } })).toBe('400 MalformedXML');
    expect(await signed({ Expires: -5 })).toBe('403 AccessDenied');
    expect(await signed({ Expires: 30 * 86_400 }, clientWith(testKey, -8 * 86_400_000))).toBe('403 AccessDenied');
    expect(await signed({}, clientWith({ ...testKey, accessKeyId: 'NOBODY' }))).toBe('403 InvalidAccessKeyId');
    expect(await signed({ Bucket: 'missing' })).toBe('404 NoSuchBucket');
    expect((await api.post('/bucket', 'key=refused')).status).toBe(412);
    expect(await api.keys()).not.toContain('refused');
  });

  test('reads a policy strictly', async () => {
    const [expiration, key] = ['2999-01-01T00:00:00Z', { key: 'refused' }];
    const outcome = async (document: string | object) => (await submit(withPolicy(document))).outcome;
    for (const condition of [
      {},
      { a: 1 },
      ['ends-with', '$key', ''],
      ['eq', 'key', ''],
      ['content-length-range', -1, 5],
      null,
    ])
      expect(await outcome({ expiration, conditions: [condition] })).toBe('400 InvalidPolicyDocument');
    for (const document of [
      '{',
      'null',
      { conditions: [] },
      { expiration },
      { expiration: 'tomorrow', conditions: [] },
    ])
      expect(await outcome(document)).toBe('400 InvalidPolicyDocument');
    // A policy that names no bucket would be valid for all of them.
    expect(await outcome({ expiration, conditions: [key] })).toBe('403 AccessDenied');
    const escaped = withPolicy(
      `{"expiration": "${expiration}", "conditions": [{"bucket": "bucket"}, ["EQ", "$Key", "\\$1"]]}`,
    );
    expect((await submit(escaped, { fields: { key: '$1' } })).outcome).toBe('204');
    expect((await submit(escaped, { fields: { key: '$1', signature: 'AAAA' } })).outcome).toBe(
      '403 SignatureDoesNotMatch',
    );
  });

  test("applies the policies of the signer's key and of the bucket", async () => {
    const allow = { Effect: 'Allow', Action: 's3:PutObject', Resource: 'arn:aws:s3:::bucket/own/*' };
    const narrow = clientWith(
      await api.createKey('ann', [{ ...allow, Condition: { StringEquals: { 's3:authType': 'POST' } } }]),
    );
    const outcome = async (Key: string, Fields = {}) => (await submit(await signForm(narrow, { Key, Fields }))).outcome;
    expect(await outcome('own/a')).toBe('204');
    for (const refused of [outcome('other/a'), outcome('own/a', { tagging }), outcome('own/a', { acl: 'public-read' })])
      expect(await refused).toBe('403 AccessDenied');
    await expect
      .poll(() => api.records.findLast(({ target }) => target?.level === 'object' && target.key === 'other/a'))
      .toMatchObject({ status: 403, action: 's3:PutObject', accessKeyId: expect.any(String) });

    const anonymous = async (fields: Record<string, string>) => (await submit({ url, fields })).outcome;
    expect(await anonymous({ key: 'own/b' })).toBe('403 AccessDenied');
    await s3.putBucketPolicy({
      Bucket,
      Policy: JSON.stringify({ Version: '2012-10-17', Statement: [{ ...allow, Principal: '*' }] }),
    });
    expect(await anonymous({ key: 'own/b' })).toBe('204');
    expect(await anonymous({ key: 'other/b' })).toBe('403 AccessDenied');
    expect(await anonymous({ key: 'own/b', Content_Type: 'text/plain' })).toBe('400 InvalidArgument');
  });
});
