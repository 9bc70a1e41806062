/**
 * Which site serves which request. Three S3 APIs call each other directly. Nothing is replicated, so an object is only
 * in the site that wrote it, and the test decides which roles each site knows.
 */
import { createHash } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { elementTexts, errorCode, TestS3Api, testAccountId, testKey } from '../../../test/support/s3-api.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { storeCredentials } from '../../store/access/credentials.ts';
import { changeBucket } from '../../store/catalog/buckets.ts';
import type { BucketSites } from '../../store/catalog/records/bucket-sites.ts';
import { allParts } from '../../store/catalog/uploads.ts';
import type { ObjectStore } from '../../store/object/store.ts';
import { bucketRules } from './bucket-rules.ts';
import type { Forward } from './forwarded-request.ts';
import type { RequestRecord } from './http/request-record.ts';
import { forwardedS3, startS3 } from './server.ts';

const names = ['a', 'b', 'c'];
const ticket = '00000000000000aa';
const multiPrimary = { writers: ['a', 'b'].map((site) => ({ site, ticket })) };
const ifAbsent = [['if-none-match', '*']] as const;

/** `a` is the home. With `multiPrimary`, `b` is a writer, and `c` is not one yet. */
async function start(roles: Partial<BucketSites>) {
  const reachable = new Map<string, Forward>();
  const startSite = async (self: string, at: number) => {
    const storage = await startMemoryStorage({ volumes: 3, seed: at + 1 });
    await storage.store.createBucket('bucket');
    const setRoles = ({ home = 'a', ...more }: Partial<BucketSites>) => {
      const replicas = names.filter((name) => name !== home);
      const sites = { home, replicas, epoch: 0, changeCount: 0, self, selfNumber: at + 1, ticket, ...more };
      return changeBucket(storage.kv, 'bucket', (bucket) => ({ ...bucket, sites }));
    };
    await setRoles(roles);
    const hooks = { beforeWrite: async (_key: string): Promise<unknown> => undefined };
    const store: ObjectStore = {
      ...storage.store,
      put: (...call) => hooks.beforeWrite(call[1]).then(() => storage.store.put(...call)),
      delete: (...call) => hooks.beforeWrite(call[1]).then(() => storage.store.delete(...call)),
    };
    const forward: Forward = (request, ...rest) =>
      reachable.get(request.site)?.({ ...request, site: self }, ...rest) ??
      Promise.reject(new CopysetError('site.unreachable', 'the site is down'));
    const services = { ...storage.services, store, forwarder: { forward } };
    const records: RequestRecord[] = [];
    const { keys } = storage.services;
    const credentials = storeCredentials({ root: testKey, accountId: testAccountId, dataKey: undefined, keys });
    const log = (record: RequestRecord) => void records.push(record);
    const api = {
      ...bucketRules(store),
      services,
      credentials,
      accountId: () => testAccountId,
      clock: systemClock,
      log,
    };
    reachable.set(self, forwardedS3(api));
    const server = await startS3({ ...api, random: seededRandom(1), listen: { host: '127.0.0.1', port: 0 } });
    onTestFinished(() => server.abort());
    return Object.assign(new TestS3Api(storage, server, records), { setRoles, hooks });
  };
  return { a: await startSite('a', 0), b: await startSite('b', 1), c: await startSite('c', 2), reachable };
}

function deleteObjects(site: TestS3Api, objects: readonly string[]) {
  const body = `<Delete>${objects.map((object) => `<Object>${object}</Object>`).join('')}</Delete>`;
  return site.post('/bucket?delete', body, [['content-md5', createHash('md5').update(body).digest('base64')]]);
}

/** Returns the target of the upload's requests, and the document that completes it. */
async function beginUpload(begins: TestS3Api, getsPart: TestS3Api) {
  const [id] = elementTexts((await begins.post('/bucket/parts?uploads')).text, 'UploadId');
  const target = `/bucket/parts?uploadId=${id}`;
  const etag = (await getsPart.put(`/bucket/parts?partNumber=1&uploadId=${id}`, 'data')).headers.get('etag');
  const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
  return { id, target, completion: `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>` };
}

test('a writer makes ordinary writes without the home, and answers all others with 503', async () => {
  const { b, reachable } = await start(multiPrimary);
  await changeBucket(b.storage.kv, 'bucket', (bucket) => ({
    ...bucket,
    acl: 'public-read-write',
    publicAccessBlock: undefined,
  }));
  reachable.delete('a');
  for (const key of ['one', 'two', 'three']) await b.put(`/bucket/${key}`, 'data');
  const copy = ['x-amz-copy-source', '/bucket/one'] as const;
  await b.put('/bucket/copy', '', [copy, ['x-amz-copy-source-if-match', '*']]);
  await b.delete('/bucket/two?versionId=null');
  await deleteObjects(b, ['<Key>three</Key>']);
  expect((await b.get('/bucket/one', [['x-copyset-read', 'home']])).text).toBe('data');
  for (const { status, text } of [
    await b.put('/bucket/new', 'data', ifAbsent),
    await b.put('/bucket/one', 'data', [['if-match', '*']]),
    await b.put('/bucket/new', '', [copy, ...ifAbsent]),
    await b.delete('/bucket/one', [['if-match', '*']]),
    await deleteObjects(b, ['<Key>copy</Key>', '<Key>one</Key><ETag>*</ETag>']),
    await b.delete('/bucket/one?tagging'),
    await b.put('/bucket/one?acl', '', [['x-amz-acl', 'private']]),
    await b.delete('/bucket?cors'),
    await b.delete('/bucket?policy'),
  ])
    expect([status, text]).toEqual([503, expect.stringContaining('home site a, which cannot be reached')]);
  // The bucket's ACL only allows to create objects, which is a condition.
  const anonymous = await fetch(`http://127.0.0.1:${b.server.address.port}/bucket/new`, { method: 'PUT', body: 'x' });
  expect(anonymous.status).toBe(503);
  expect(await b.keys()).toEqual(['copy', 'one']);
});

test('the home decides a DeleteObjects with conditions as a whole', async () => {
  const { a, b } = await start(multiPrimary);
  for (const site of [a, b]) for (const key of ['one', 'two']) await site.put(`/bucket/${key}`, 'data');
  const padding = ' '.repeat(200_000);
  const { text } = await deleteObjects(b, [`<Key>one</Key>${padding}`, '<Key>two</Key><ETag>"other"</ETag>']);
  expect(elementTexts(text, 'Code')).toEqual(['PreconditionFailed']);
  expect([await a.keys(), await b.keys()]).toEqual([['two'], ['one', 'two']]);
});

test('DeleteObjects gets 503 if the home moves meanwhile, and the deleted keys are still recorded', async () => {
  const { a } = await start({});
  const keys = Array.from({ length: 100 }, (_, at) => `<Key>${at}</Key>`);
  a.hooks.beforeWrite = async (key) => key === '50' && a.setRoles({ home: 'b' });
  expect((await deleteObjects(a, keys)).status).toBe(503);
  await a.recorded(1);
  expect(a.records[0]?.objects).toContainEqual({ key: '0', action: 's3:DeleteObject' });
  expect(a.records[0]?.objects?.length).toBeLessThan(100);
});

test('many keys of a DeleteObjects wait for the standby together', async () => {
  const { a } = await start({ standby: { site: 'b', state: 'ready' } });
  const all = Promise.withResolvers<void>();
  let waiting = 0;
  a.hooks.beforeWrite = () => (++waiting === 100 ? Promise.resolve(all.resolve()) : all.promise);
  const keys = Array.from({ length: 100 }, (_, at) => `<Key>${at}</Key>`);
  expect(elementTexts((await deleteObjects(a, keys)).text, 'Key')).toHaveLength(100);
});

test('a write that has waited for a move goes to the new home, unless it was forwarded already', async () => {
  const { a, b, c } = await start({});
  await b.setRoles({ home: 'b' });
  a.hooks.beforeWrite = () => a.setRoles({ home: 'b' });
  expect((await a.put('/bucket/direct', 'data')).status).toBe(200);
  expect((await b.get('/bucket/direct')).text).toBe('data');
  await a.setRoles({});
  const { status, text } = await c.put('/bucket/forwarded', 'data');
  expect([status, text]).toEqual([503, expect.stringContaining('site b now serves this request; try again')]);
  expect([await a.keys(), await b.keys()]).toEqual([[], ['direct']]);
});

test('an upload stays in the site where it began, whichever site gets its requests', async () => {
  const { a, b, c, reachable } = await start(multiPrimary);
  const { id, target, completion } = await beginUpload(b, a);
  await b.put('/bucket/source', 'data');
  await c.put(`/bucket/parts?partNumber=2&uploadId=${id}`, '', [['x-amz-copy-source', '/bucket/source']]);
  expect(elementTexts((await c.get(target)).text, 'PartNumber')).toEqual(['1', '2']);
  expect(elementTexts((await b.get('/bucket?uploads')).text, 'UploadId')).toEqual([id]);
  expect((await b.get(`/bucket?key-marker=parts&upload-id-marker=${id}&uploads`)).text).toMatch(
    /IsTruncated>(?!.*<Upload>)/,
  );
  const refused = await a.post(target, completion, ifAbsent);
  expect([refused.status, refused.text]).toEqual([501, expect.stringContaining('home site a decides conditions')]);
  expect((await a.post(target, completion)).status).toBe(200);
  expect([await a.keys(), await b.keys()]).toEqual([[], ['parts', 'source']]);

  const atHome = await beginUpload(c, b);
  expect((await b.post(atHome.target, atHome.completion, ifAbsent)).status).toBe(200);
  expect(await a.keys()).toEqual(['parts']);
  reachable.delete('b');
  expect((await a.delete(target)).text).toMatch(/ServiceUnavailable.*began in site b, which cannot be reached/);
});

test('after a move without a standby, an open upload fails clearly, and its parts are deleted', async () => {
  const { a, b, c } = await start({});
  const { target, completion } = await beginUpload(a, c);
  const parts = async () => (await a.storage.kv.range({ ...allParts, limit: 10 })).entries;
  await a.storage.collector.collect();
  expect(await parts()).toHaveLength(1);
  for (const site of [a, b, c]) await site.setRoles({ home: 'b' });
  for (const site of [a, b, c]) {
    const reply = await site.post(target, completion);
    expect([errorCode(reply), reply.text]).toEqual(['NoSuchUpload', expect.stringContaining('home moved')]);
  }
  await a.storage.collector.collect();
  expect(await parts()).toEqual([]);
});

test('only a sender with the permission learns why no site can serve a request', async () => {
  const { a, b, c } = await start(multiPrimary);
  const { target, completion } = await beginUpload(b, b);
  const statement = { Effect: 'Deny', Principal: '*', Action: 's3:PutObject', Resource: 'arn:aws:s3:::bucket/*' };
  const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  for (const site of [a, c]) {
    await site.setRoles({ home: site === a ? 'a' : 'c' });
    await site.put('/bucket?policy', policy);
  }
  const withoutWriter = await a.post(target, completion);
  await c.setRoles(multiPrimary);
  const conditional = await c.post(target, completion, ifAbsent);
  await c.storage.store.createBucket('local');
  const copy = await c.put('/bucket/copy', '', [['x-amz-copy-source', '/local/key']]);
  expect([withoutWriter, conditional, copy].map(({ status }) => status)).toEqual([403, 403, 403]);
});

test("the record of a forwarded request tells the home's SlowDown from its other failures", async () => {
  const { a, b } = await start({});
  for (const code of ['busy', 'not_serving'] as const) {
    a.hooks.beforeWrite = () => Promise.reject(new CopysetError(code, 'not now'));
    expect((await b.put('/bucket/key', 'data')).status).toBe(503);
  }
  await b.recorded(2);
  expect(b.records.map(({ isRefusedThere }) => isRefusedThere)).toEqual([true, false]);
});

test('a 404 that precedes the check of permissions does not make the replica hold back the key', async () => {
  const { a, b, reachable } = await start({});
  // Only the replica still has the bucket.
  await changeBucket(b.storage.kv, 'bucket', (bucket) => ({
    ...bucket,
    acl: 'public-read',
    publicAccessBlock: undefined,
  }));
  await changeBucket(a.storage.kv, 'bucket', (bucket) => ({ ...bucket, sites: undefined }));
  await a.storage.store.deleteBucket('bucket');
  const home = vi.fn(reachable.get('a') as Forward);
  reachable.set('a', home);
  await fetch(`http://127.0.0.1:${b.server.address.port}/bucket/key`, { method: 'DELETE' });
  expect(await home.mock.results[0]?.value).toMatchObject({ status: 404, changedKeys: [] });
});
