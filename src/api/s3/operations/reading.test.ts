import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

let s3Api: TestS3Api;

/** The checksum of 123456789. */
const crc32 = ['x-amz-checksum-crc32', 'y/Q5Jg=='] as const;
const enabled = ['x-amz-checksum-mode', 'ENABLED'] as const;

beforeAll(async () => {
  s3Api = await startTestS3Api();
  await s3Api.put('/bucket/digits', '123456789', [crc32]);
});

afterAll(async () => {
  await s3Api.server.abort();
});

/** Creates an object from a part of 5 MiB of `a` and a part `end`; returns the response of the completion. */
async function putParts(key: string): Promise<string> {
  const id = elementTexts((await s3Api.post(`/bucket/${key}?uploads`)).text, 'UploadId')[0];
  const parts = [];
  for (const [at, body] of ['a'.repeat(5 * 2 ** 20), 'end'].entries()) {
    const { headers } = await s3Api.put(`/bucket/${key}?partNumber=${at + 1}&uploadId=${id}`, body);
    parts.push(`<Part><PartNumber>${at + 1}</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`);
  }
  const document = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
  return (await s3Api.post(`/bucket/${key}?uploadId=${id}`, document)).text;
}

describe('a checksum', () => {
  test('is returned on request, with the whole object', async () => {
    for (const { headers } of [
      await s3Api.get('/bucket/digits', [enabled]),
      await s3Api.head('/bucket/digits', [enabled]),
    ]) {
      expect([headers.get(crc32[0]), headers.get('x-amz-checksum-type')]).toEqual([crc32[1], 'FULL_OBJECT']);
    }
    expect((await s3Api.get('/bucket/digits')).headers.has(crc32[0])).toBe(false);
    const part = await s3Api.get('/bucket/digits', [enabled, ['range', 'bytes=0-3']]);
    expect([part.text, part.headers.has(crc32[0])]).toEqual(['1234', false]);
    const whole = await s3Api.get('/bucket/digits', [enabled, ['range', 'bytes=0-']]);
    expect([whole.status, whole.headers.get(crc32[0])]).toEqual([206, crc32[1]]);
    expect(errorCode(await s3Api.get('/bucket/digits', [['x-amz-checksum-mode', 'on']]))).toBe('InvalidArgument');
  });
});

describe('parts', () => {
  test('can be read by number; the response contains their count', async () => {
    await putParts('parted');
    const last = await s3Api.get('/bucket/parted?partNumber=2');
    expect([last.status, last.text, last.headers.get('content-range')]).toEqual([
      206,
      'end',
      `bytes ${5 * 2 ** 20}-${5 * 2 ** 20 + 2}/${5 * 2 ** 20 + 3}`,
    ]);
    expect(last.headers.get('x-amz-mp-parts-count')).toBe('2');
    const head = await s3Api.head('/bucket/parted?partNumber=1');
    expect([head.status, head.headers.get('content-length'), head.headers.get('x-amz-mp-parts-count')]).toEqual([
      206,
      String(5 * 2 ** 20),
      '2',
    ]);
    const none = await s3Api.get('/bucket/parted?partNumber=3');
    expect([none.status, errorCode(none)]).toEqual([416, 'InvalidPartNumber']);
    expect((await s3Api.head('/bucket/parted?partNumber=3')).status).toBe(416);
    expect((await s3Api.get('/bucket/parted')).headers.has('x-amz-mp-parts-count')).toBe(false);
  });

  test('an object from a single PUT has one part', async () => {
    const got = await s3Api.get('/bucket/digits?partNumber=1');
    expect([got.text, got.headers.has('x-amz-mp-parts-count')]).toEqual(['123456789', false]);
    expect(errorCode(await s3Api.get('/bucket/digits?partNumber=2'))).toBe('InvalidPartNumber');
    await s3Api.put('/bucket/empty', '');
    expect(await s3Api.get('/bucket/empty?partNumber=1')).toMatchObject({ status: 200, text: '' });
  });

  test.each([
    ['0', [], 'InvalidArgument'],
    ['x', [], 'InvalidArgument'],
    ['1', [['range', 'bytes=0-1']], 'InvalidRequest'],
  ] as const)('partNumber=%s with %j is refused', async (number, headers, code) => {
    expect(errorCode(await s3Api.get(`/bucket/digits?partNumber=${number}`, headers))).toBe(code);
  });
});

test('partNumber together with a range is refused, also for missing objects', async () => {
  for (const key of ['digits', 'none']) {
    const refused = await s3Api.get(`/bucket/${key}?partNumber=1`, [['range', 'bytes=0-']]);
    expect([refused.status, errorCode(refused)]).toEqual([400, 'InvalidRequest']);
  }
});

describe('response headers', () => {
  test('can be set in the query', async () => {
    const query = [
      'response-cache-control=no-store',
      'response-content-disposition=attachment%3B%20filename%3D%22%C3%A9%22',
      'response-content-encoding=x',
      'response-content-language=de',
      'response-content-type=text%2Fplain',
      'response-expires=never',
    ].join('&');
    for (const { status, headers } of [
      await s3Api.get(`/bucket/digits?${query}`),
      await s3Api.head(`/bucket/digits?${query}`),
    ]) {
      expect([
        status,
        ...['cache-control', 'content-disposition', 'content-encoding'].map((n) => headers.get(n)),
      ]).toEqual([200, 'no-store', 'attachment; filename="\xc3\xa9"', 'x']);
      expect(['content-language', 'content-type', 'expires'].map((name) => headers.get(name))).toEqual([
        'de',
        'text/plain',
        'never',
      ]);
    }
  });

  test('cannot contain line breaks', async () => {
    const got = await s3Api.get('/bucket/digits?response-content-type=a%0D%0Ax-injected%3A%20b');
    expect([got.status, errorCode(got), got.headers.has('x-injected')]).toEqual([400, 'InvalidArgument', false]);
  });
});

describe('conditions', () => {
  test('take precedence over a range that cannot be satisfied', async () => {
    const etag = (await s3Api.head('/bucket/digits')).headers.get('etag') as string;
    const beyond = ['range', 'bytes=100-'] as const;
    expect((await s3Api.get('/bucket/digits', [beyond, ['if-none-match', etag]])).status).toBe(304);
    const failed = await s3Api.get('/bucket/digits', [beyond, ['if-match', '"other"']]);
    expect([failed.status, elementTexts(failed.text, 'Condition')]).toEqual([412, ['If-Match']]);
    expect((await s3Api.get('/bucket/digits', [beyond, ['if-match', etag]])).status).toBe(416);
    expect((await s3Api.head('/bucket/digits', [beyond, ['if-none-match', etag]])).status).toBe(304);
  });

  test('If-Range returns the range of an unchanged object and the whole of a changed one', async () => {
    const etag = (await s3Api.head('/bucket/digits')).headers.get('etag') as string;
    const read = async (range: string, ifRange: string) => {
      const headers = [
        ['range', range],
        ['if-range', ifRange],
      ] as const;
      const { status, text } = await s3Api.get('/bucket/digits', headers);
      const head = await s3Api.head('/bucket/digits', headers);
      return [status, text, head.status, head.headers.get('content-length')];
    };
    expect(await read('bytes=7-', etag)).toEqual([206, '89', 206, '2']);
    expect(await read('bytes=7-', '"other"')).toEqual([200, '123456789', 200, '9']);
    expect(await read('bytes=100-', '"other"')).toEqual([200, '123456789', 200, '9']);
    expect(await read('bytes=100-', etag)).toEqual([
      416,
      expect.stringContaining('InvalidRange'),
      416,
      expect.anything(),
    ]);
  });

  test('produce a 304 with the headers that caches need', async () => {
    await s3Api.put('/bucket/cached', 'x', [['cache-control', 'max-age=5']]);
    const etag = (await s3Api.head('/bucket/cached')).headers.get('etag') as string;
    const { status, headers } = await s3Api.get('/bucket/cached', [['if-none-match', etag]]);
    expect([status, headers.get('etag'), headers.get('cache-control'), headers.has('content-type')]).toEqual([
      304,
      etag,
      'max-age=5',
      false,
    ]);
  });

  test('on times compare whole seconds; conditions on ETags take precedence', async () => {
    const { headers } = await s3Api.head('/bucket/digits');
    const [etag, modified] = [headers.get('etag') as string, headers.get('last-modified') as string];
    const before = new Date(Date.parse(modified) - 1000).toUTCString();
    const statuses = [
      [['if-modified-since', modified]],
      [['if-modified-since', before]],
      [['if-unmodified-since', before]],
      [
        ['if-match', etag],
        ['if-unmodified-since', before],
      ],
      [
        ['if-none-match', '"other"'],
        ['if-modified-since', modified],
      ],
    ] as const;
    const answers = [];
    for (const conditions of statuses) answers.push((await s3Api.get('/bucket/digits', conditions)).status);
    expect(answers).toEqual([304, 200, 412, 200, 200]);
  });
});

describe('GetObjectAttributes', () => {
  const named = (names: string) => [['x-amz-object-attributes', names]] as const;

  test('returns the requested attributes', async () => {
    const etag = (await s3Api.head('/bucket/digits')).headers.get('etag')?.replaceAll('"', '');
    const all = await s3Api.get(
      '/bucket/digits?attributes',
      named('ObjectSize,ETag, Checksum,StorageClass,ObjectParts'),
    );
    expect(all.status).toBe(200);
    const checksum = `<ChecksumCRC32>${crc32[1]}</ChecksumCRC32><ChecksumType>FULL_OBJECT</ChecksumType>`;
    const rest = '<StorageClass>STANDARD</StorageClass><ObjectSize>9</ObjectSize></GetObjectAttributesResponse>';
    expect(all.text).toContain(`<ETag>${etag}</ETag><Checksum>${checksum}</Checksum>${rest}`);
    expect(Date.parse(all.headers.get('last-modified') ?? '')).toBeGreaterThan(0);
    const size = await s3Api.get('/bucket/digits?attributes', named('ObjectSize'));
    expect(size.text).toMatch(/<GetObjectAttributesResponse [^>]*><ObjectSize>9<\/ObjectSize><\//);
  });

  test('lists parts in pages', async () => {
    await putParts('attributed');
    const parts = (...headers: (readonly [string, string])[]) =>
      s3Api.get('/bucket/attributed?attributes', [...named('ObjectParts'), ...headers]);
    const all = (await parts()).text;
    expect([elementTexts(all, 'PartsCount'), elementTexts(all, 'Size'), elementTexts(all, 'IsTruncated')]).toEqual([
      ['2'],
      [String(5 * 2 ** 20), '3'],
      ['false'],
    ]);
    const first = (await parts(['x-amz-max-parts', '1'])).text;
    expect([elementTexts(first, 'PartNumber'), elementTexts(first, 'IsTruncated')]).toEqual([['1'], ['true']]);
    const marker = elementTexts(first, 'NextPartNumberMarker')[0] as string;
    const second = (await parts(['x-amz-part-number-marker', marker])).text;
    expect([elementTexts(second, 'PartNumber'), elementTexts(second, 'IsTruncated')]).toEqual([['2'], ['false']]);
    expect(errorCode(await parts(['x-amz-max-parts', 'x']))).toBe('InvalidArgument');
  });

  test('refuses unknown attributes and an empty list', async () => {
    expect(errorCode(await s3Api.get('/bucket/digits?attributes', named('Colour')))).toBe('InvalidArgument');
    expect(errorCode(await s3Api.get('/bucket/digits?attributes'))).toBe('InvalidArgument');
    expect(errorCode(await s3Api.get('/bucket/none?attributes', named('ETag')))).toBe('NoSuchKey');
  });
});

test('the last bytes of an empty object are the whole object', async () => {
  await s3Api.put('/bucket/nothing', '');
  const statusOf = async (method: string, range: string) =>
    (await s3Api.ask({ method, target: '/bucket/nothing', headers: [['range', range]] })).status;
  for (const method of ['GET', 'HEAD'])
    expect(await Promise.all(['bytes=-8', 'bytes=-0', 'bytes=0-'].map((range) => statusOf(method, range)))).toEqual([
      200, 416, 416,
    ]);
});
