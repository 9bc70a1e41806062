/** The read routes of the hub, with the JavaScript client and with plain requests. */
import { hash } from 'node:crypto';
import * as hub from '@huggingface/hub';
import { afterAll, expect, test } from 'vitest';
import { ownerOnly } from '../../../src/api/s3/bucket-policies.ts';
import { hubEndpoint, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { startTestS3Api, testKey } from '../../support/s3-api.ts';
import { allow, configPath, hubRequests, model, modelFiles, tokenOf, weights, weightsPath } from './read-requests.ts';
import { storeRepository } from './stored-repository.ts';

const api = await startTestS3Api();
afterAll(() => api[Symbol.asyncDispose]());
const { store } = api.storage;
const endpoint = `http://127.0.0.1:${api.server.address.port}`;
const client = { hubUrl: hubEndpoint(endpoint, 'bucket'), accessToken: tokenOf(testKey) };
const ask = hubRequests(endpoint, client.accessToken);
const first = await storeRepository(store, model, { 'config.json': 'old' });
const commit = await storeRepository(store, model, modelFiles, first.id);
const repo = { ...client, repo: model.id };

/** Makes the client follow links, because the server then sends pages of this size. */
function inPagesOf(limit: number): typeof fetch {
  return (input, init) => {
    const url = new URL(input as string);
    url.searchParams.set('limit', String(limit));
    return fetch(url, init);
  };
}

test('the JavaScript client downloads every file, from a branch, a tag and a commit', async () => {
  const read = async (path: string, more = {}) =>
    Buffer.from((await (await hub.downloadFile({ ...repo, path, ...more }))?.arrayBuffer()) ?? new ArrayBuffer(1));
  for (const [path, content] of Object.entries(modelFiles))
    expect((await read(path)).equals(Buffer.from(content)), path).toBe(true);
  for (const revision of ['previous', 'refs/tags/previous', first.id])
    expect((await read('config.json', { revision })).toString()).toBe('old');
  expect(await hub.downloadFile({ ...repo, path: 'missing' })).toBeNull();
  expect(await hub.fileExists({ ...repo, path: 'empty' })).toBe(true);
  const pointer = await ask(weightsPath.replace('resolve', 'raw'));
  expect(pointer.text).toContain(`oid sha256:${hash('sha256', weights)}\n`);
});

test('the JavaScript client describes a repository, its paths, its history and the sender', async () => {
  const info = await hub.modelInfo({ ...client, name: model.id, additionalFields: ['sha', 'filePaths'] });
  expect(info).toMatchObject({ name: model.id, sha: commit.id, filePaths: Object.keys(modelFiles), private: false });
  expect(await hub.pathsInfo({ ...repo, paths: ['config.json', 'sub dir', 'sub', 'x'], expand: true })).toMatchObject([
    { type: 'file', path: 'config.json', size: 7, lastCommit: { id: commit.id } },
    { type: 'directory', path: 'sub dir' },
  ]);
  for (const batchSize of [1, 100])
    expect(await Array.fromAsync(hub.listCommits({ ...repo, batchSize }), ({ oid }) => oid)).toEqual([
      commit.id,
      first.id,
    ]);
  expect(await hub.whoAmI(client)).toMatchObject({ name: 'root' });
  expect(await hub.repoExists({ ...client, repo: 'team/none' })).toBe(false);
});

test('the pages of a tree list each entry once, and stay with their commit when the branch moves', async () => {
  const place = { type: 'datasets', id: 'team/tree', isPrivate: false } as const;
  const paths = ['a-b', 'a.txt', 'a/b/c/1', 'a/b/c/2', 'a/b/d', 'a/e', 'ab/1', 'z'];
  const { id } = await storeRepository(store, place, Object.fromEntries(paths.map((path) => [path, path])));
  const list = (more: object) => hub.listFiles({ ...client, repo: 'datasets/team/tree', ...more });
  const pathsOf = (entries: ReturnType<typeof list>) => Array.fromAsync(entries, ({ path }) => path);
  for (const limit of [1, 2, 1000]) {
    const fetch = inPagesOf(limit);
    const all = await pathsOf(list({ fetch, recursive: true }));
    expect(all.toSorted()).toEqual([...paths, 'a', 'a/b', 'a/b/c', 'ab'].toSorted());
    expect(await pathsOf(list({ fetch }))).toEqual(['a-b', 'a.txt', 'a', 'ab', 'z']);
    expect(await pathsOf(list({ fetch, path: 'a/b' }))).toEqual(['a/b/c', 'a/b/d']);
  }
  await expect(pathsOf(list({ path: 'a/e' }))).rejects.toMatchObject({ statusCode: 404 });

  const running = list({ fetch: inPagesOf(1) });
  await running.next();
  await storeRepository(store, place, { other: '' }, id);
  expect(await pathsOf(running)).toEqual(['a.txt', 'a', 'ab', 'z']);
});

test('a search finds public and private repositories in pages of any size, and skips damaged ones', async () => {
  const ids = ['found', 'a-b/found', 'a/found-1', 'a/found', 'b/Found'];
  for (const id of ids) await storeRepository(store, { ...model, id }, {});
  await storeRepository(store, { ...model, id: 'a/found-too', isPrivate: true }, {});
  for (const key of ['models/a/found-damaged/.hub/repository.json', 'models/a/found-nothing/file'])
    await store.put('bucket', key, { body: bodyOf(Buffer.from('{}')), headers: { metadata: {} } });
  const find = (search: object, limit: number) =>
    Array.fromAsync(hub.listModels({ ...client, search, fetch: inPagesOf(limit) }), ({ name }) => name);
  for (const limit of [1, 2, 100]) {
    expect(await find({ query: 'found' }, limit)).toEqual([...ids, 'a/found-too']);
    expect(await find({ owner: 'a' }, limit)).toEqual(['a/found-1', 'a/found', 'a/found-too']);
  }
  await expect(find({ task: 'translation' }, 1)).rejects.toThrow('cannot search by pipeline_tag');
});

test('ranges and conditions work as in HTTP', async () => {
  const etag = `"${hash('sha256', weights)}"`;
  const get = (headers: Record<string, string>) => ask(weightsPath, { headers });
  const part = await get({ range: 'bytes=1048570-1048580', 'if-range': etag });
  expect(part).toMatchObject({ status: 206, body: weights.subarray(1_048_570, 1_048_581), headers: { etag } });
  expect((await get({ range: 'bytes=0-0', 'if-range': '"other"' })).body.byteLength).toBe(weights.byteLength);
  const beyond = await get({ range: `bytes=${weights.byteLength}-` });
  expect(beyond).toMatchObject({ status: 416, headers: { 'content-range': `bytes */${weights.byteLength}` } });
  expect(await get({ 'if-none-match': etag })).toMatchObject({ status: 304, headers: { 'x-repo-commit': commit.id } });
  expect((await get({ 'if-match': '"other"' })).status).toBe(412);
});

test.each([
  ['/team/none/resolve/main/x', { 'x-error-code': 'RepoNotFound' }],
  ['/team/model/resolve/none/x', { 'x-error-code': 'RevisionNotFound' }],
  [`/team/model/resolve/${'0'.repeat(40)}/x`, { 'x-error-code': 'RevisionNotFound' }],
  ['/team/model/resolve/main/x', { 'x-error-code': 'EntryNotFound', 'x-repo-commit': commit.id }],
  ['/team/model/resolve/main/..%2F.hub%2Frepository.json', { 'x-error-code': 'EntryNotFound' }],
  ['/api/models/team/model/discussions', { 'x-error-code': 'RouteNotFound' }],
])('%s gets the error of the Hub', async (path, headers) => {
  expect(await ask(path)).toMatchObject({ status: 404, headers });
});

test('a file that was replaced over S3 is not served', async () => {
  const place = { ...model, id: 'team/damaged' };
  const key = `${revisionPrefix(place, (await storeRepository(store, place, { file: 'right' })).id)}file`;
  await store.put('bucket', key, { body: bodyOf(Buffer.from('wrong')), headers: { metadata: {} } });
  expect(await ask('/team/damaged/resolve/main/file')).toMatchObject({
    status: 500,
    headers: { 'x-error-code': 'FileDamaged' },
  });
});

test('a body is requested only after the permissions are checked, and only if it is small enough', async () => {
  const post = async (length: number, token = client.accessToken) => {
    const connection = await api.connect();
    const headers = { host: 'test', authorization: `Bearer ${token}`, expect: '100-continue' };
    const target = '/_hf/bucket/api/models/team/model/paths-info/main';
    connection.sendHead('POST', target, Object.entries({ ...headers, 'content-length': String(length) }));
    await connection.arrived(/^HTTP/);
    if (length === 11) connection.send('paths=empty');
    const { interim, status } = await connection.receive();
    connection.end();
    return [...interim, status];
  };
  expect(await post(11)).toEqual([100, 200]);
  expect(await post(11, 'hf_other')).toEqual([404]);
  expect(await post(5 * 2 ** 20)).toEqual([413]);
  const init = { method: 'POST', headers: { 'content-type': 'application/json' } };
  for (const body of ['{', '{"paths":[1]}', JSON.stringify({ paths: Array.from({ length: 1001 }, String) })])
    expect((await ask('/api/models/team/model/paths-info/main', { ...init, body })).status).toBe(400);
});

test("the bucket's CORS rules apply", async () => {
  const headers = { origin: 'https://app.example', 'access-control-request-method': 'GET' };
  expect((await ask(configPath, { headers })).status).toBe(200);
  expect((await ask(configPath, { method: 'OPTIONS', headers })).status).toBe(403);
  const rule = '<AllowedOrigin>https://app.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod>';
  await store.changeBucket('bucket', { cors: `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>` });
  const allowed = { status: 200, headers: { 'access-control-allow-origin': headers.origin } };
  for (const method of ['OPTIONS', 'GET']) expect(await ask(configPath, { method, headers })).toMatchObject(allowed);
});

test('a token that overloads the server is refused, while another key is still served', async () => {
  const stalled = Promise.withResolvers<void>();
  let waiting = 0;
  await using busy = await startTestS3Api({
    limits: { minConcurrentRequests: 4, maxProcessingMs: 0, overloadPauseMs: 0, maxWaitMs: 1 },
    accessOf: async () => {
      waiting += 1;
      await stalled.promise;
      return ownerOnly;
    },
  });
  const as = (key: AccessKey) => hubRequests(`http://127.0.0.1:${busy.server.address.port}`, tokenOf(key));
  const other = await busy.createKey('other', [allow('s3:GetObject', '*')]);
  await storeRepository(busy.storage.store, model, {});
  const flood = Array.from({ length: 4 }, () => as(testKey)('/api/models/team/model'));
  await expect.poll(() => waiting).toBe(4);
  const refused = await as(testKey)('/api/whoami-v2');
  expect(refused).toMatchObject({ status: 503, headers: { 'retry-after': '1', 'content-type': 'application/json' } });
  expect((await as(other)('/api/whoami-v2')).status).toBe(200);
  stalled.resolve();
  await Promise.all(flood);
});
