import { expect, onTestFinished, test } from 'vitest';
import { putHugeObject } from '../../../../test/support/huge-object.ts';
import { countingReads } from '../../../../test/support/read-counter.ts';
import { errorCode, startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { GiB, KiB, MiB } from '../../../base/units.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';
import { createObjectStore } from '../../../store/object/object-store.ts';

const huge = { bucket: 'bucket', key: 'huge' };
const copy = { bucket: 'bucket', key: 'copy' };
const fromHuge = ['x-amz-copy-source', 'bucket/huge'] as const;
const everything = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
const seed = seededRandom(1).bytes(16 * KiB);

/** The time of the limits passes only while a request waits for them. */
async function start() {
  let nowMs = 0;
  const sleep = async (ms: number) => {
    nowMs += ms;
  };
  const limitClock: Clock = { ...systemClock, monotonicMs: () => nowMs, sleep };
  const { kv, costOf } = countingReads(new MemoryKv({ random: seededRandom(1) }));
  const api = await startTestS3Api({ kv, limitClock });
  onTestFinished(() => api.server.abort());
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  const clientOf = (credentials: typeof testKey) =>
    openS3Client({ endpoint, credentials, clock: systemClock, random: seededRandom(1) });
  const secondsOf = async (work: () => Promise<unknown>) => {
    const beforeMs = nowMs;
    await work();
    return (nowMs - beforeMs) / 1000;
  };
  return { api, client: clientOf(testKey), clientOf, costOf, secondsOf };
}

test('a copied part has at most 5 GiB, but a copied object may have more', async () => {
  const { api, client } = await start();
  expect(await putHugeObject(client, huge, { seed: new Uint8Array(5 * MiB), rounds: [8, 8, 16, 2] })).toBe(10 * GiB);
  const target = `/bucket/copy?partNumber=1&uploadId=${await client.createUpload(copy)}`;
  for (const range of [[], [['x-amz-copy-source-range', `bytes=0-${5 * GiB}`] as const]]) {
    const refused = await api.put(target, '', [fromHuge, ...range]);
    expect([refused.status, errorCode(refused)]).toEqual([400, 'InvalidRequest']);
  }
  await client.copy(huge, copy);
  expect((await client.head(copy)).bytes).toBe(10 * GiB);
});

test('shared blocks count against the limit on writes, except in small copies', async () => {
  const { api, client, clientOf, secondsOf } = await start();
  const limited = clientOf(await api.createKey('team', everything, undefined, { writeBytes: 32 * KiB }));
  expect(await secondsOf(() => putHugeObject(limited, huge, { seed, rounds: [4, 4] }))).toBe(0);
  await putHugeObject(client, huge, { seed, rounds: [8, 8, 8, 8] });
  const upload = { ...copy, uploadId: await client.createUpload(copy) };
  const parts = [{ number: 1, etag: await client.copyPart(upload, 1, huge) }];
  for (const work of [
    () => limited.copy(huge, copy),
    () => limited.copyPart(upload, 1, huge),
    () => limited.completeUpload(upload, parts),
  ]) {
    const seconds = await secondsOf(work);
    expect(seconds).toBeGreaterThan(3);
    expect(seconds).toBeLessThan(6);
  }
});

test('a copy that computes a checksum counts against the limit on reads', async () => {
  const { api, client, secondsOf } = await start();
  await putHugeObject(client, huge, { seed, rounds: [8, 8] });
  const key = await api.createKey('team', everything, undefined, { readBytes: 256 * KiB });
  const headers = [fromHuge, ['x-amz-checksum-algorithm', 'SHA1'] as const];
  expect(await secondsOf(() => api.ask({ method: 'PUT', target: '/bucket/copy', headers, key }))).toBeCloseTo(3, 0);
});

test('a copy into another placement class writes a repeated block once', async () => {
  const { api, client, costOf } = await start();
  await putHugeObject(client, huge, { seed, rounds: [16, 16] });
  await api.storage.store.createBucket('other', { set: { copies: 2, writeQuorum: 2 } });
  expect((await costOf(() => client.copy(huge, { ...copy, bucket: 'other' }))).calls).toBeLessThan(50);
  expect((await api.get('/other/copy')).body.equals(Buffer.alloc(4 * MiB, seed))).toBe(true);
});

test('an upload of too many blocks is refused, and stays open', async () => {
  const { api, client } = await start();
  await putHugeObject(client, huge, { seed, rounds: [5, 4] });
  const { context } = api.storage;
  const store = createObjectStore({ ...context, limits: { ...context.limits, maxObjectBlocks: 40 } });
  const upload = { ...copy, id: await store.createUpload(copy.bucket, copy.key, { headers: { metadata: {} } }) };
  const parts = await Promise.all([1, 2, 3].map((number) => store.copyPart(huge, { ...upload, number })));
  await expect(store.completeUpload(upload, { parts })).rejects.toMatchObject({ code: 'request.too_large' });
  await store.completeUpload(upload, { parts: parts.slice(1) });
});
