import { afterAll, beforeAll, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

function policy(effect: 'Allow' | 'Deny'): string {
  const statement = { Effect: effect, Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' };
  return JSON.stringify({ Version: '2012-10-17', Statement: [statement] }, undefined, 2);
}

test('a policy is returned as sent, has a public status, and can be deleted', async () => {
  expect(errorCode(await s3Api.get('/bucket?policy'))).toBe('NoSuchBucketPolicy');
  expect(errorCode(await s3Api.get('/bucket?policyStatus'))).toBe('NoSuchBucketPolicy');
  for (const [effect, isPublic] of [
    ['Allow', 'true'],
    ['Deny', 'false'],
  ] as const) {
    expect((await s3Api.put('/bucket?policy', policy(effect))).status).toBe(204);
    const got = await s3Api.get('/bucket?policy');
    expect([got.text, got.headers.get('content-type')]).toEqual([policy(effect), 'application/json']);
    expect(elementTexts((await s3Api.get('/bucket?policyStatus')).text, 'IsPublic')).toEqual([isPublic]);
  }
  expect((await s3Api.delete('/bucket?policy')).status).toBe(204);
  expect((await s3Api.delete('/bucket?policy')).status).toBe(204);
  expect(errorCode(await s3Api.get('/bucket?policy'))).toBe('NoSuchBucketPolicy');
});

test.each([
  ['', 'MalformedPolicy'],
  ['{', 'MalformedPolicy'],
  ['null', 'MalformedPolicy'],
  ['{"Version": "2012-10-17"}', 'MalformedPolicy'],
  [policy('Allow').padEnd(20 * 1024 + 1), 'MalformedPolicy'],
])('%j is not a valid policy; the previous one stays', async (text, code) => {
  await s3Api.put('/bucket?policy', policy('Deny'));
  expect(errorCode(await s3Api.put('/bucket?policy', text))).toBe(code);
  expect((await s3Api.get('/bucket?policy')).text).toBe(policy('Deny'));
});

test('a policy must be valid UTF-8', async () => {
  expect(errorCode(await s3Api.put('/bucket?policy', Buffer.from([0xff])))).toBe('InvalidRequest');
});

test('a missing bucket has no policy', async () => {
  expect(errorCode(await s3Api.put('/nowhere?policy', policy('Allow')))).toMatch(/NoSuchBucket|MalformedPolicy/);
  expect(errorCode(await s3Api.get('/nowhere?policy'))).toBe('NoSuchBucket');
  expect(errorCode(await s3Api.delete('/nowhere?policy'))).toBe('NoSuchBucket');
});
