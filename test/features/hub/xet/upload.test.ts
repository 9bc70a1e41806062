/** The routes of a Xet upload, with hand-made requests. clients.nightly.test.ts has the real client. */
import { randomBytes } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import { bodyOf, orMissing } from '../../../../src/features/hub/hub-bucket.ts';
import { setQuota } from '../../../../src/store/catalog/quotas.ts';
import { readAll } from '../../../support/bodies.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { allow, model, tokenOf } from '../read-requests.ts';
import { storeRepository } from '../stored-repository.ts';
import { fileOf, shardOf, xorbOf } from './messages.ts';

const api = await startTestS3Api({ limits: { lateReplyMs: 1 } });
afterAll(() => api[Symbol.asyncDispose]());
const { store, kv, context } = api.storage;
for (const id of ['team/model', 'team/other', 'team']) await storeRepository(store, { ...model, id }, { a: 'a' });
const incoming = 'models/team/model/.hub/incoming/';

const newXorb = (chunkBytes = 1000) => xorbOf(...[0, 1, 2].map((n) => randomBytes(chunkBytes + n)));

function askForToken(id: string, key = testKey) {
  const url = `http://127.0.0.1:${api.server.address.port}/_hf/bucket/api/models/${id}/xet-write-token/main`;
  return fetch(url, { headers: { authorization: `Bearer ${tokenOf(key)}` } });
}

async function begin(id = 'team/model', key = testKey) {
  const { casUrl, accessToken } = (await (await askForToken(id, key)).json()) as Record<
    'casUrl' | 'accessToken',
    string
  >;
  const post = (path: string, body: Buffer, token = accessToken) =>
    fetch(casUrl + path, { method: 'POST', body, headers: { authorization: `Bearer ${token}` } });
  const sendXorb = async ({ name, body }: { name: string; body: Buffer }, token?: string) =>
    (await post(`/v1/xorbs/default/${name}`, body, token)).status;
  const sendShard = async (...shard: Parameters<typeof shardOf>) => {
    const lines = (await (await post('/v2/shards', shardOf(...shard))).text()).trim().split('\n');
    return JSON.parse(lines.at(-1) ?? '') as unknown;
  };
  const query = { prefix: `${incoming}xet/${casUrl.split('/').at(-1)}/xorbs/`, delimiter: '', after: undefined };
  const keptXorbs = async () => (await store.listUploads('bucket', { ...query, limit: 1000 })).uploads.length;
  return { accessToken, prefix: query.prefix, post, sendXorb, sendShard, keptXorbs };
}

async function stored({ sha256 }: { readonly sha256: string }): Promise<Buffer | undefined> {
  const reader = await orMissing(store.get('bucket', incoming + sha256));
  return reader && (await readAll(reader));
}

const done = { type: 'result' };
const failed = (message: RegExp) => ({ type: 'error', retryable: false, message: expect.stringMatching(message) });

test('files are assembled from any chunks of any xorbs, and both kinds of request can be repeated', async () => {
  const [upload, a, b, before] = [await begin(), newXorb(130_000), newXorb(), await api.keys()];
  for (const xorb of [a, b, a]) expect(await upload.sendXorb(xorb)).toBe(200);
  expect(await api.keys()).toEqual(before);
  const files = [fileOf(a.term(1), b.term(0, 1), a.term(), a.term(), a.term(0, 2)), fileOf(b.term(1, 2)), fileOf()];
  for (let tries = 0; tries < 2; tries++) {
    expect(await upload.sendShard(files, [a.name, b.name])).toEqual(done);
    for (const file of files) expect((await stored(file))?.equals(file.content)).toBe(true);
    expect(await upload.keptXorbs()).toBe(0);
  }
});

test('a long assembly shows signs of life in both versions of the route', async () => {
  const sent = async (version: string) => {
    const [upload, xorb] = [await begin(), newXorb(130_000)];
    await upload.sendXorb(xorb);
    const file = fileOf(...Array.from({ length: 60 }, () => xorb.term()));
    return await (await upload.post(`/${version}/shards`, shardOf([file], [xorb.name]))).text();
  };
  expect(await sent('v1')).toMatch(/^ +\{"result":1}$/);
  expect(await sent('v2')).toMatch(/^(\{"type":"validating","verified":[01],"total":1}\n)+\{"type":"result"}\n$/);
});

test('a retry of a shard succeeds even if the first attempt finishes meanwhile', async () => {
  const [upload, xorb] = [await begin(), newXorb()];
  await upload.sendXorb(xorb);
  const send = (...terms: ReturnType<typeof xorb.term>[]) =>
    upload.sendShard([fileOf(...Array.from({ length: 100 }, () => terms).flat())], [xorb.name]);
  // The retry describes the same file with three times as many terms, so that it is the slower one.
  const attempts = [send(xorb.term()), send(xorb.term(0, 1), xorb.term(1, 2), xorb.term(2))];
  expect(await Promise.all(attempts)).toEqual([done, done]);
});

test.each([
  ['full shard', [0, 1]],
  ['last shard', [1, 0]],
])('xorbs stay until all shards are finished, if the %s comes first', async (_, order) => {
  const [upload, xorb] = [await begin(), newXorb()];
  await upload.sendXorb(xorb);
  const shards = [
    () => upload.sendShard([fileOf(xorb.term(0, 1))], [xorb.name], 2 ** 20),
    () => upload.sendShard([fileOf(xorb.term(1))], []),
  ];
  const results = [];
  for (const at of order) results.push(await shards[at]?.(), await upload.keptXorbs());
  expect(results).toEqual([done, 1, done, 0]);
});

test('a shard that does not match its xorbs stores nothing, and the xorbs stay for a correct one', async () => {
  const [upload, other, xorb, foreign] = [await begin(), await begin(), newXorb(), newXorb()];
  await upload.sendXorb(xorb);
  await other.sendXorb(foreign);
  const [term, before] = [xorb.term(), await api.keys()];
  for (const [file, message] of [
    [{ ...fileOf(term), sha256: '1'.repeat(64) }, /SHA-256/],
    [fileOf({ ...term, bytes: term.bytes - 1 }), /wrong size/],
    [fileOf({ ...term, bytes: term.bytes + 1 }), /wrong size/],
    [fileOf({ ...term, end: 4 }), /has no chunks/],
    [fileOf(foreign.term()), /was not sent in this upload/],
    [fileOf({ ...term, bytes: 2 ** 26 }), /HF_HUB_DISABLE_XET=1/],
  ] as const)
    expect(await upload.sendShard([file], [xorb.name])).toEqual(failed(message));
  const wrong = shardOf([{ ...fileOf(term), sha256: '1'.repeat(64) }], [xorb.name]);
  // Version 1 can report a late error only by closing the connection.
  const outcome = upload.post('/v1/shards', wrong).then((reply) => reply.text());
  expect(await outcome.catch(() => 'closed')).toMatch(/^closed$|SHA-256/);
  expect(await api.keys()).toEqual(before);
  await expect.poll(() => api.records.some(({ error }) => error?.message.includes('wrong size'))).toBe(true);
  expect(await upload.sendShard([fileOf(term)], [xorb.name])).toEqual(done);
});

test('an index that an S3 client has stored cannot claim that more was sent', async () => {
  const [upload, xorb] = [await begin(), newXorb()];
  const key = upload.prefix + xorb.name;
  const forged = { bucket: 'bucket', key, id: await store.createUpload('bucket', key, { headers: { metadata: {} } }) };
  await store.putPart(forged, 1, bodyOf(xorb.body));
  await store.putPart(forged, 2, bodyOf(Buffer.alloc(16, 0xff)));
  const file = fileOf({ ...xorb.term(), bytes: 2 ** 26 });
  expect(await upload.sendShard([file], [xorb.name])).toEqual(failed(/times as large/));
  await store.abortUpload(forged);
});

test('a malformed xorb or shard is refused, and leaves nothing behind', async () => {
  const [upload, xorb] = [await begin(), newXorb()];
  expect(await upload.sendXorb({ ...xorb, body: xorb.body.subarray(0, -1) })).toBe(400);
  expect(await upload.sendXorb({ ...xorb, name: '..%2F..%2Fother' })).toBe(400);
  expect((await upload.post('/v2/shards', xorb.body)).status).toBe(400);
  expect(await upload.keptXorbs()).toBe(0);
});

test('a refreshed token continues an upload, but the token of another repository does not', async () => {
  const [upload, xorb] = [await begin(), newXorb()];
  const withTokenOf = async (id: string) => upload.sendXorb(xorb, (await begin(id)).accessToken);
  expect([await withTokenOf('team/other'), await withTokenOf('team')]).toEqual([401, 401]);
  expect(await withTokenOf('team/model')).toBe(200);
});

test('an upload needs permission to write to the repository', async () => {
  const key = await api.createKey('narrow', [allow('s3:GetObject', '*'), allow('s3:PutObject', 'models/team/model/*')]);
  expect((await askForToken('team/other', key)).status).toBe(403);
  const [upload, xorb] = [await begin('team/model', key), newXorb()];
  expect(await upload.sendXorb(xorb)).toBe(200);
  expect(await upload.sendShard([fileOf(xorb.term())], [xorb.name])).toEqual(done);
  const reader = await api.createKey('reader', [allow('s3:GetObject', '*')]);
  expect(await upload.sendXorb(xorb, tokenOf(reader))).toBe(403);
  expect((await upload.post('/v2/shards', shardOf([], []), tokenOf(reader))).status).toBe(403);
});

test('xorbs and assembled files count against the quota, and an upload that exceeds it is discarded', async () => {
  const [first, second, xorb] = [await begin(), await begin(), newXorb()];
  for (const upload of [first, second]) await upload.sendXorb(xorb);
  const limitTo = (bytes: number | undefined) => setQuota(kv, 'bucket', bytes, { clock: context.clock });
  await limitTo(1);
  expect(await first.sendXorb(newXorb())).toBe(403);
  expect(await second.sendShard([fileOf(xorb.term())], [xorb.name])).toEqual(failed(/quota/));
  await limitTo(undefined);
  expect([await first.keptXorbs(), await second.keptXorbs(), context.memory.inUse]).toEqual([0, 0, 0]);
});
