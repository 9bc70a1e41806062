/** Requests to the Hub API that are cheap to send and would be costly to serve. */
import { expect, test, vi } from 'vitest';
import { systemRandom } from '../../../src/base/random.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { commitKey, commitsPrefix, repositoryKey } from '../../../src/contracts/hub/layout.ts';
import { newId } from '../../../src/contracts/storage/ids.ts';
import { surveyNamespace } from '../../../src/features/hub/namespaces.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { allow, model } from './read-requests.ts';
import { bucketOf } from './stored-state.ts';
import { lines, pointerOf, startWithModel, Uploader } from './uploader.ts';

type Hub = Awaited<ReturnType<typeof startWithModel>>;

const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);

/** Sends the head of a request, and announces a body that never comes. */
async function announce(hub: Hub, path: string, bytes: number, token?: string) {
  const connection = await hub.api.connect();
  const headers = { host: 'test', 'content-length': String(bytes), ...(token && { authorization: `Bearer ${token}` }) };
  connection.sendHead(path.endsWith('delete') ? 'DELETE' : 'POST', `/_hf/bucket${path}`, Object.entries(headers));
  return connection;
}

async function makePublic({ api }: Hub) {
  const Statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' };
  await api.put('/bucket?policy', JSON.stringify({ Statement }));
}

/** Counts the bytes that the server reads from objects from now on, and collects the keys that it asks for. */
function countReads({ store }: Hub) {
  const get = store.get.bind(store);
  const read = { bytes: 0, keys: new Set<string>() };
  const counting: typeof get = async (...args) => {
    read.keys.add(args[1]);
    const reader = await get(...args);
    async function* buffers() {
      for await (const buffer of reader.buffers) {
        read.bytes += buffer.bytes.byteLength;
        yield buffer;
      }
    }
    return { ...reader, info: reader.info, buffers: buffers() };
  };
  Object.assign(store, { get: counting });
  return read;
}

test.each([
  ['/api/repos/create', 413],
  ['/api/repos/delete', 413],
  ['/api/models/team/model/prune', 401],
])('a stranger is refused at %s before a large body is read', async (path, status) => {
  await using hub = await startWithModel();
  await makePublic(hub);
  expect((await (await announce(hub, path, 4 * MiB)).receive()).status).toBe(status);
});

test('bodies have limits on their nesting and on the number of their values', async () => {
  await using hub = await startWithModel();
  const errorOf = async (path: string, body: string) => (await hub.send('POST', path, body)).body.error;
  expect(await errorOf('preupload/main', nested(MiB))).toContain('nested');
  expect(await errorOf('preupload/main', `[${'{},'.repeat(MiB)}0]`)).toContain('values');
  expect(await errorOf('commit/main', nested(MiB))).toContain('nested');
  expect(await errorOf('commit/main', '\n'.repeat(MiB))).toContain('blank lines');
  expect(await errorOf('paths-info/main', 'a&'.repeat(MiB))).toContain('fields');
  expect((await hub.send('GET', `/api/models?search=${'e+'.repeat(1000)}`)).body.error).toContain('words');
});

test('a stored document is not read if it is too large, or if it is large and the sender may not read it', async () => {
  await using hub = await startWithModel();
  const read = countReads(hub);
  const statusWithoutKey = async () => (await fetch(`${hub.endpoint}/api/models/team/model`)).status;
  await hub.api.put(`/bucket/${repositoryKey(model)}`, nested(100 * KiB));
  expect(await statusWithoutKey()).toBe(404);
  await makePublic(hub);
  await hub.api.put(`/bucket/${repositoryKey(model)}`, nested(3 * MiB));
  expect([await statusWithoutKey(), read.bytes]).toEqual([500, 0]);
  expect((await hub.remove()).status).toBe(200);
});

test.each(['repository', 'commit'])('a large or damaged document of a %s is read once', async (kind) => {
  await using hub = await startWithModel();
  const key = kind === 'commit' ? commitKey(model, (await hub.read())?.commit ?? '') : repositoryKey(model);
  const original = (await hub.api.get(`/bucket/${key}`)).text;
  const read = countReads(hub);
  for (const [more, status] of [
    [nested(50 * KiB), 500],
    [`"${'a'.repeat(100 * KiB)}"`, 200],
  ] as const) {
    await hub.api.put(`/bucket/${key}`, original.replace('{', `{"more":${more},`));
    read.bytes = 0;
    for (let round = 0; round < 3; round++) expect((await hub.send('GET', 'revision/main')).status).toBe(status);
    expect(Math.floor(read.bytes / (100 * KiB))).toBe(1);
  }
});

test('commits and Xet shards that are only announced keep no other client waiting', async () => {
  await using hub = await startWithModel({ limits: { maxWaitMs: 1 } });
  const shards = `/xet/write/models/team--model/${newId(systemRandom)}/v1/shards`;
  for (let at = 0; at < 9; at++) {
    const { token } = Uploader.of(hub.api, await hub.api.createKey(`key-${at}`, [allow('s3:*', '*')]));
    await announce(hub, '/api/models/team/model/commit/main', 14 * MiB, token);
    await announce(hub, shards, 80 * MiB, token);
  }
  expect((await hub.commit([lines.file('a', 'a'.repeat(MiB))])).status).toBe(200);
  expect((await hub.send('POST', shards, 'a'.repeat(5 * MiB))).body.error).toContain('not a Xet shard');
  expect(hub.api.records.filter(({ status }) => status === 503)).toEqual([]);
});

test.each([
  { hubBuckets: [], status: 403 },
  { hubBuckets: ['another'], status: 403 },
  { hubBuckets: ['another', 'bucket'], status: 200 },
])('with the Hub API limited to $hubBuckets, a request gets status $status', async ({ hubBuckets, status }) => {
  await using api = await startTestS3Api({ hubBuckets });
  expect((await Uploader.of(api).create()).status).toBe(status);
  expect((await api.put('/bucket/key', 'S3 is not affected')).status).toBe(200);
});

async function addModels({ api }: Hub, count: number) {
  const { text } = await api.get(`/bucket/${repositoryKey(model)}`);
  const put = (at: number) => api.put(`/bucket/${repositoryKey({ ...model, id: `other/m${at}` })}`, text);
  await Promise.all(Array.from({ length: count }, (_, at) => put(at)));
}

test('all permission checks of a request share one budget', async () => {
  await using hub = await startWithModel();
  await addModels(hub, 10);
  const all = { Principal: '*', Action: 's3:*', Resource: ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/*'] };
  const Condition = { StringLike: { 'aws:Referer': `*\${aws:UserAgent}b` } };
  const Statement = [
    { ...all, Effect: 'Allow' },
    { ...all, Effect: 'Deny', Condition },
  ];
  await hub.api.put('/bucket?policy', JSON.stringify({ Version: '2012-10-17', Statement }));
  // Each check takes a fifth of the budget.
  const headers = { referer: 'a'.repeat(2000), 'user-agent': 'a'.repeat(1000) };
  const slow = await fetch(`${hub.endpoint}/api/models`, { headers });
  expect([slow.status, await slow.text()]).toEqual([403, expect.stringContaining('takes too long')]);
  expect(await (await fetch(`${hub.endpoint}/api/models`)).json()).toHaveLength(11);
});

test('a key with the largest ordinary policy can search and commit', async () => {
  await using hub = await startWithModel();
  await addModels(hub, 20);
  const Resource = Array.from({ length: 490 }, (_, at) => `arn:aws:s3:::bucket/*/project-${at}/*`);
  Resource.push('arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/*/team/*');
  const team = Uploader.of(hub.api, await hub.api.createKey('team', [{ Effect: 'Allow', Action: 's3:*', Resource }]));
  expect((await team.send('GET', '/api/models')).body).toHaveLength(1);
  const files = Array.from({ length: 300 }, (_, at) => lines.file(`data/train/part-${at}.json`, ''));
  expect((await team.commit(files)).status).toBe(200);
});

/** Counts from now on how often the server looks for the document of a commit. */
function countCommitReads({ store }: Hub) {
  const head = store.head.bind(store);
  const reads = { count: 0 };
  const counting: typeof head = (bucket, key, options) => {
    if (key.startsWith(commitsPrefix(model))) reads.count += 1;
    return head(bucket, key, options);
  };
  Object.assign(store, { head: counting });
  return reads;
}

test('an LFS batch walks the refs and reads each commit once, however many files it names', async () => {
  await using hub = await startWithModel();
  const reads = countCommitReads(hub);
  const objects = Array.from({ length: 200 }, (_, at) => pointerOf(`${at}`));
  const batch = await hub.send('POST', '/team/model.git/info/lfs/objects/batch', { operation: 'upload', objects });
  expect([batch.body.objects.length, reads.count]).toEqual([200, 1]);
});

test('a commit does not search the history again for each file that it copies', async () => {
  await using hub = await startWithModel();
  await hub.upload('weights');
  await hub.commit([lines.large('old', 'weights')]);
  await hub.commit([lines.deletedFile('old')]);
  const reads = countCommitReads(hub);
  const copy = (at: number) => ({ key: 'lfsFile', value: { path: `copy-${at}`, oid: pointerOf('weights').oid } });
  const changes = Array.from({ length: 50 }, (_, at) => [copy(at), lines.file(`small-${at}`, '')]).flat();
  expect((await hub.commit(changes)).status).toBe(200);
  expect(reads.count).toBeLessThan(20);
});

test.each([
  { name: 'x', count: 210, bytes: 0, maxKeys: 200 },
  { name: '.hub/repository.json', count: 8, bytes: MiB, maxKeys: 5 },
])('the question about a publisher stops early among $count objects $name', async ({ name, count, bytes, maxKeys }) => {
  await using hub = await startWithModel();
  const put = (at: number) => hub.api.put(`/bucket/kernels/eve/k${at}/${name}`, ' '.repeat(bytes));
  await Promise.all(Array.from({ length: count }, (_, at) => put(at)));
  const read = countReads(hub);
  expect((await hub.send('GET', '/api/organizations/eve/overview')).status).toBe(404);
  expect(read.keys.size).toBeLessThanOrEqual(maxKeys);
});

test('the search for a namespace lets the thread serve others between its folders', async () => {
  await using hub = await startWithModel();
  for (const name of ['a', 'b', 'c']) await hub.api.put(`/bucket/models/eve/${name}/x`, '');
  const read = countReads(hub);
  // Each document seems to take 10 ms.
  const sinceMs = performance.now();
  using _ = vi.spyOn(performance, 'now').mockImplementation(() => sinceMs + 10 * read.keys.size);
  const search = surveyNamespace(bucketOf(hub.store), 'eve');
  await new Promise(setImmediate);
  expect(read.keys.size).toBeLessThan(3);
  await search;
});

test('the details of a revision are parsed once, for parallel requests and although a file is missing', async () => {
  await using hub = await startWithModel();
  const config = '{"model_type":"costly"}';
  const { commitOid } = (await hub.commit([lines.file('README.md', 'a'), lines.file('config.json', config)])).body;
  await hub.store.delete('bucket', `models/team/model/${commitOid}/README.md`);
  using parse = vi.spyOn(JSON, 'parse');
  await Promise.all(Array.from({ length: 5 }, () => hub.send('GET', 'revision/main')));
  expect(parse.mock.calls.filter(([text]) => text === config)).toHaveLength(1);
});
