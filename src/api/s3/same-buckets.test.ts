import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { errorCode, startTestS3Api } from '../../../test/support/s3-api.ts';
import { seededRandom } from '../../base/random.ts';
import { type BucketId, type BucketIds, newId } from '../../contracts/storage/ids.ts';
import { checkpointsForRequest } from './request-store.ts';
import { inSameBuckets } from './same-buckets.ts';

const Resource = ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/*'];
const openPolicy = JSON.stringify({ Statement: [{ Effect: 'Allow', Principal: '*', Action: 's3:*', Resource }] });

test.each([
  { method: 'PUT', target: '/bucket?policy', body: openPolicy },
  { method: 'POST', target: '/bucket?delete', body: '<Delete><Object><Key>new</Key></Object></Delete>' },
])('a request that holds back its body does not reach the next bucket of that name: $target', async (request) => {
  await using api = await startTestS3Api();
  const { store } = api.storage;
  await api.put('/bucket?policy', openPolicy);
  const key = await api.createKey('former', [{ Effect: 'Allow', Action: 's3:ListAllMyBuckets', Resource: '*' }]);
  const connection = await api.connect();
  const { headers } = api.sign({ ...request, key, headers: [['expect', '100-continue']] });
  connection.sendHead(request.method, request.target, headers);
  await connection.arrived(/100 Continue/);
  await store.deleteBucket('bucket');
  await store.createBucket('bucket');
  await api.put('/bucket/new', 'data');
  connection.send(request.body);
  expect((await connection.receive()).status).toBe(404);
  expect([await api.keys(), (await store.headBucket('bucket')).documents.policy]).toEqual([['new'], undefined]);
});

test('a request about checkpoints stays in the bucket for which it was authorized', async () => {
  // The authorizer has seen an earlier bucket of this name.
  const id = newId<BucketId>(seededRandom(99));
  await using api = await startTestS3Api({
    accessOf: async () => ({ id, policy: undefined, acl: 'private', hasObjectAcls: false }),
  });
  for (const query of ['copyset-checkpoints', 'copyset-checkpoint-rules'])
    expect(errorCode(await api.get(`/bucket?${query}`))).toBe('NoSuchBucket');
});

test('every call that names a bucket checks its id', async () => {
  const { store: shared, services } = await startMemoryStorage({ volumes: 3 });
  const [bucket, key, headers] = ['taken', 'key', { metadata: {} }];
  const body = () => bodyOf(Uint8Array.of(1));
  const prepare = async (name: string) => {
    await shared.createBucket(name);
    await shared.put(name, key, { headers, body: body() });
    return { bucket: name, key, id: await shared.createUpload(name, key, { headers }), number: 1 };
  };
  const [taken, own] = [await prepare(bucket), await prepare('own')];
  const query = { prefix: '', delimiter: '', after: '', limit: 1 };
  const lock = { bucket, name: key, ttlMs: 1000, token: 1 };
  const bucketIds: BucketIds = new Map([[bucket, 'missing']]);
  const store = inSameBuckets(shared, bucketIds);
  const checkpoints = checkpointsForRequest(services, { bucketIds, requester: { team: 'a' } });
  const calls = {
    changeBucket: () => store.changeBucket(bucket, { tags: {} }),
    deleteBucket: () => store.deleteBucket(bucket),
    headBucket: () => store.headBucket(bucket),
    freeQuota: () => store.freeQuota(bucket),
    put: () => store.put(bucket, key, { headers, body: body() }),
    get: () => store.get(bucket, key),
    head: () => store.head(bucket, key),
    copy: () => store.copy(own, taken),
    copyFrom: () => store.copy(taken, own),
    copyPart: () => store.copyPart(own, taken),
    copyPartFrom: () => store.copyPart(taken, own),
    changeObject: () => store.changeObject(bucket, key, { tags: {} }),
    delete: () => store.delete(bucket, key),
    list: () => store.list(bucket, query),
    listVersions: () => store.listVersions(bucket, { ...query, after: undefined }),
    createUpload: () => store.createUpload(bucket, key, { headers }),
    putPart: () => store.putPart(taken, 1, body()),
    completeUpload: () => store.completeUpload(taken, { parts: [{ number: 1, etag: '' }] }),
    listParts: () => store.listParts(taken, 0, query),
    abortUpload: () => store.abortUpload(taken),
    listUploads: () => store.listUploads(bucket, { ...query, after: undefined }),
    acquireLock: () => store.acquireLock(lock, { accessKey: key }),
    renewLock: () => store.renewLock(lock),
    releaseLock: () => store.releaseLock(lock),
    listLocks: () => store.listLocks(bucket, query),
    listCheckpointRules: () => checkpoints.listCheckpointRules(bucket),
    listCheckpoints: () => checkpoints.listCheckpoints(bucket, query),
    latestCheckpoint: () => checkpoints.latestCheckpoint(bucket, 'run/'),
    checkpointProgress: () => checkpoints.checkpointProgress(bucket, 'run/1/'),
    commitCheckpoint: () => checkpoints.commitCheckpoint(bucket, { path: 'run/1/', step: 1 }),
    findData: () => checkpoints.findData({ bucket, prefix: '' }),
  };
  const wrapped = Object.entries({ ...store, ...checkpoints }).filter(
    ([name, call]) => call !== Reflect.get(shared, name),
  );
  expect(Object.keys(calls)).toEqual(expect.arrayContaining(wrapped.map(([name]) => name)));
  for (const [name, call] of Object.entries(calls))
    expect.soft(await call().then(() => 'done', String), name).toContain('bucket taken does not exist');
});
