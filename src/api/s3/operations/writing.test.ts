import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

async function put(key: string, body: string): Promise<string> {
  return (await s3Api.put(`/bucket/${key}`, body)).headers.get('etag') as string;
}

describe('conditional PUT', () => {
  test('creates a missing object once', async () => {
    const absent = ['if-none-match', '*'] as const;
    expect((await s3Api.put('/bucket/new', 'one', [absent])).status).toBe(200);
    const again = await s3Api.put('/bucket/new', 'two', [absent]);
    expect([again.status, errorCode(again)]).toEqual([412, 'PreconditionFailed']);
    expect((await s3Api.get('/bucket/new')).text).toBe('one');
    const all = await Promise.all([1, 2, 3, 4].map((at) => s3Api.put('/bucket/race', String(at), [absent])));
    expect(all.map(({ status }) => status).toSorted((left, right) => left - right)).toEqual([200, 412, 412, 412]);
  });

  test('replaces an object only if its ETag matches', async () => {
    const etag = await put('known', 'one');
    expect(errorCode(await s3Api.put('/bucket/known', 'two', [['if-match', '"other"']]))).toBe('PreconditionFailed');
    expect((await s3Api.put('/bucket/known', 'two', [['if-match', etag]])).status).toBe(200);
    expect(errorCode(await s3Api.put('/bucket/known', 'three', [['if-match', etag]]))).toBe('PreconditionFailed');
    expect((await s3Api.get('/bucket/known')).text).toBe('two');
    expect(errorCode(await s3Api.put('/bucket/unknown', 'x', [['if-match', etag]]))).toBe('NoSuchKey');
  });
});

describe('conditional DELETE', () => {
  test('deletes an object only if its ETag matches', async () => {
    const etag = await put('deleted', 'x');
    expect(errorCode(await s3Api.delete('/bucket/deleted', [['if-match', '"other"']]))).toBe('PreconditionFailed');
    expect((await s3Api.get('/bucket/deleted')).text).toBe('x');
    expect((await s3Api.delete('/bucket/deleted', [['if-match', etag]])).status).toBe(204);
    expect(errorCode(await s3Api.get('/bucket/deleted'))).toBe('NoSuchKey');
  });

  test('is checked for each key of DeleteObjects', async () => {
    const [first, second] = [await put('many/1', '1'), await put('many/2', '2')];
    const objects = [`<Object><Key>many/1</Key><ETag>${first}</ETag></Object>`];
    objects.push(`<Object><Key>many/2</Key><ETag>${first}</ETag></Object>`);
    const { text } = await s3Api.post('/bucket?delete', `<Delete>${objects.join('')}</Delete>`);
    expect(text).toContain('<Deleted><Key>many/1</Key></Deleted>');
    expect(text).toContain('<Error><Key>many/2</Key><Code>PreconditionFailed</Code>');
    expect((await s3Api.head('/bucket/many/2')).headers.get('etag')).toBe(second);
  });
});

describe('copies', () => {
  test('can depend on conditions on the source', async () => {
    const etag = await put('source', 'hello');
    const modified = (await s3Api.head('/bucket/source')).headers.get('last-modified') as string;
    const before = new Date(Date.parse(modified) - 1000).toUTCString();
    const copy = (...conditions: (readonly [string, string])[]) =>
      s3Api.put('/bucket/target', '', [
        ['x-amz-copy-source', 'bucket/source'],
        ...conditions.map(([name, value]) => [`x-amz-copy-source-${name}`, value] as const),
      ]);
    expect(errorCode(await copy(['if-match', '"other"']))).toBe('PreconditionFailed');
    expect(errorCode(await copy(['if-none-match', etag]))).toBe('PreconditionFailed');
    expect(errorCode(await copy(['if-modified-since', modified]))).toBe('PreconditionFailed');
    expect(errorCode(await copy(['if-unmodified-since', before]))).toBe('PreconditionFailed');
    expect(errorCode(await s3Api.get('/bucket/target'))).toBe('NoSuchKey');
    expect((await copy(['if-match', etag], ['if-unmodified-since', before])).status).toBe(200);
    expect((await copy(['if-none-match', '"other"'], ['if-modified-since', before])).status).toBe(200);
  });

  test('can depend on conditions on the target', async () => {
    const etag = await put('replaced', 'old');
    await put('source', 'hello');
    const source = ['x-amz-copy-source', 'bucket/source'] as const;
    expect(errorCode(await s3Api.put('/bucket/replaced', '', [source, ['if-none-match', '*']]))).toBe(
      'PreconditionFailed',
    );
    expect((await s3Api.get('/bucket/replaced')).text).toBe('old');
    expect((await s3Api.put('/bucket/replaced', '', [source, ['if-match', etag]])).status).toBe(200);
    expect((await s3Api.get('/bucket/replaced')).text).toBe('hello');
  });

  test('can be made from one version, also to the same key', async () => {
    await s3Api.put('/versions', '');
    await s3Api.put(
      '/versions?versioning',
      '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
    );
    const old = (await s3Api.put('/versions/key', 'old')).headers.get('x-amz-version-id') as string;
    await s3Api.put('/versions/key', 'new');
    const copied = await s3Api.put('/versions/key', '', [['x-amz-copy-source', `versions/key?versionId=${old}`]]);
    expect([copied.status, copied.headers.get('x-amz-copy-source-version-id')]).toEqual([200, old]);
    const got = await s3Api.get('/versions/key');
    expect([got.text, got.headers.get('x-amz-version-id')]).toEqual(['old', copied.headers.get('x-amz-version-id')]);
    await s3Api.delete('/versions/key');
    const current = [['x-amz-copy-source', 'versions/key']] as const;
    expect(errorCode(await s3Api.put('/bucket/x', '', current))).toBe('NoSuchKey');
    const unknown = [['x-amz-copy-source', 'versions/key?versionId=00000000000000000000']] as const;
    expect(errorCode(await s3Api.put('/bucket/x', '', unknown))).toBe('NoSuchVersion');
  });

  test('keep the checksum of their source', async () => {
    await s3Api.put('/bucket/checked', '123456789', [['x-amz-checksum-crc32', 'y/Q5Jg==']]);
    const source = ['x-amz-copy-source', 'bucket/checked'] as const;
    const copied = await s3Api.put('/bucket/checked2', '', [source, ['x-amz-checksum-algorithm', 'CRC32']]);
    expect([elementTexts(copied.text, 'ChecksumCRC32'), elementTexts(copied.text, 'ChecksumType')]).toEqual([
      ['y/Q5Jg=='],
      ['FULL_OBJECT'],
    ]);
  });
});

test('responses contain the type of the checksum, listings its algorithm', async () => {
  const put = await s3Api.put('/bucket/listed', '123456789', [['x-amz-checksum-crc32c', '4waSgw==']]);
  expect([put.headers.get('x-amz-checksum-crc32c'), put.headers.get('x-amz-checksum-type')]).toEqual([
    '4waSgw==',
    'FULL_OBJECT',
  ]);
  const { text } = await s3Api.get('/bucket?list-type=2&prefix=listed');
  expect([elementTexts(text, 'ChecksumAlgorithm'), elementTexts(text, 'ChecksumType')]).toEqual([
    ['CRC32C'],
    ['FULL_OBJECT'],
  ]);
});

test('every storage class is accepted and means STANDARD', async () => {
  const storageClass = ['x-amz-storage-class', 'STANDARD_IA'] as const;
  expect((await s3Api.put('/bucket/class', 'x', [storageClass])).status).toBe(200);
  const source = ['x-amz-copy-source', 'bucket/class'] as const;
  expect((await s3Api.put('/bucket/class', '', [source, storageClass])).status).toBe(200);
  expect(elementTexts((await s3Api.get('/bucket?prefix=class')).text, 'StorageClass')).toEqual(['STANDARD']);
});

test('x-amz-bypass-governance-retention is accepted when a bucket has no object lock', async () => {
  const bypass = ['x-amz-bypass-governance-retention', 'true'] as const;
  for (const key of ['locked1', 'locked2']) await s3Api.put(`/bucket/${key}`, 'x');
  expect((await s3Api.delete('/bucket/locked1', [bypass])).status).toBe(204);
  const many = '<Delete><Object><Key>locked2</Key></Object></Delete>';
  expect((await s3Api.post('/bucket?delete', many, [bypass])).text).toContain('<Deleted><Key>locked2</Key></Deleted>');
  expect(await s3Api.keys()).not.toContain('locked2');
});

test.each([
  ['md5', 'JfnnlDI7RTiF9RgfG2JNCw=='],
  ['xxhash3', 'ctyxi2ehff8='],
  ['xxhash64', 'jLhB20DmroM='],
])('a wrong %s is refused, a right one is stored', async (kind, value) => {
  const name = `x-amz-checksum-${kind}`;
  expect(errorCode(await s3Api.put('/bucket/digest', 'other bytes', [[name, value]]))).toBe('BadDigest');
  expect((await s3Api.put('/bucket/digest', '123456789', [[name, value]])).status).toBe(200);
  const got = await s3Api.get('/bucket/digest', [['x-amz-checksum-mode', 'enabled']]);
  expect(got.headers.get(name)).toBe(value);
});

test('an upload that is repeated without its body gets an error that clients retry, and stores nothing', async () => {
  const headers = [
    ['content-encoding', 'aws-chunked'],
    ['x-amz-decoded-content-length', '5'],
    ['x-amz-trailer', 'x-amz-checksum-crc32'],
  ] as const;
  const payload = 'STREAMING-UNSIGNED-PAYLOAD-TRAILER';
  const answer = await s3Api.ask({ method: 'PUT', target: '/bucket/used-up', body: '', headers, payload });
  expect(errorCode(answer)).toBe('ServiceUnavailable');
  expect((await s3Api.get('/bucket/used-up')).status).toBe(404);
});
