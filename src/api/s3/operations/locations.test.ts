/** URLs in requests and responses: encoded keys, redirect locations, and the location of a completed upload. */
import { AwsClient } from 'aws4fetch';
import { describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import type { HeaderList } from '../../../../test/support/s3-signer.ts';

/** Uploads an empty object in one part, and returns the response to the completion. */
async function uploadInParts(s3Api: TestS3Api, path: string, headers: HeaderList) {
  const [id] = elementTexts((await s3Api.post(`${path}?uploads`, '', headers)).text, 'UploadId');
  const etag = (await s3Api.put(`${path}?partNumber=1&uploadId=${id}`, '', headers)).headers.get('etag');
  const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
  return await s3Api.post(
    `${path}?uploadId=${id}`,
    `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`,
    headers,
  );
}

test.each(['a/b', '/a//b/', "a b+(c)*'!~/ü", 'a%2Fb'])('aws4fetch can sign the encoded key %s', async (key) => {
  await using s3Api = await startTestS3Api();
  const client = new AwsClient({ ...testKey, service: 's3', region: 'us-east-1', retries: 0 });
  const url = `http://127.0.0.1:${s3Api.server.address.port}/bucket/${encodeURIComponent(key)}`;
  expect((await client.fetch(url, { method: 'PUT', body: 'hello' })).status).toBe(200);
  expect(await s3Api.keys()).toEqual([key]);
  const presigned = await client.sign(`${url}?response-content-type=text%2Fplain`, { aws: { signQuery: true } });
  expect(await (await fetch(presigned.url)).text()).toBe('hello');
  expect((await fetch(presigned.url.replace('%2F', '%252F'))).status).toBe(403);
});

test('a plus in a path or a copy source is a space, as in Amazon S3', async () => {
  await using s3Api = await startTestS3Api();
  const client = new AwsClient({ ...testKey, service: 's3', region: 'us-east-1', retries: 0 });
  const bucket = `http://127.0.0.1:${s3Api.server.address.port}/bucket`;
  expect((await client.fetch(`${bucket}/c+d`, { method: 'PUT', body: 'hello' })).status).toBe(200);
  const headers = { 'x-amz-copy-source': '/bucket/c+d' };
  expect((await client.fetch(`${bucket}/c%2Bd`, { method: 'PUT', headers })).status).toBe(200);
  expect(await s3Api.keys()).toEqual(['c d', 'c+d']);
});

test.each<[string, HeaderList, string]>([
  ['/bucket/a%20b/c', [['host', 's3.test:9000']], 'http://s3.test:9000/bucket/a%20b/c'],
  ['/key', [['host', 'bucket.s3.test']], 'http://bucket.s3.test/key'],
  ['/bucket/key', [['x-forwarded-proto', 'https']], 'https://test/bucket/key'],
])('the Location of a completed upload to %s with %j is its URL', async (path, headers, url) => {
  await using s3Api = await startTestS3Api({ domains: ['s3.test'], trustedProxies: ['127.0.0.1'] });
  expect(elementTexts((await uploadInParts(s3Api, path, headers)).text, 'Location')).toEqual([url]);
});

describe('x-amz-website-redirect-location', () => {
  const name = 'x-amz-website-redirect-location';
  const redirectOf = async (s3Api: TestS3Api, key: string) => (await s3Api.head(`/bucket/${key}`)).headers.get(name);

  test('is stored and returned, also for a multipart upload', async () => {
    await using s3Api = await startTestS3Api();
    await s3Api.put('/bucket/key', '', [[name, '/other']]);
    await uploadInParts(s3Api, '/bucket/parts', [[name, 'https://example.com/']]);
    expect((await s3Api.get('/bucket/key')).headers.get(name)).toBe('/other');
    expect(await redirectOf(s3Api, 'parts')).toBe('https://example.com/');
  });

  test('of a copy comes from the request, never from the source', async () => {
    await using s3Api = await startTestS3Api();
    await s3Api.put('/bucket/key', '', [
      [name, '/old'],
      ['content-type', 'text/html'],
    ]);
    const source = ['x-amz-copy-source', 'bucket/key'] as const;
    await s3Api.put('/bucket/plain', '', [source]);
    await s3Api.put('/bucket/replaced', '', [source, ['x-amz-metadata-directive', 'REPLACE'], [name, '/replaced']]);
    await s3Api.put('/bucket/key', '', [source, [name, '/new']]);
    const redirects = await Promise.all(['plain', 'replaced', 'key'].map((key) => redirectOf(s3Api, key)));
    expect(redirects).toEqual([undefined, '/replaced', '/new']);
    expect((await s3Api.head('/bucket/key')).headers.get('content-type')).toBe('text/html');
  });

  test('must be a path or a URL of at most 2 KiB', async () => {
    await using s3Api = await startTestS3Api();
    for (const value of ['other', `/${'x'.repeat(2048)}`])
      expect(errorCode(await s3Api.put('/bucket/key', '', [[name, value]]))).toBe('InvalidRedirectLocation');
  });
});
