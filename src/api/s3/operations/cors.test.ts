import { afterAll, beforeAll, expect, test } from 'vitest';
import { errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

const rule = '<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>';
const configuration = `<CORSConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${rule}</CORSConfiguration>`;

test('a configuration is returned as sent, and can be deleted', async () => {
  expect(errorCode(await s3Api.get('/bucket?cors'))).toBe('NoSuchCORSConfiguration');
  expect((await s3Api.put('/bucket?cors', configuration)).status).toBe(200);
  const got = await s3Api.get('/bucket?cors');
  expect([got.text, got.headers.get('content-type')]).toEqual([configuration, 'application/xml']);
  expect((await s3Api.delete('/bucket?cors')).status).toBe(204);
  expect(errorCode(await s3Api.get('/bucket?cors'))).toBe('NoSuchCORSConfiguration');
});

test.each(['', '<oops', '<CORSConfiguration/>', '<Other/>', configuration.padEnd(20 * 1024 + 1)])(
  '%s is not valid; the previous configuration stays',
  async (text) => {
    await s3Api.put('/bucket?cors', configuration);
    expect(errorCode(await s3Api.put('/bucket?cors', text))).toBe('MalformedXML');
    expect((await s3Api.get('/bucket?cors')).text).toBe(configuration);
  },
);

test('a missing bucket has no configuration', async () => {
  expect(errorCode(await s3Api.put('/nowhere?cors', configuration))).toBe('NoSuchBucket');
  expect(errorCode(await s3Api.get('/nowhere?cors'))).toBe('NoSuchBucket');
});
