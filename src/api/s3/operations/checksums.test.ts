import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import type { HeaderList } from '../../../../test/support/s3-signer.ts';
import { checksumKinds, startChecksum } from '../../../contracts/s3/checksum.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

const bodies = [Buffer.alloc(5 * 2 ** 20, 'a'), Buffer.from('the end')];
const sha256 = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest();
const crc32Text = (bytes: Uint8Array) => {
  const digest = Buffer.alloc(4);
  digest.writeUInt32BE(crc32(bytes));
  return digest.toString('base64');
};
const composite = `${sha256(Buffer.concat(bodies.map(sha256))).toString('base64')}-2`;
const enabled = ['x-amz-checksum-mode', 'ENABLED'] as const;

type Started = { readonly target: string; readonly etags: readonly string[] };

/** Starts an upload and sends both parts with checksums. */
async function upload(key: string, algorithm: 'SHA256' | 'CRC32', type: string): Promise<Started> {
  const started = await s3Api.post(`/bucket/${key}?uploads`, '', [
    ['x-amz-checksum-algorithm', algorithm],
    ['x-amz-checksum-type', type],
  ]);
  expect([started.headers.get('x-amz-checksum-algorithm'), started.headers.get('x-amz-checksum-type')]).toEqual([
    algorithm,
    type,
  ]);
  const id = elementTexts(started.text, 'UploadId')[0];
  const etags = [];
  for (const [at, body] of bodies.entries()) {
    const header = [`x-amz-checksum-${algorithm.toLowerCase()}`, partText(algorithm, body)] as const;
    const part = await s3Api.put(`/bucket/${key}?partNumber=${at + 1}&uploadId=${id}`, body, [header]);
    expect(part.headers.get(header[0])).toBe(header[1]);
    etags.push(part.headers.get('etag') as string);
  }
  return { target: `/bucket/${key}?uploadId=${id}`, etags };
}

function partText(algorithm: 'SHA256' | 'CRC32', body: Uint8Array): string {
  return algorithm === 'SHA256' ? sha256(body).toString('base64') : crc32Text(body);
}

function document(etags: readonly string[], checksums: readonly string[] = []): string {
  const parts = etags.map(
    (etag, at) => `<Part>${checksums[at] ?? ''}<ETag>${etag}</ETag><PartNumber>${at + 1}</PartNumber></Part>`,
  );
  return `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
}

describe('an upload with composite checksums', () => {
  test('returns the composite checksum with the number of parts', async () => {
    const { target, etags } = await upload('composite', 'SHA256', 'COMPOSITE');
    const listed = await s3Api.get(target);
    expect(elementTexts(listed.text, 'ChecksumSHA256')).toEqual(bodies.map((body) => sha256(body).toString('base64')));
    expect([elementTexts(listed.text, 'ChecksumAlgorithm'), elementTexts(listed.text, 'ChecksumType')]).toEqual([
      ['SHA256'],
      ['COMPOSITE'],
    ]);
    const uploads = await s3Api.get('/bucket?uploads');
    expect(elementTexts(uploads.text, 'ChecksumAlgorithm')).toEqual(['SHA256']);
    const named = bodies.map((body) => `<ChecksumSHA256>${sha256(body).toString('base64')}</ChecksumSHA256>`);
    const headers = [
      ['x-amz-checksum-sha256', composite],
      ['x-amz-checksum-type', 'COMPOSITE'],
      ['x-amz-mp-object-size', String(5 * 2 ** 20 + 7)],
    ] as const;
    const completed = await s3Api.post(target, document(etags, named), headers);
    expect([elementTexts(completed.text, 'ChecksumSHA256'), elementTexts(completed.text, 'ChecksumType')]).toEqual([
      [composite],
      ['COMPOSITE'],
    ]);
    const head = await s3Api.head('/bucket/composite', [enabled]);
    expect([head.headers.get('x-amz-checksum-sha256'), head.headers.get('x-amz-checksum-type')]).toEqual([
      composite,
      'COMPOSITE',
    ]);
    const attributes = await s3Api.get('/bucket/composite?attributes', [['x-amz-object-attributes', 'Checksum']]);
    expect(elementTexts(attributes.text, 'ChecksumSHA256')).toEqual([composite.replace('-2', '')]);
  });

  test('stays open after a completion with a wrong checksum', async () => {
    const { target, etags } = await upload('unfit', 'SHA256', 'COMPOSITE');
    const wrong = Buffer.alloc(32).toString('base64');
    const cases = [
      [[['x-amz-checksum-sha256', `${wrong}-2`]], [], 'BadDigest'],
      [[['x-amz-checksum-sha256', composite.replace('-2', '-3')]], [], 'BadDigest'],
      [[['x-amz-checksum-crc32', 'AAAAAA==']], [], 'InvalidRequest'],
      [[['x-amz-checksum-type', 'FULL_OBJECT']], [], 'InvalidRequest'],
      [[['x-amz-checksum-type', 'WHOLE']], [], 'InvalidRequest'],
      [[['x-amz-mp-object-size', '7']], [], 'InvalidRequest'],
      [[['x-amz-mp-object-size', 'x']], [], 'InvalidArgument'],
      [[], [`<ChecksumSHA256>${wrong}</ChecksumSHA256>`], 'InvalidPart'],
      [[], ['<ChecksumSHA256>AAAA</ChecksumSHA256>'], 'InvalidRequest'],
      [[['if-match', '"other"']], [], 'NoSuchKey'],
    ] as const;
    for (const [headers, checksums, code] of cases) {
      expect([headers, errorCode(await s3Api.post(target, document(etags, checksums), headers))]).toEqual([
        headers,
        code,
      ]);
    }
    expect((await s3Api.post(target, document(etags), [['if-none-match', '*']])).status).toBe(200);
  });
});

describe('an upload with checksums of the full object', () => {
  test('combines them into the checksum of the object', async () => {
    const { target, etags } = await upload('joined', 'CRC32', 'FULL_OBJECT');
    const whole = crc32Text(Buffer.concat(bodies));
    const completed = await s3Api.post(target, document(etags), [['x-amz-checksum-crc32', whole]]);
    expect([elementTexts(completed.text, 'ChecksumCRC32'), elementTexts(completed.text, 'ChecksumType')]).toEqual([
      [whole],
      ['FULL_OBJECT'],
    ]);
    const got = await s3Api.get('/bucket/joined', [enabled]);
    expect([got.headers.get('x-amz-checksum-crc32'), crc32Text(got.body)]).toEqual([whole, whole]);
  });
});

test.each([
  [[['x-amz-checksum-algorithm', 'CRC16']], 'InvalidRequest'],
  [[['x-amz-checksum-type', 'COMPOSITE']], 'InvalidRequest'],
  [
    [
      ['x-amz-checksum-algorithm', 'SHA1'],
      ['x-amz-checksum-type', 'FULL_OBJECT'],
    ],
    'InvalidRequest',
  ],
] as const)('no upload begins with %j', async (headers, code) => {
  expect(errorCode(await s3Api.post('/bucket/none?uploads', '', headers))).toBe(code);
});

test('a repeated completion gets the same response', async () => {
  const { target, etags } = await upload('repeated', 'CRC32', 'FULL_OBJECT');
  const checksum = ['x-amz-checksum-crc32', crc32Text(Buffer.concat(bodies))] as const;
  const [first, second] = [
    await s3Api.post(target, document(etags), [checksum]),
    await s3Api.post(target, document(etags), [checksum]),
  ];
  expect([second.status, second.text]).toEqual([200, first.text]);
});

describe('a checksum that a client sends is verified, or the request is refused', () => {
  const text = '123456789';
  const [crc32OfText, crc32cOfText] = ['y/Q5Jg==', '4waSgw=='];
  const sha256OfText = sha256(Buffer.from(text)).toString('base64');
  const withCrc32 = ['x-amz-checksum-crc32', crc32OfText] as const;
  const fullCrc32c = [
    ['x-amz-checksum-algorithm', 'CRC32C'],
    ['x-amz-checksum-type', 'FULL_OBJECT'],
  ] as const;

  async function start(headers: HeaderList = []) {
    const id = elementTexts((await s3Api.post('/bucket/sent?uploads', '', headers)).text, 'UploadId')[0];
    const etag = createHash('md5').update(text).digest('hex');
    return {
      putPart: (body: string, more: HeaderList = []) =>
        s3Api.put(`/bucket/sent?partNumber=1&uploadId=${id}`, body, more),
      complete: (more: HeaderList, element = '') =>
        s3Api.post(`/bucket/sent?uploadId=${id}`, document([etag], [element]), more),
    };
  }

  test('a part with another algorithm than its upload is refused', async () => {
    const { putPart } = await start(fullCrc32c);
    const refused = await putPart(text, [withCrc32]);
    expect([errorCode(refused), refused.text]).toEqual(['InvalidRequest', expect.stringContaining('CRC32C')]);
  });

  test.each([
    ['sent without a checksum', text, []],
    ['copied from an object with another algorithm', '', [['x-amz-copy-source', 'bucket/digits']]],
    [
      'copied from a range',
      '',
      [
        ['x-amz-copy-source', 'bucket/padded'],
        ['x-amz-copy-source-range', 'bytes=1-9'],
      ],
    ],
  ] as const)('a part that is %s gets the checksum of its upload', async (_, body, headers) => {
    await s3Api.put('/bucket/digits', text, [withCrc32]);
    await s3Api.put('/bucket/padded', `-${text}-`);
    const { putPart, complete } = await start(fullCrc32c);
    expect((await putPart(body, headers)).status).toBe(200);
    expect(errorCode(await complete([['x-amz-checksum-crc32c', 'AAAAAQ==']]))).toBe('BadDigest');
    expect((await complete([['x-amz-checksum-crc32c', crc32cOfText]])).text).toContain(crc32cOfText);
  });

  test('the completion of an upload that was created without an algorithm', async () => {
    const { putPart, complete } = await start();
    await putPart(text, [withCrc32]);
    expect(errorCode(await complete([['x-amz-checksum-crc32', 'AAAAAQ==']]))).toBe('BadDigest');
    expect(errorCode(await complete([['x-amz-checksum-sha256', sha256OfText]]))).toBe('InvalidRequest');
    expect(elementTexts((await complete([withCrc32])).text, 'ChecksumCRC32')).toEqual([crc32OfText]);
  });

  test('the digest of a part does not pass under the name of another algorithm', async () => {
    const { putPart, complete } = await start();
    await putPart(text, [withCrc32]);
    expect(errorCode(await complete([], `<ChecksumCRC32C>${crc32OfText}</ChecksumCRC32C>`))).toBe('InvalidPart');
    expect((await complete([], `<ChecksumCRC32>${crc32OfText}</ChecksumCRC32>`)).status).toBe(200);
  });

  test('writes without a body accept only the checksum of nothing', async () => {
    await s3Api.put('/bucket/digits', text);
    const [source, wrong] = [
      ['x-amz-copy-source', 'bucket/digits'],
      ['x-amz-checksum-crc32', 'AAAAAQ=='],
    ] as const;
    expect(errorCode(await s3Api.put('/bucket/unverified', '', [source, wrong]))).toBe('InvalidRequest');
    expect(errorCode(await s3Api.post('/bucket/unverified?uploads', '', [wrong]))).toBe('InvalidRequest');
    expect(errorCode(await (await start()).putPart('', [source, wrong]))).toBe('InvalidRequest');
    for (const kind of checksumKinds) {
      const nothing = Buffer.from((await startChecksum(kind)).digest()).toString('base64');
      expect((await s3Api.put('/bucket/unverified', '', [source, [`x-amz-checksum-${kind}`, nothing]])).status).toBe(
        200,
      );
    }
  });
});

describe('a copy that asks for an algorithm', () => {
  const whole = Buffer.concat(bodies);

  test.each([
    ['CRC32', crc32Text(whole)],
    ['SHA256', sha256(whole).toString('base64')],
  ])('gets the %s of all its bytes, also if its source has a composite checksum', async (algorithm, digest) => {
    const { target, etags } = await upload('composed', 'CRC32', 'COMPOSITE');
    await s3Api.post(target, document(etags));
    const headers = [
      ['x-amz-copy-source', 'bucket/composed'],
      ['x-amz-checksum-algorithm', algorithm],
    ] as const;
    expect(elementTexts((await s3Api.put('/bucket/copy', '', headers)).text, `Checksum${algorithm}`)).toEqual([digest]);
    const name = `x-amz-checksum-${algorithm.toLowerCase()}`;
    expect((await s3Api.head('/bucket/copy', [enabled])).headers.get(name)).toBe(digest);
    expect((await s3Api.head('/bucket/copy?partNumber=2', [enabled])).headers.get(name)).toBeUndefined();
  });

  test.each(['', 'some bytes'])('can add a checksum to the object itself (%j)', async (body) => {
    await s3Api.put('/bucket/itself', body);
    const headers = [
      ['x-amz-copy-source', 'bucket/itself'],
      ['x-amz-checksum-algorithm', 'CRC32'],
    ] as const;
    expect((await s3Api.put('/bucket/itself', '', headers)).status).toBe(200);
    const head = await s3Api.head('/bucket/itself', [enabled]);
    expect(head.headers.get('x-amz-checksum-crc32')).toBe(crc32Text(Buffer.from(body)));
  });
});

test('a checksum in a presigned URL is verified, unless it is the placeholder that SDKs add', async () => {
  const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
  const client = new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials: { ...testKey } });
  const put = async (input: { ChecksumSHA256?: string }, body: string) => {
    const url = await getSignedUrl(client, new PutObjectCommand({ Bucket: 'bucket', Key: 'presigned', ...input }));
    return (await fetch(url, { method: 'PUT', body })).status;
  };
  const promised = { ChecksumSHA256: sha256(Buffer.from('promised')).toString('base64') };
  expect([await put(promised, 'other'), await put(promised, 'promised'), await put({}, 'any')]).toEqual([
    400, 200, 200,
  ]);
});
