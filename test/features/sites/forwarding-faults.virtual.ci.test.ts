/**
 * Forwarding in states that real sites pass through too quickly to test. Two S3 APIs are connected by the real wire,
 * and the test decides what each knows about the bucket and when the replica has caught up.
 */
import { expect, onTestFinished, test } from 'vitest';
import { bucketRules } from '../../../src/api/s3/bucket-rules.ts';
import type { RequestRecord } from '../../../src/api/s3/http/request-record.ts';
import { forwardedS3, startS3 } from '../../../src/api/s3/server.ts';
import { raceAbort } from '../../../src/base/async/abort.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { connectToPeers } from '../../../src/features/sites/group/wire/connect.ts';
import { listenForPeers } from '../../../src/features/sites/group/wire/listen.ts';
import { answerForwarded, forwardToHomes } from '../../../src/features/sites/requests/forward.ts';
import { storeCredentials } from '../../../src/store/access/credentials.ts';
import { changeBucket } from '../../../src/store/catalog/buckets.ts';
import type { BucketInfo, ObjectStore } from '../../../src/store/object/store.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { elementTexts, errorCode, TestS3Api, testAccountId, testKey } from '../../support/s3-api.ts';
import { TcpProxy } from '../../support/tcp-proxy.ts';

async function startSite(bucket: Partial<BucketInfo>) {
  const storage = await startMemoryStorage({ volumes: 3 });
  for (const name of ['bucket', 'other']) await storage.store.createBucket(name);
  const site = { bucket, duringCopy: Promise.resolve(), records: [] as RequestRecord[] };
  const described = (info: BucketInfo) => (info.name === 'bucket' ? { ...info, ...site.bucket } : info);
  const store: ObjectStore = {
    ...storage.store,
    headBucket: (...call) => storage.store.headBucket(...call).then(described),
    copy: (from, to, options) =>
      storage.store.copy(from, to, {
        ...options,
        // A late reply cannot begin until the copy has announced its headers.
        announce: async (object) => {
          await options?.announce?.(object);
          await site.duringCopy;
        },
      }),
  };
  const { keys } = storage.services;
  const credentials = storeCredentials({ root: testKey, accountId: testAccountId, dataKey: undefined, keys });
  const record = (request: RequestRecord) => void site.records.push(request);
  const api = {
    ...bucketRules(store),
    services: { ...storage.services, store },
    credentials,
    accountId: () => testAccountId,
    clock,
    log: record,
  };
  return Object.assign(site, { storage, api });
}

async function start() {
  const home = await startSite({ sites: ['a', 'b'] });
  const replica = await startSite({
    sites: ['a', 'b'],
    replicaOf: { home: 'a', isIncomplete: false, isWriter: false },
  });
  const key = new Uint8Array(32);
  const wire = { clock, log, limitOf: () => undefined };
  const listener = await listenForPeers({
    ...wire,
    listen: { host: '127.0.0.1', port: 0 },
    methods: [answerForwarded(forwardedS3({ ...home.api, limits: { lateReplyMs: 50 } }), clock)],
    findCaller: () => ({ key, peer: { name: 'b', number: 2 } }),
    refreshCallers: async () => undefined,
  });
  const link = await TcpProxy.start(listener.address.port);
  const peers = connectToPeers({
    ...wire,
    findRoute: () => ({ addresses: [`127.0.0.1:${link.address.port}`], identity: 'b', key }),
  });
  const progress = { forwarded: 0, catchUps: 0, caughtUp: Promise.resolve() };
  const forward = forwardToHomes({
    peers,
    flush: async () => undefined,
    awaitForwarded: (_, options) => {
      progress.catchUps += 1;
      return raceAbort(progress.caughtUp, options?.signal).then(() => true);
    },
  });
  const server = await startS3({
    ...replica.api,
    services: {
      ...replica.api.services,
      forwarder: {
        forward: (...request) => {
          progress.forwarded += 1;
          return forward(...request);
        },
      },
    },
    random: seededRandom(1),
    listen: { host: '127.0.0.1', port: 0 },
    limits: { minConcurrentRequests: 2, maxProcessingMs: 0 },
  });
  onTestFinished(async () => {
    link.close();
    await Promise.all([server.abort(), peers.close(), listener.close()]);
  });
  return { home, replica, link, progress, s3: new TestS3Api(replica.storage, server, replica.records) };
}

const copyOf = (source: string) => [['x-amz-copy-source', source]] as const;

test('an incomplete replica reads from the home, and is no source of copies', async () => {
  const { replica, s3 } = await start();
  replica.bucket = { ...replica.bucket, replicaOf: { home: 'a', isIncomplete: true, isWriter: false } };
  await s3.put('/bucket/key', 'data');
  expect((await s3.get('/bucket/key')).text).toBe('data');
  expect(elementTexts((await s3.get('/bucket')).text, 'Key')).toEqual(['key']);
  expect((await s3.put('/other/key', '', copyOf('/bucket/key'))).text).toMatch(
    /ServiceUnavailable.*still being copied/,
  );
  replica.bucket = { ...replica.bucket, replicaOf: { home: 'a', isIncomplete: false, isWriter: false } };
  expect((await s3.get('/bucket/key')).status).toBe(404);
});

test('a site that is no longer the home of this replica neither writes nor forwards again', async () => {
  const { home, s3 } = await start();
  for (const bucket of [{}, { sites: ['a', 'c'] }]) {
    home.bucket = bucket;
    expect((await s3.put('/bucket/key', 'data')).text).toMatch(/ServiceUnavailable.*no longer replicates it to site b/);
  }
  home.bucket = { sites: ['c', 'a', 'b'], replicaOf: { home: 'c', isIncomplete: false, isWriter: false } };
  expect((await s3.put('/bucket/key', 'data')).text).toMatch(/ServiceUnavailable.*site c now serves this request/);
  await expect(home.storage.store.head('bucket', 'key')).rejects.toMatchObject({ code: 'not_found' });
});

test('a write waits until the replica will show its result, and parts and bad requests never wait', async () => {
  const { progress, s3 } = await start();
  const caughtUp = Promise.withResolvers<void>();
  progress.caughtUp = caughtUp.promise;
  const [id] = elementTexts((await s3.post('/bucket/key?uploads')).text, 'UploadId');
  expect((await s3.put(`/bucket/key?partNumber=1&uploadId=${id}`, 'data')).status).toBe(200);
  expect((await s3.put('/bucket?versioning', 'garbage')).status).toBe(400);
  expect(progress.catchUps).toBe(0);
  const write = s3.put('/bucket/key', 'data');
  await expect.poll(() => progress.catchUps).toBe(1);
  expect(await Promise.race([write, s3.get('/bucket').then(() => 'waiting')])).toBe('waiting');
  caughtUp.resolve();
  expect((await write).status).toBe(200);
});

test('a slow operation catches up after it has ended, not when its reply begins', async () => {
  const { home, progress, s3 } = await start();
  await s3.put('/bucket/key', 'data');
  const copying = Promise.withResolvers<void>();
  home.duringCopy = copying.promise;
  const connection = await s3.connect();
  const { headers } = s3.sign({ method: 'PUT', target: '/bucket/copy', headers: copyOf('/bucket/key') });
  connection.sendHead('PUT', '/bucket/copy', headers);
  await connection.readAtLeast(1);
  expect(progress.catchUps).toBe(1);
  copying.resolve();
  connection.resume();
  expect((await connection.receive()).body.toString()).toContain('<CopyObjectResult');
  expect(progress.catchUps).toBe(2);
});

test('writes that wait for a silent home fail, and do not count as load against local reads', async () => {
  const { link, progress, s3 } = await start();
  await s3.put('/bucket/key', 'data');
  link.blackhole();
  const writes = [];
  for (let count = 0; count < 6; count++) {
    writes.push(s3.put('/bucket/key', 'data'));
    await expect.poll(() => progress.forwarded).toBe(count + 2);
  }
  expect((await s3.get('/bucket')).status).toBe(200);
  for (const { text } of await Promise.all(writes)) expect(text).toContain('home site a, which cannot be reached');
  link.heal();
  expect((await s3.put('/bucket/key', 'data')).status).toBe(200);
});

test('only the root key sees and uses a root-only bucket', async () => {
  const { replica, s3 } = await start();
  replica.bucket = {};
  await changeBucket(
    replica.storage.context.kv,
    'bucket',
    (bucket) => ({ ...bucket, isRootOnly: true, publicAccessBlock: undefined }),
    {},
  );
  const key = await s3.createKey('all', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
  expect((await s3.put('/bucket/key', 'data', [['x-amz-acl', 'public-read']])).status).toBe(200);
  for (const request of [
    { method: 'GET', target: '/bucket/key' },
    { method: 'DELETE', target: '/bucket?policy' },
    { method: 'PUT', target: '/other/key', headers: copyOf('/bucket/key') },
  ])
    expect(errorCode(await s3.ask({ ...request, key }))).toBe('AccessDenied');
  expect((await fetch(`http://127.0.0.1:${s3.server.address.port}/bucket/key`)).status).toBe(403);
  expect(elementTexts((await s3.ask({ method: 'GET', target: '/', key })).text, 'Name')).toEqual(['other']);
  expect(elementTexts((await s3.get('/')).text, 'Name')).toEqual(['bucket', 'other']);
});
