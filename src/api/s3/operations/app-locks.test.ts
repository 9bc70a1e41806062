import { createHmac } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import type { HeaderList } from '../../../../test/support/s3-signer.ts';
import { systemClock } from '../../../base/clock.ts';
import type { AccessKey } from '../../../store/access/credentials.ts';

type Grant = { readonly name: string; readonly token: number; readonly fence: string };

let api: TestS3Api;

beforeEach(async () => {
  api = await startTestS3Api();
});

afterEach(() => api.server.abort());

const tryAcquire = (name: string, query = '', key: AccessKey = testKey) =>
  api.ask({ method: 'POST', target: `/bucket/${name}?copyset-lock${query}`, key });
const acquire = async (name = 'job', query = '') => JSON.parse((await tryAcquire(name, query)).text) as Grant;
const targetOf = ({ name, token }: Grant) => `/bucket/${encodeURIComponent(name)}?copyset-lock&token=${token}`;
const fenceOf = ({ fence }: Grant): HeaderList => [['x-amz-meta-copyset-lock', fence]];
const list = async (query = 'copyset-locks') => JSON.parse((await api.get(`/bucket?${query}`)).text).locks as Grant[];

test('a lock has one holder at a time, and each grant has a higher token', async () => {
  const first = await acquire('job', '&holder=ann&ttl=30');
  expect(first).toMatchObject({ name: 'job', holder: 'ann', ttl: 30, fence: `job:${first.token}` });
  const refused = await tryAcquire('job', '&holder=bob');
  expect([refused.status, errorCode(refused), elementTexts(refused.text, 'Message')]).toEqual([
    409,
    'LockHeld',
    ['Lock job is held by ann'],
  ]);
  expect(await acquire('job', '&holder=ann&ttl=30')).toEqual(first);
  expect((await api.put(targetOf(first), '')).status).toBe(200);
  expect([await list(), await api.keys()]).toEqual([[first], []]);
  expect((await api.delete(targetOf(first))).status).toBe(204);
  const second = await acquire();
  expect(second.token).toBeGreaterThan(first.token);
  expect((await tryAcquire('job')).status).toBe(409);
  for (const late of [await api.put(targetOf(first), ''), await api.delete(targetOf(first))])
    expect(late.status).toBe(412);
  expect(await list()).toEqual([second]);
});

test('the list has a prefix and a starting point', async () => {
  for (const name of ['a', 'b/1', 'b/2', 'c']) await acquire(name);
  const names = async (query: string) => (await list(query)).map(({ name }) => name);
  expect(await names('copyset-locks&prefix=b%2F')).toEqual(['b/1', 'b/2']);
  expect(await names('after=b%2F1&copyset-locks')).toEqual(['b/2', 'c']);
  expect(await names('after=c&copyset-locks&prefix=b')).toEqual([]);
});

async function beginUpload(headers: HeaderList): Promise<(headers: HeaderList) => ReturnType<TestS3Api['post']>> {
  const [id] = elementTexts((await api.post('/bucket/key?uploads', '', headers)).text, 'UploadId');
  const part = await api.put(`/bucket/key?partNumber=1&uploadId=${id}`, 'new', headers);
  const parts = `<Part><PartNumber>1</PartNumber><ETag>${part.headers.get('etag')}</ETag></Part>`;
  const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
  return (last) => api.post(`/bucket/key?uploadId=${id}`, body, last);
}

const copyFrom = ['x-amz-copy-source', '/bucket/source'] as const;

/** Each function does what precedes the commit while the lock is held, and returns the last request. */
const writes: Record<string, (fence: HeaderList) => Promise<() => ReturnType<TestS3Api['ask']>>> = {
  PUT: async (fence) => () => api.put('/bucket/key', 'new', fence),
  copy: async (fence) => () => api.put('/bucket/key', '', [copyFrom, ...fence]),
  'copy with new metadata': async (fence) => () =>
    api.put('/bucket/key', '', [copyFrom, ['x-amz-metadata-directive', 'REPLACE'], ...fence]),
  DELETE: async (fence) => () => api.delete('/bucket/key', fence),
  'DELETE of a version': async (fence) => {
    const versionId = (await api.head('/bucket/key')).headers.get('x-amz-version-id') ?? 'null';
    return () => api.delete(`/bucket/key?versionId=${versionId}`, fence);
  },
  DeleteObjects: async (fence) => () =>
    api.post('/bucket?delete', '<Delete><Object><Key>key</Key></Object></Delete>', fence),
  'upload that began with the token': async (fence) => {
    const complete = await beginUpload(fence);
    return () => complete([]);
  },
  'upload that ends with the token': async (fence) => {
    const complete = await beginUpload([]);
    return () => complete(fence);
  },
};

describe.each(['never', 'enabled'] as const)('with versioning %s', (versioning) => {
  test.each(Object.entries(writes))('%s: it commits only while its lock is held', async (_, prepare) => {
    if (versioning === 'enabled') await api.storage.store.changeBucket('bucket', { versioning });
    await api.put('/bucket/key', 'old');
    await api.put('/bucket/source', 'new');
    const lost = await acquire('l%C3%A4uft%3A1');
    const late = await prepare(fenceOf(lost));
    await api.delete(targetOf(lost));
    const held = await acquire('l%C3%A4uft%3A1');
    const refused = await late();
    expect([refused.status, errorCode(refused)]).toEqual([412, 'PreconditionFailed']);
    expect((await api.get('/bucket/key')).text).toBe('old');
    expect((await (await prepare(fenceOf(held)))()).status).toBeLessThan(300);
    const after = await api.get('/bucket/key');
    expect(after.text).not.toBe('old');
    expect(after.headers.get('x-amz-meta-copyset-lock')).toBeUndefined();
  });
});

test('a token is valid only for its lock in its bucket, and not in a new bucket of that name', async () => {
  const [one, other] = [await acquire('one'), await acquire('other')];
  expect((await api.put('/bucket/key', '', fenceOf({ ...one, fence: `one:${other.token}` }))).status).toBe(412);
  await api.put('/second', '');
  expect((await api.put('/second/key', '', fenceOf(one))).status).toBe(412);
  expect(errorCode(await api.delete('/bucket'))).toBe('InvalidBucketState');
  for (const held of [one, other]) await api.delete(targetOf(held));
  expect((await api.delete('/bucket')).status).toBe(204);
  await api.put('/bucket', '');
  expect((await api.put('/bucket/key', '', fenceOf(one))).status).toBe(412);
  expect((await acquire('one')).token).toBeGreaterThan(other.token);
});

test('malformed requests are refused, and so is a token that an operation would ignore', async () => {
  for (const query of ['&ttl=0', '&ttl=61', '&ttl=1.5', '&holder=%0A', `&holder=${'x'.repeat(257)}`])
    expect([query, (await tryAcquire('job', query)).status]).toEqual([query, 400]);
  expect((await api.delete('/bucket/job?copyset-lock')).status).toBe(400);
  const held = await acquire();
  for (const fence of ['', 'job', ':1', 'job:', '%:1', `job:${'9'.repeat(20)}`])
    expect([fence, (await api.put('/bucket/key', '', fenceOf({ ...held, fence }))).status]).toEqual([fence, 400]);
  expect((await api.delete('/bucket/key?tagging', fenceOf(held))).status).toBe(501);
});

test('a key may lock the names that it may write, and cannot pose as another holder', async () => {
  const own = { Effect: 'Allow', Action: 's3:PutObject', Resource: 'arn:aws:s3:::bucket/ann/*' };
  const key = await api.createKey('ann', [own]);
  await acquire('ann/taken', '&holder=same');
  const statuses = [];
  for (const name of ['ann/job', 'bob/job', 'ann/taken'])
    statuses.push((await tryAcquire(name, '&holder=same', key)).status);
  expect(statuses).toEqual([200, 403, 409]);
});

test('neither a public ACL nor a URL that was presigned for an object gives access to locks', async () => {
  const held = await acquire();
  await api.storage.store.changeBucket('bucket', { acl: 'public-read-write', publicAccessBlock: undefined });
  const expires = Math.floor(systemClock.wallMs() / 1000) + 600;
  const hmac = createHmac('sha1', testKey.secretAccessKey).update(`DELETE\n\n\n${expires}\n/bucket/job`);
  const signature = encodeURIComponent(hmac.digest('base64'));
  const presigned = `AWSAccessKeyId=${testKey.accessKeyId}&Expires=${expires}&Signature=${signature}`;
  const statusOf = async (method: string, path: string) =>
    (await fetch(`http://127.0.0.1:${api.server.address.port}${path}`, { method })).status;
  expect(await statusOf('DELETE', `/bucket/job?${presigned}`)).toBe(204);
  expect(await statusOf('DELETE', `${targetOf(held)}&${presigned}`)).toBe(403);
  expect(await statusOf('POST', '/bucket/other?copyset-lock')).toBe(403);
  expect(await statusOf('GET', '/bucket?copyset-locks')).toBe(403);
});
