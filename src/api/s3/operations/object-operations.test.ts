import { createHash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';
import { seededRandom } from '../../../base/random.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

describe('objects', () => {
  test('are returned with their content, headers and ETag', async () => {
    const headers = [
      ['content-type', 'text/plain'],
      ['cache-control', 'no-cache'],
      ['content-encoding', 'gzip'],
      ['x-amz-meta-colour', 'caf\xc3\xa9'],
    ] as const;
    const etag = `"${createHash('md5').update('hello').digest('hex')}"`;
    expect((await s3Api.put('/bucket/life', 'hello', headers)).headers.get('etag')).toBe(etag);
    const got = await s3Api.get('/bucket/life');
    expect(got).toMatchObject({ status: 200, text: 'hello' });
    const expected = Object.fromEntries([
      ...headers,
      ['x-amz-meta-colour', '=?UTF-8?B?Y2Fmw6k=?='],
      ['etag', etag],
      ['content-length', '5'],
      ['accept-ranges', 'bytes'],
    ]);
    expect(Object.fromEntries(got.headers)).toMatchObject(expected);
    expect(Date.parse(got.headers.get('last-modified') ?? '')).toBeGreaterThan(0);
    const head = await s3Api.ask({ method: 'HEAD', target: '/bucket/life' });
    expect(Object.fromEntries(head.headers)).toMatchObject(expected);
    expect(await s3Api.ask({ method: 'DELETE', target: '/bucket/life' })).toMatchObject({ status: 204 });
    expect(await s3Api.ask({ method: 'DELETE', target: '/bucket/life' })).toMatchObject({ status: 204 });
    expect(errorCode(await s3Api.get('/bucket/life'))).toBe('NoSuchKey');
    expect(await s3Api.ask({ method: 'HEAD', target: '/bucket/life' })).toMatchObject({ status: 404, text: '' });
  });

  test('can be empty or large', async () => {
    for (const length of [0, 1, 3 * 2 ** 20 + 17]) {
      const bytes = seededRandom(length).bytes(length);
      await s3Api.put('/bucket/size', bytes);
      const got = await s3Api.get('/bucket/size');
      expect(got.headers.get('content-length')).toBe(String(length));
      expect(got.body.equals(bytes)).toBe(true);
    }
  });

  test.each([
    ['bytes=0-0', 206, 'a', 'bytes 0-0/10'],
    ['bytes=3-5', 206, 'def', 'bytes 3-5/10'],
    ['bytes=7-', 206, 'hij', 'bytes 7-9/10'],
    ['bytes=7-100', 206, 'hij', 'bytes 7-9/10'],
    ['bytes=-2', 206, 'ij', 'bytes 8-9/10'],
    ['bytes=-100', 206, 'abcdefghij', 'bytes 0-9/10'],
    ['lines=0-1', 200, 'abcdefghij', undefined],
  ])('can be read in the range %s', async (range, status, text, contentRange) => {
    await s3Api.put('/bucket/ranged', 'abcdefghij');
    const got = await s3Api.get('/bucket/ranged', [['range', range]]);
    expect({ status: got.status, text: got.text, range: got.headers.get('content-range') }).toEqual({
      status,
      text,
      range: contentRange,
    });
    const head = await s3Api.ask({ method: 'HEAD', target: '/bucket/ranged', headers: [['range', range]] });
    expect([head.status, head.headers.get('content-length')]).toEqual([status, String(text.length)]);
  });

  test('cannot be read beyond their end', async () => {
    await s3Api.put('/bucket/ranged', 'abcdefghij');
    const got = await s3Api.get('/bucket/ranged', [['range', 'bytes=10-']]);
    expect([got.status, errorCode(got), elementTexts(got.text, 'ActualObjectSize')]).toEqual([
      416,
      'InvalidRange',
      ['10'],
    ]);
  });

  test('can be read conditionally', async () => {
    const { headers } = await s3Api.put('/bucket/conditional', 'x');
    const etag = headers.get('etag') as string;
    const unchanged = await s3Api.get('/bucket/conditional', [['if-none-match', etag]]);
    expect([unchanged.status, unchanged.text, unchanged.headers.get('etag')]).toEqual([304, '', etag]);
    expect((await s3Api.get('/bucket/conditional', [['if-match', etag]])).status).toBe(200);
    expect(errorCode(await s3Api.get('/bucket/conditional', [['if-match', '"x"']]))).toBe('PreconditionFailed');
  });

  test('are verified against Content-MD5', async () => {
    const md5 = createHash('md5').update('hello').digest('base64');
    expect((await s3Api.put('/bucket/md5', 'hello', [['content-md5', md5]])).status).toBe(200);
    expect(errorCode(await s3Api.put('/bucket/md5', 'other', [['content-md5', md5]]))).toBe('BadDigest');
    expect((await s3Api.get('/bucket/md5')).text).toBe('hello');
  });

  test('are stored with the verified checksum in the response', async () => {
    const headers = [['x-amz-checksum-crc32', 'y/Q5Jg==']] as const;
    expect((await s3Api.put('/bucket/checked', '123456789', headers)).headers.get('x-amz-checksum-crc32')).toBe(
      'y/Q5Jg==',
    );
    expect(errorCode(await s3Api.put('/bucket/unchecked', '123456780', headers))).toBe('BadDigest');
    expect(errorCode(await s3Api.get('/bucket/unchecked'))).toBe('NoSuchKey');
  });

  test('are copied with their own or with new headers', async () => {
    await s3Api.put('/bucket/from%20here', 'hello', [['x-amz-meta-a', '1']]);
    const source = ['x-amz-copy-source', '/bucket/from%20here'] as const;
    const copied = await s3Api.put('/bucket/copy', '', [source]);
    expect([copied.status, copied.text]).toEqual([200, expect.stringContaining('<CopyObjectResult')]);
    expect((await s3Api.get('/bucket/copy')).headers.get('x-amz-meta-a')).toBe('1');
    const replace = ['x-amz-metadata-directive', 'REPLACE'] as const;
    await s3Api.put('/bucket/from%20here', '', [source, replace, ['x-amz-meta-b', '2']]);
    const replaced = await s3Api.get('/bucket/from%20here');
    expect([replaced.text, replaced.headers.get('x-amz-meta-a'), replaced.headers.get('x-amz-meta-b')]).toEqual([
      'hello',
      undefined,
      '2',
    ]);
    expect(errorCode(await s3Api.put('/bucket/from%20here', '', [source]))).toBe('InvalidRequest');
    expect(errorCode(await s3Api.put('/bucket/x', '', [['x-amz-copy-source', 'bucket/none']]))).toBe('NoSuchKey');
    expect(errorCode(await s3Api.put('/bucket/x', '', [['x-amz-copy-source', 'bucket']]))).toBe('InvalidArgument');
    expect(errorCode(await s3Api.put('/bucket/x', '', [['x-amz-copy-source', '/bucket/k?versionId=1']]))).toBe(
      'InvalidArgument',
    );
  });
});

describe('unusual keys', () => {
  const odd = [
    '..',
    '../x',
    '/',
    '//x',
    'a//b',
    '.',
    'a/',
    'a\\b',
    '%2e',
    '\t',
    'a b',
    'a+b',
    '🐳',
    '<&>"\'',
    'é',
    '\u0001',
    '\r\n',
  ];
  const encode = (key: string) =>
    encodeURIComponent(key).replace(/[!'()*]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);

  test('are stored unchanged and listed in the order of their bytes', async () => {
    await s3Api.put('/odd', '');
    for (const key of odd) expect((await s3Api.put(`/odd/${encode(key)}`, key)).status).toBe(200);
    for (const key of odd) expect((await s3Api.get(`/odd/${encode(key)}`)).text).toBe(key);
    const sorted = odd.toSorted((left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right)));
    const listed = await s3Api.get('/odd?encoding-type=url&list-type=2');
    expect(elementTexts(listed.text, 'Key').map(decodeURIComponent)).toEqual(sorted);
    const plain = await s3Api.get('/odd?list-type=2');
    expect(elementTexts(plain.text, 'Key')).toContain('&lt;&amp;&gt;&quot;&#39;');
    expect(elementTexts(plain.text, 'Key')).toContain('&#x1;');
    const keys = odd
      .filter((key) => key !== '\u0001')
      .map((key) => key.replace(/[&<\r]/g, (c) => `&#${c.charCodeAt(0)};`));
    const objects = keys.map((key) => `<Object><Key>${key}</Key></Object>`);
    const body = `<Delete><Quiet>true</Quiet>${objects.join('')}</Delete>`;
    const deleted = await s3Api.ask({ method: 'POST', target: '/odd?delete', body });
    expect(deleted.text).toMatch(/<DeleteResult xmlns="[^"]*"><\/DeleteResult>$/);
    expect(elementTexts((await s3Api.get('/odd?list-type=2')).text, 'Key')).toEqual(['&#x1;']);
  });
});
