import { afterAll, beforeAll, expect, test } from 'vitest';
import { errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

test.each([
  ['replication', 'ReplicationConfigurationNotFoundError'],
  ['website', 'NoSuchWebsiteConfiguration'],
])('GET ?%s returns the error %s; PUT gets 501', async (query, code) => {
  const got = await s3Api.get(`/bucket?${query}`);
  expect([got.status, errorCode(got)]).toEqual([404, code]);
  expect(errorCode(await s3Api.put(`/bucket?${query}`, '<x/>'))).toBe('NotImplemented');
  expect(errorCode(await s3Api.get(`/nowhere?${query}`))).toBe('NoSuchBucket');
});

test.each([
  ['logging', '<BucketLoggingStatus xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></BucketLoggingStatus>'],
  ['accelerate', '<AccelerateConfiguration xmlns='],
  ['requestPayment', '<Payer>BucketOwner</Payer></RequestPaymentConfiguration>'],
])('GET ?%s returns an empty document; PUT gets 501', async (query, document) => {
  const got = await s3Api.get(`/bucket?${query}`);
  expect(got).toMatchObject({ status: 200, text: expect.stringContaining(document) });
  expect(errorCode(await s3Api.put(`/bucket?${query}`, '<x/>'))).toBe('NotImplemented');
  expect(errorCode(await s3Api.get(`/nowhere?${query}`))).toBe('NoSuchBucket');
});
