import { expect, test } from 'vitest';
import { errorCode, startTestS3Api, type TestS3Api } from '../../../test/support/s3-api.ts';
import { ParsedDocuments } from './bucket-rules.ts';

const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/open/*' }],
});
const cors = `<CORSConfiguration><CORSRule><AllowedOrigin>https://page.example</AllowedOrigin>
  <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>`;

async function unsigned(
  s3Api: TestS3Api,
  method: string,
  target: string,
  headers: readonly (readonly [string, string])[] = [],
) {
  const connection = await s3Api.connect();
  connection.sendHead(method, target, [['host', 'test'], ...headers]);
  const response = await connection.receive(method);
  connection.end();
  return { ...response, text: response.body.toString() };
}

test('a policy applies to anonymous requests until it is deleted', async () => {
  await using s3Api = await startTestS3Api();
  await s3Api.put('/bucket/open/key', 'hello');
  await s3Api.put('/bucket/closed', 'x');
  expect(errorCode(await unsigned(s3Api, 'GET', '/bucket/open/key'))).toBe('AccessDenied');
  expect((await s3Api.put('/bucket?policy', policy)).status).toBe(204);
  expect((await unsigned(s3Api, 'GET', '/bucket/open/key')).text).toBe('hello');
  expect(errorCode(await unsigned(s3Api, 'GET', '/bucket/closed'))).toBe('AccessDenied');
  expect(errorCode(await unsigned(s3Api, 'GET', '/bucket/open/key?response-content-type=text%2Fhtml'))).toBe(
    'InvalidRequest',
  );
  expect(errorCode(await unsigned(s3Api, 'GET', '/bucket/open/key?versionId=null'))).toBe('AccessDenied');
  await s3Api.put('/bucket?policy', policy.replace('open', 'closed'));
  expect(errorCode(await unsigned(s3Api, 'GET', '/bucket/open/key'))).toBe('AccessDenied');
  await s3Api.put('/bucket?policy', policy);
  expect((await unsigned(s3Api, 'GET', '/bucket/open/key')).text).toBe('hello');
  await s3Api.delete('/bucket?policy');
  expect(errorCode(await unsigned(s3Api, 'GET', '/bucket/open/key'))).toBe('AccessDenied');
  expect(errorCode(await unsigned(s3Api, 'GET', '/nowhere/key'))).toBe('NoSuchBucket');
});

test('CORS rules apply until they are deleted', async () => {
  await using s3Api = await startTestS3Api();
  await s3Api.put('/bucket/key', 'hello');
  const preflight = () =>
    unsigned(s3Api, 'OPTIONS', '/bucket/key', [
      ['origin', 'https://page.example'],
      ['access-control-request-method', 'GET'],
    ]);
  expect((await preflight()).status).toBe(403);
  expect((await s3Api.put('/bucket?cors', cors)).status).toBe(200);
  const allowed = await preflight();
  expect([allowed.status, allowed.headers.get('access-control-allow-origin')]).toEqual([200, 'https://page.example']);
  const got = await s3Api.get('/bucket/key', [['origin', 'https://page.example']]);
  expect(got.headers.get('access-control-allow-origin')).toBe('https://page.example');
  await s3Api.delete('/bucket?cors');
  expect((await preflight()).status).toBe(403);
});

function counting() {
  const parsed: string[] = [];
  const documents = new ParsedDocuments((text, bucket) => {
    if (text === 'wrong') throw new Error('it is wrong');
    parsed.push(`${bucket} ${text}`);
    return { text, bucket };
  });
  return { parsed, documents };
}

test('a document is parsed again only when its text has changed', () => {
  const { parsed, documents } = counting();
  for (const text of ['a', 'a', 'b', 'b', 'a']) expect(documents.of('one', text)).toEqual({ text, bucket: 'one' });
  expect(documents.of('two', 'a')).toEqual({ text: 'a', bucket: 'two' });
  expect(documents.of('one', 'a')).toEqual({ text: 'a', bucket: 'one' });
  expect(parsed).toEqual(['one a', 'one b', 'one a', 'two a']);
});

test('an invalid document is an error each time and does not change the cache', () => {
  const { parsed, documents } = counting();
  documents.of('one', 'a');
  for (const _ of [1, 2]) expect(() => documents.of('one', 'wrong')).toThrow('it is wrong');
  documents.of('one', 'a');
  expect(parsed).toEqual(['one a']);
});

test('the newest documents are kept', () => {
  const { parsed, documents } = counting();
  const buckets = Array.from({ length: 200 }, (_, at) => `bucket ${at}`);
  for (const bucket of buckets) documents.of(bucket, 'a');
  expect(parsed).toHaveLength(200);
  for (const bucket of buckets.slice(-64)) documents.of(bucket, 'a');
  expect(parsed).toHaveLength(200);
  documents.of('bucket 0', 'a');
  expect(parsed).toHaveLength(201);
});
