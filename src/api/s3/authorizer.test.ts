import { describe, expect, test } from 'vitest';
import {
  elementTexts,
  errorCode,
  startTestS3Api,
  type TestS3Api,
  type TestS3ApiOptions,
  testKey,
} from '../../../test/support/s3-api.ts';
import { type HeaderList, presign, signedChunks } from '../../../test/support/s3-signer.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { type Policy, parsePolicy } from '../../contracts/policy/policy.ts';
import { amzDate } from '../../contracts/s3/sigv4/canonical.ts';
import type { BucketAccess } from '../../store/access/decide.ts';
import { parseCors } from './cors.ts';

type Asked = {
  readonly status: number;
  readonly code: string | undefined;
  readonly text: string;
  headers: ReadonlyMap<string, string>;
};

/** Sends a request without adding a signature. */
async function send(
  s3Api: TestS3Api,
  [method, target]: readonly [string, string],
  options: { headers?: HeaderList; body?: Uint8Array | string } = {},
): Promise<Asked> {
  const { headers = [], body = '' } = options;
  const connection = await s3Api.connect();
  try {
    const length = ['content-length', String(Buffer.byteLength(body))] as const;
    connection.sendHead(method, target, [['host', 'test'], length, ...headers]);
    connection.send(body);
    const reply = await connection.receive(method);
    const text = reply.body.toString();
    return { status: reply.status, headers: reply.headers, text, code: errorCode({ text }) };
  } finally {
    connection.end();
  }
}

function presigned(
  method: string,
  target: string,
  options: { payload?: string; query?: HeaderList; expires?: string } = {},
) {
  const { payload = 'UNSIGNED-PAYLOAD' } = options;
  const now = amzDate(systemClock.wallMs());
  return presign(testKey, { method, target, headers: [['host', 'test']], payload, amzDate: now }, options);
}

describe('a presigned URL', () => {
  test('writes and reads, and its query parameters have the effect of headers', async () => {
    await using s3Api = await startTestS3Api();
    const put = presigned('PUT', '/bucket/key', { query: [['x-amz-meta-a', 'b']] });
    expect(await send(s3Api, ['PUT', put.target], { body: 'hello' })).toMatchObject({ status: 200 });
    const got = await send(s3Api, ['GET', presigned('GET', '/bucket/key').target]);
    expect([got.status, got.text, got.headers.get('x-amz-meta-a')]).toEqual([200, 'hello', 'b']);
    expect(s3Api.records[0]).toMatchObject({ operation: 'PutObject', accessKeyId: testKey.accessKeyId });
  });

  test('is valid for one method and one key', async () => {
    await using s3Api = await startTestS3Api();
    const { target } = presigned('PUT', '/bucket/key');
    expect((await send(s3Api, ['GET', target])).code).toBe('SignatureDoesNotMatch');
    expect((await send(s3Api, ['PUT', target.replace('key', 'other')])).code).toBe('SignatureDoesNotMatch');
    expect(await s3Api.keys()).toEqual([]);
  });

  test('accepts any body, although SDKs sign the checksum of an empty one', async () => {
    await using s3Api = await startTestS3Api();
    const query = [
      ['x-amz-checksum-crc32', 'AAAAAA=='],
      ['x-amz-sdk-checksum-algorithm', 'CRC32'],
    ] as const;
    const { target } = presigned('PUT', '/bucket/key', { query });
    expect((await send(s3Api, ['PUT', target], { body: 'hello' })).status).toBe(200);
  });

  test('can be used with signed chunks, which are verified', async () => {
    await using s3Api = await startTestS3Api();
    const payload = 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD';
    const query = [
      ['X-Amz-Content-Sha256', payload],
      ['x-amz-decoded-content-length', '5'],
    ] as const;
    const { target, seed } = presigned('PUT', '/bucket/key', { payload, query });
    const body = signedChunks(seed, [Buffer.from('hello')]);
    const forged = Buffer.from(body.toString('latin1').replace('hello', 'hellO'), 'latin1');
    expect((await send(s3Api, ['PUT', target], { body: forged })).code).toBe('SignatureDoesNotMatch');
    expect(await s3Api.keys()).toEqual([]);
    expect((await send(s3Api, ['PUT', target], { body })).status).toBe(200);
  });

  test('that is refused is logged with its action', async () => {
    await using s3Api = await startTestS3Api();
    const { target } = presigned('PUT', '/bucket/key', { query: [['x-amz-copy-source', 'bucket/other']] });
    expect((await send(s3Api, ['PUT', `${target.slice(0, -64)}${'0'.repeat(64)}`])).code).toBe('SignatureDoesNotMatch');
    expect(s3Api.records).toMatchObject([
      { action: 's3:PutObject', accessKeyId: testKey.accessKeyId, code: 'SignatureDoesNotMatch', operation: undefined },
    ]);
  });
});

const everybody = { Effect: 'Allow', Principal: '*' };

function policyText(statements: readonly object[]): string {
  return JSON.stringify({ Version: '2012-10-17', Statement: statements });
}

function accessBy(policy: Policy | undefined): BucketAccess {
  return { policy, acl: 'private', hasObjectAcls: false };
}

/** An S3 API whose bucket `bucket` has a policy with these statements. */
function s3ApiWithPolicy(statements: readonly object[]): Promise<TestS3Api> {
  const policy = parsePolicy(policyText(statements), 'bucket');
  return startTestS3Api({ accessOf: async (bucket) => accessBy(bucket === 'bucket' ? policy : undefined) });
}

describe('anonymous requests', () => {
  const publicRead = {
    ...everybody,
    Action: ['s3:GetObject', 's3:ListBucket'],
    Resource: ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/open/*'],
  };

  test('are allowed what the bucket policy allows, and nothing else', async () => {
    await using s3Api = await s3ApiWithPolicy([publicRead]);
    await s3Api.put('/bucket/open/key', 'hello');
    await s3Api.put('/bucket/closed/key', 'secret');
    expect(await send(s3Api, ['GET', '/bucket/open/key'])).toMatchObject({ status: 200, text: 'hello' });
    expect((await send(s3Api, ['HEAD', '/bucket/open/key'])).status).toBe(200);
    expect((await send(s3Api, ['GET', '/bucket?list-type=2'])).text).toContain('closed/key');
    for (const [method, target] of [
      ['GET', '/bucket/closed/key'],
      ['PUT', '/bucket/open/key'],
      ['DELETE', '/bucket/open/key'],
      ['DELETE', '/bucket'],
      ['GET', '/'],
      ['GET', '/other/open/key'],
      ['GET', '/bucket?uploads'],
    ] as const) {
      expect([method, target, (await send(s3Api, [method, target])).code]).toEqual([method, target, 'AccessDenied']);
    }
  });

  test('to copy an object need permission for both source and target', async () => {
    const write = { ...everybody, Action: 's3:PutObject', Resource: 'arn:aws:s3:::bucket/*' };
    await using s3Api = await s3ApiWithPolicy([publicRead, write]);
    await s3Api.put('/bucket/open/key', 'hello');
    await s3Api.put('/bucket/closed/key', 'secret');
    const copy = (source: string) =>
      send(s3Api, ['PUT', '/bucket/open/copy'], { headers: [['x-amz-copy-source', source]] });
    expect((await copy('bucket/closed/key')).code).toBe('AccessDenied');
    expect((await copy('other/open/key')).code).toBe('AccessDenied');
    expect((await copy('bucket/open/key')).status).toBe(200);
  });

  const deletion = (keys: readonly string[]) =>
    `<Delete>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`;

  test('to delete several objects delete only those that are allowed', async () => {
    const some = { ...everybody, Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::bucket/open/*' };
    const but = { ...some, Effect: 'Deny', Resource: 'arn:aws:s3:::bucket/open/kept' };
    await using s3Api = await s3ApiWithPolicy([some, but]);
    const keys = ['open/key', 'open/kept', 'closed/key'];
    for (const key of keys) await s3Api.put(`/bucket/${key}`, 'hello');
    const { status, text } = await send(s3Api, ['POST', '/bucket?delete'], { body: deletion(keys) });
    expect([status, elementTexts(text, 'Key'), elementTexts(text, 'Code')]).toEqual([
      200,
      keys,
      ['AccessDenied', 'AccessDenied'],
    ]);
    expect(await s3Api.keys()).toEqual(['closed/key', 'open/kept']);
  });

  test('to delete versions need the permission for versions', async () => {
    const some = { ...everybody, Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::bucket/*' };
    await using s3Api = await s3ApiWithPolicy([some]);
    await s3Api.put('/bucket/key', 'hello');
    const body = '<Delete><Object><Key>key</Key><VersionId>null</VersionId></Object></Delete>';
    expect((await send(s3Api, ['POST', '/bucket?delete'], { body })).code).toBe('AccessDenied');
    expect(await s3Api.keys()).toEqual(['key']);
  });

  test.each([
    ['nothing is said of deletion', publicRead],
    ['deletion is denied', { ...everybody, Effect: 'Deny', Action: 's3:Delete*', Resource: 'arn:aws:s3:::bucket/*' }],
    ['only the bucket is named', { ...everybody, Action: 's3:*', Resource: 'arn:aws:s3:::bucket' }],
  ])('to delete several objects are refused before the body is read if %s', async (_, statement) => {
    await using s3Api = await s3ApiWithPolicy([statement]);
    await s3Api.put('/bucket/key', 'hello');
    const refused = await send(s3Api, ['POST', '/bucket?delete'], { body: deletion(['key']) });
    expect([refused.status, refused.code]).toEqual([403, 'AccessDenied']);
    expect(await s3Api.keys()).toEqual(['key']);
  });

  test('cannot use signed chunks', async () => {
    const write = { ...everybody, Action: 's3:PutObject', Resource: 'arn:aws:s3:::bucket/*' };
    await using s3Api = await s3ApiWithPolicy([write]);
    const headers = [['x-amz-content-sha256', 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD']] as const;
    expect((await send(s3Api, ['PUT', '/bucket/key'], { headers })).code).toBe('AccessDenied');
    expect((await send(s3Api, ['PUT', '/bucket/key'], { body: 'hello' })).status).toBe(200);
  });

  test('cannot make the server decode aws-chunked in a read', async () => {
    await using s3Api = await s3ApiWithPolicy([publicRead]);
    await s3Api.put('/bucket/open/key', 'hello');
    const headers = [
      ['x-amz-content-sha256', 'STREAMING-UNSIGNED-PAYLOAD-TRAILER'],
      ['x-amz-decoded-content-length', '0'],
      ['x-amz-trailer', 'x-amz-checksum-crc32'],
    ] as const;
    const body = '0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n';
    expect((await send(s3Api, ['GET', '/bucket/open/key'], { headers, body })).code).toBe('InvalidRequest');
  });

  test('read the policy only once', async () => {
    const asked: string[] = [];
    const accessOf = async (bucket: string) => {
      asked.push(bucket);
      return accessBy(bucket === 'bucket' ? parsePolicy(policyText([publicRead]), bucket) : undefined);
    };
    await using s3Api = await startTestS3Api({ accessOf });
    await send(s3Api, ['PUT', '/bucket/key'], { headers: [['x-amz-copy-source', 'other/key']] });
    expect(asked).toEqual(['bucket', 'other']);
  });

  test('are refused if the policy is invalid', async () => {
    await using s3Api = await startTestS3Api({ accessOf: async (bucket) => accessBy(parsePolicy('{}', bucket)) });
    expect((await send(s3Api, ['GET', '/bucket/key'])).code).toBe('AccessDenied');
    expect(s3Api.records[0]?.error?.message).toContain('is not valid');
  });

  test('fail if the policy cannot be read, like those of the root key', async () => {
    const accessOf = async () => {
      throw new CopysetError('kv.unreachable', 'no catalog');
    };
    await using s3Api = await startTestS3Api({ accessOf });
    expect((await send(s3Api, ['GET', '/bucket/key'])).code).toBe('ServiceUnavailable');
    expect((await s3Api.put('/bucket/key', 'hello')).status).toBe(503);
  });
});

describe('a subdomain of a configured domain', () => {
  test('selects the bucket for every kind of signature; other hosts use path-style requests', async () => {
    await using s3Api = await startTestS3Api({ domains: ['s3.test'] });
    await s3Api.storage.store.createBucket('my.dotted.bucket', { set: {} });
    const host = ['host', 'my.dotted.bucket.s3.test:9000'] as const;
    expect((await s3Api.put('/a/key', 'hello', [host])).status).toBe(200);
    expect((await s3Api.get('/my.dotted.bucket/a/key')).text).toBe('hello');
    expect((await s3Api.get('/my.dotted.bucket/a/key', [['host', 's3.test']])).text).toBe('hello');
    expect((await s3Api.get('/?list-type=2', [host])).text).toContain('<Key>a/key</Key>');
    expect(errorCode(await s3Api.get('/key', [['host', 'none.s3.test']]))).toBe('NoSuchBucket');
    expect(errorCode(await s3Api.get('/key', [['host', 'NO_.s3.test']]))).toBe('InvalidBucketName');
  });
});

const asking = [
  ['origin', 'https://example.com'],
  ['access-control-request-method', 'GET'],
] as const;

describe('web pages of other origins', () => {
  const rules = parseCors([
    Buffer.from(
      '<CORSConfiguration><CORSRule><AllowedOrigin>https://example.com</AllowedOrigin>' +
        '<AllowedMethod>GET</AllowedMethod><ExposeHeader>ETag</ExposeHeader></CORSRule></CORSConfiguration>',
    ),
  ]);
  const options: TestS3ApiOptions = { corsOf: async (bucket) => (bucket === 'bucket' ? rules : undefined) };

  test('get no CORS headers if there are no rules', async () => {
    await using s3Api = await startTestS3Api();
    const refused = await send(s3Api, ['OPTIONS', '/bucket/key'], { headers: asking });
    expect([refused.status, refused.code]).toEqual([403, 'AccessForbidden']);
    expect(refused.text).toContain('CORSResponse: CORS is not enabled for this bucket.');
    const answers = [refused, await s3Api.get('/', [asking[0]])];
    for (const { headers } of answers)
      expect([...headers.keys()].filter((name) => name.startsWith('access-'))).toEqual([]);
  });

  test('get an answer to a preflight request without a signature', async () => {
    await using s3Api = await startTestS3Api(options);
    const granted = await send(s3Api, ['OPTIONS', '/bucket/key'], { headers: asking });
    expect([granted.status, granted.headers.get('access-control-allow-origin')]).toEqual([200, 'https://example.com']);
    expect((await send(s3Api, ['OPTIONS', '/other/key'], { headers: asking })).code).toBe('AccessForbidden');
    expect((await send(s3Api, ['OPTIONS', '/'], { headers: asking })).code).toBe('AccessForbidden');
    expect((await send(s3Api, ['OPTIONS', '/bucket/key'])).code).toBe('InvalidRequest');
    expect(s3Api.records.map(({ operation }) => operation)).toEqual(['Preflight', undefined, undefined, undefined]);
  });

  test('can read successful and failed responses', async () => {
    await using s3Api = await startTestS3Api(options);
    await s3Api.put('/bucket/key', 'hello');
    const answers = [
      await s3Api.get('/bucket/key', [asking[0]]),
      await s3Api.get('/bucket/none', [asking[0]]),
      await send(s3Api, ['GET', '/bucket/key'], { headers: [asking[0]] }),
    ];
    expect(answers.map(({ status }) => status)).toEqual([200, 404, 403]);
    for (const { headers } of answers) expect(headers.get('access-control-allow-origin')).toBe('https://example.com');
    const put = await s3Api.put('/bucket/key', 'hello', [asking[0]]);
    expect(put.headers.has('access-control-allow-origin')).toBe(false);
  });
});
