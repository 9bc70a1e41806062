/** What common S3 clients rely on. */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api, testKey } from '../../../test/support/s3-api.ts';
import { emptySha256, type HeaderList, presignV2, sign, unsignedChunks } from '../../../test/support/s3-signer.ts';
import { amzDate } from '../../contracts/s3/sigv4/canonical.ts';

const partBytes = 5 * 2 ** 20;

function md5(bytes: Uint8Array): string {
  return createHash('md5').update(bytes).digest('hex');
}

describe('common S3 clients', () => {
  let s3Api: TestS3Api;

  beforeAll(async () => {
    s3Api = await startTestS3Api();
    await s3Api.put('/bucket/digits', '0123456789');
  });

  afterAll(async () => {
    await s3Api.server.abort();
  });

  async function createUpload(key: string, headers: HeaderList = []): Promise<string> {
    const { text } = await s3Api.post(`${key}?uploads`, '', headers);
    return elementTexts(text, 'UploadId')[0] as string;
  }

  test('a range to the largest number ends with the object', async () => {
    const got = await s3Api.get('/bucket/digits', [['range', 'bytes=5-9223372036854775806']]);
    expect([got.status, got.text, got.headers.get('content-range')]).toEqual([206, '56789', 'bytes 5-9/10']);
  });

  test.each(['bytes=5-2', 'bytes=0--1', 'bytes=0-1,3-4'])('Range: %s returns the whole object', async (range) => {
    const got = await s3Api.get('/bucket/digits', [['range', range]]);
    expect([got.status, got.text, got.headers.has('content-range')]).toEqual([200, '0123456789', false]);
  });

  test('deleting a bucket aborts its uploads', async () => {
    await s3Api.put('/short-lived', '');
    const id = await createUpload('/short-lived/key');
    const part = `/short-lived/key?partNumber=1&uploadId=${id}`;
    expect((await s3Api.put(part, 'part')).status).toBe(200);
    expect((await s3Api.delete('/short-lived')).status).toBe(204);
    await s3Api.put('/short-lived', '');
    expect(errorCode(await s3Api.put(part, 'part'))).toBe('NoSuchUpload');
    expect(elementTexts((await s3Api.get('/short-lived?uploads')).text, 'UploadId')).toEqual([]);
  });

  test('a failed conditional write names its condition', async () => {
    const exists = await s3Api.put('/bucket/digits', 'x', [['if-none-match', '*']]);
    expect([exists.status, elementTexts(exists.text, 'Condition')]).toEqual([412, ['If-None-Match']]);
    const changed = await s3Api.put('/bucket/digits', 'x', [['if-match', '"other"']]);
    expect([changed.status, elementTexts(changed.text, 'Condition')]).toEqual([412, ['If-Match']]);
  });

  test('Expect: 100-continue with an empty body gets a 100, and the connection stays usable', async () => {
    const connection = await s3Api.connect();
    const ask = { method: 'PUT', target: '/bucket/empty', headers: [['expect', '100-continue']] } as const;
    for (let at = 0; at < 2; at++) {
      connection.sendHead(ask.method, ask.target, s3Api.sign(ask).headers);
      expect(await connection.receive()).toMatchObject({ status: 200, interim: [100] });
    }
    connection.end();
  });

  test('trailers as minio-go writes them are accepted', async () => {
    const trailer = ['x-amz-checksum-crc32', 'y/Q5Jg=='] as const;
    const data = Buffer.from('123456789');
    const text = unsignedChunks([data], trailer).toString().replace(`${trailer[1]}\r\n`, `${trailer[1]}\n\r\n`);
    const headers = [
      ['content-encoding', 'aws-chunked'],
      ['x-amz-decoded-content-length', String(data.byteLength)],
      ['x-amz-trailer', trailer[0]],
    ] as const;
    const payload = 'STREAMING-UNSIGNED-PAYLOAD-TRAILER';
    const put = await s3Api.ask({ method: 'PUT', target: '/bucket/trailer', headers, body: text, payload });
    expect([put.status, put.headers.get(trailer[0])]).toEqual([200, trailer[1]]);
  });

  test('in a bucket without MD5 ETags, only clients that verify the ETag get one', async () => {
    await s3Api.storage.store.createBucket('fast', { set: { md5Etags: false } });
    const body = Buffer.alloc(100_000, 'a');
    const etagFor = async (target: string, agent: string, headers: HeaderList = []) =>
      (await s3Api.put(target, body, [['user-agent', agent], ...headers])).headers.get('etag')?.replaceAll('"', '');
    const [v1, v2] = ['aws-sdk-java/1.12.262 Linux/5.4', 'aws-sdk-java/2.29.0 Linux/5.4'];
    expect(await etagFor('/fast/large', v2)).toBe(md5(body));
    expect(await etagFor('/fast/large', v1)).toBe(md5(body));
    const part = `/fast/parts?partNumber=1&uploadId=${await createUpload('/fast/parts')}`;
    expect(await etagFor(part, v1)).toBe(md5(body));
    expect(await etagFor(part, v2)).toMatch(/-1$/);
    expect(await etagFor('/fast/large', 'Boto3/1.35.0')).toMatch(/-1$/);
    expect(await etagFor('/fast/large', v2, [['x-amz-checksum-crc32', crc32Text(body)]])).toMatch(/-1$/);
  });

  test('with versioning suspended, writes return no version id', async () => {
    await s3Api.put('/suspended', '');
    const status = '<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>';
    await s3Api.put('/suspended?versioning', status);
    const put = await s3Api.put('/suspended/key', 'x');
    const copied = await s3Api.put('/suspended/copy', '', [['x-amz-copy-source', 'suspended/key']]);
    const id = await createUpload('/suspended/parts');
    const { headers } = await s3Api.put(`/suspended/parts?partNumber=1&uploadId=${id}`, 'x');
    const document = `<CompleteMultipartUpload>${partElement(1, headers.get('etag'))}</CompleteMultipartUpload>`;
    const completed = await s3Api.post(`/suspended/parts?uploadId=${id}`, document);
    for (const reply of [put, copied, completed]) {
      expect([reply.status, reply.headers.has('x-amz-version-id')]).toEqual([200, false]);
    }
    expect((await s3Api.get('/suspended/key')).headers.get('x-amz-version-id')).toBe('null');
  });

  test('parts keep their checksums when that of the object is COMPOSITE', async () => {
    const bodies = [Buffer.alloc(partBytes, 'a'), Buffer.from('end')];
    const id = await createUpload('/bucket/composite', [
      ['x-amz-checksum-algorithm', 'CRC32'],
      ['x-amz-checksum-type', 'COMPOSITE'],
    ]);
    const parts: string[] = [];
    for (const [at, body] of bodies.entries()) {
      const sum = ['x-amz-checksum-crc32', crc32Text(body)] as const;
      const { headers } = await s3Api.put(`/bucket/composite?partNumber=${at + 1}&uploadId=${id}`, body, [sum]);
      parts.push(partElement(at + 1, headers.get('etag'), `<ChecksumCRC32>${sum[1]}</ChecksumCRC32>`));
    }
    const document = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
    expect((await s3Api.post(`/bucket/composite?uploadId=${id}`, document)).status).toBe(200);
    for (const [at, body] of bodies.entries()) {
      const target = `/bucket/composite?partNumber=${at + 1}`;
      const { headers } = await s3Api.head(target, [['x-amz-checksum-mode', 'ENABLED']]);
      expect(headers.get('x-amz-checksum-crc32')).toBe(crc32Text(body));
    }
    const { text } = await s3Api.get('/bucket/composite?attributes', [['x-amz-object-attributes', 'ObjectParts']]);
    expect(elementTexts(text, 'ChecksumCRC32')).toEqual(bodies.map(crc32Text));
  });

  /** Sends a request without signature headers. */
  async function send(method: string, target: string, { headers = [], body = '' }: Sent = {}) {
    const connection = await s3Api.connect();
    try {
      connection.sendHead(method, target, [['host', 'test'], ['content-length', String(body.length)], ...headers]);
      connection.send(body);
      const reply = await connection.receive(method);
      return { status: reply.status, text: reply.body.toString() };
    } finally {
      connection.end();
    }
  }

  test('presigned URLs in Signature Version 2 are accepted until they expire', async () => {
    const expires = Math.floor(Date.now() / 1000) + 60;
    const headers = [['content-type', 'text/plain']] as const;
    const put = presignV2(testKey, { method: 'PUT', path: '/bucket/a%20b', expires, headers });
    expect(await send('PUT', put, { headers, body: 'hello' })).toMatchObject({ status: 200 });
    const query = [['response-content-type', 'a/b c']] as const;
    const get = presignV2(testKey, { method: 'GET', path: '/bucket/a%20b', expires, query });
    expect(await send('GET', get)).toMatchObject({ status: 200, text: 'hello' });
    expect(errorCode(await send('GET', get.replace('a%20b', 'digits')))).toBe('SignatureDoesNotMatch');
    expect(errorCode(await send('GET', `${get}&tagging`))).toBe('SignatureDoesNotMatch');
    const old = presignV2(testKey, { method: 'GET', path: '/bucket/digits', expires: expires - 120 });
    expect(errorCode(await send('GET', old))).toBe('AccessDenied');
  });

  test('presigned URLs of buckets in Signature Version 2 may have a signed final slash', async () => {
    const expires = Math.floor(Date.now() / 1000) + 60;
    const list = presignV2(testKey, { method: 'GET', path: '/bucket', expires });
    expect(await send('GET', list)).toMatchObject({ status: 200 });
    const listAsBoto3 = presignV2(testKey, { method: 'GET', path: '/bucket/', expires }).replace('/bucket/', '/bucket');
    expect(await send('GET', listAsBoto3)).toMatchObject({ status: 200 });
    expect(errorCode(await send('GET', listAsBoto3.replace('/bucket', '/other')))).toBe('SignatureDoesNotMatch');
  });

  test('Signature Version 2 covers all parameters that change the headers of the response', async () => {
    const expires = Math.floor(Date.now() / 1000) + 60;
    for (const name of ['cache-control', 'content-disposition', 'content-encoding', 'content-language', 'expires']) {
      const query = [[`response-${name}`, 'x']] as const;
      const get = presignV2(testKey, { method: 'GET', path: '/bucket/digits', expires, query });
      expect(await send('GET', get), name).toMatchObject({ status: 200 });
      expect(errorCode(await send('GET', get.replace('=x', '=y'))), name).toBe('SignatureDoesNotMatch');
    }
  });

  test('presigned URLs in Signature Version 2 can be disabled', async () => {
    await using strict = await startTestS3Api({ signatureV2: 'off' });
    const expires = Math.floor(Date.now() / 1000) + 60;
    const connection = await strict.connect();
    connection.sendHead('GET', presignV2(testKey, { method: 'GET', path: '/bucket', expires }), [['host', 'test']]);
    expect((await connection.receive()).status).toBe(400);
    connection.end();
  });

  test.each([
    ['ISO 8601', (date: Date) => amzDate(date.getTime())],
    ['a numeric time zone', (date: Date) => date.toUTCString().replace('GMT', '+0000')],
  ])('a signed Date header may be in %s', async (_, format) => {
    const now = new Date(Math.floor(Date.now() / 1000) * 1000);
    const request = { method: 'GET', target: '/bucket/digits', payload: emptySha256, amzDate: amzDate(now.getTime()) };
    const signed = sign(testKey, {
      ...request,
      headers: [
        ['host', 'test'],
        ['date', format(now)],
      ],
    });
    expect(await send('GET', '/bucket/digits', { headers: signed.headers.slice(1) })).toMatchObject({ status: 200 });
  });

  test('the request target may be a whole URL', async () => {
    const { headers } = s3Api.sign({ method: 'GET', target: '/bucket/digits' });
    const connection = await s3Api.connect();
    connection.sendHead('GET', 'http://test/bucket/digits', headers);
    expect((await connection.receive()).body.toString()).toBe('0123456789');
    connection.end();
  });

  test('anonymous requests learn that a key is missing only if they may list the bucket', async () => {
    for (const [bucket, actions] of [
      ['readable', ['s3:GetObject']],
      ['listable', ['s3:GetObject', 's3:ListBucket']],
    ] as const) {
      const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
      const statement = { Effect: 'Allow', Principal: '*', Action: actions, Resource };
      await s3Api.put(`/${bucket}`, '');
      const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
      expect((await s3Api.put(`/${bucket}?policy`, policy)).status).toBe(204);
    }
    expect((await send('GET', '/readable/none')).status).toBe(403);
    expect((await send('HEAD', '/readable/none')).status).toBe(403);
    expect((await send('GET', '/listable/none')).status).toBe(404);
  });

  test('anonymous requests to a missing bucket get a 404, and cannot create it', async () => {
    expect(errorCode(await send('GET', '/missing/key'))).toBe('NoSuchBucket');
    expect(errorCode(await send('PUT', '/missing'))).toBe('AccessDenied');
    expect(errorCode(await send('GET', '/bucket/digits'))).toBe('AccessDenied');
  });

  test('Content-Encoding is returned as it was sent', async () => {
    await s3Api.put('/bucket/encoded', 'x', [['content-encoding', 'deflate, gzip']]);
    expect((await s3Api.get('/bucket/encoded')).headers.get('content-encoding')).toBe('deflate, gzip');
  });
});

type Sent = { readonly headers?: HeaderList; readonly body?: string };

function crc32Text(bytes: Uint8Array): string {
  const digest = Buffer.alloc(4);
  digest.writeUInt32BE(crc32(bytes));
  return digest.toString('base64');
}

function partElement(number: number, etag: string | undefined, more = ''): string {
  return `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag>${more}</Part>`;
}
