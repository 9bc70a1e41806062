import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { noHeaders as headers } from '../../../../test/support/replicated-blocks.ts';
import { seededRandom } from '../../../base/random.ts';
import type { Body } from '../store.ts';

const large = seededRandom(1).bytes(300_000);
const opaque = /^[0-9a-f]{32}-1$/;

function md5(bytes: Uint8Array): Buffer {
  return createHash('md5').update(bytes).digest();
}

async function startStore() {
  const { store } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('models');
  const put = async (body: Body) => (await store.put('models', 'key', { body, headers })).etag;
  return { store, put };
}

test('the ETag of a single PUT is the MD5 of its body, at every size and without a declared size', async () => {
  const { put } = await startStore();
  for (const length of [0, 5, 65_536, 65_537, large.byteLength]) {
    const bytes = large.subarray(0, length);
    expect(await put(bodyOf(bytes))).toBe(md5(bytes).toString('hex'));
    expect(await put({ ...bodyOf(bytes), declaredBytes: undefined })).toBe(md5(bytes).toString('hex'));
  }
});

test('a bucket without MD5 ETags marks those of large bodies, and still verifies Content-MD5', async () => {
  const { store, put } = await startStore();
  await store.changeBucket('models', { options: { md5Etags: false } });
  expect(await put(bodyOf(large))).toMatch(opaque);
  expect(await put(bodyOf(Buffer.from('hello')))).toBe('5d41402abc4b2a76b9719d911017c592');
  expect(await put({ ...bodyOf(large), md5: md5(large) })).toBe(md5(large).toString('hex'));
  const wrong = put({ ...bodyOf(large), md5: new Uint8Array(16) });
  await expect(wrong).rejects.toMatchObject({ code: 'request.digest_mismatch' });
});

test("uploaded and copied parts get their MD5, and their object gets the ETag of S3's formula", async () => {
  const { store, put } = await startStore();
  await put(bodyOf(large));
  const from = { bucket: 'models', key: 'key' };
  const range = { kind: 'from', first: 0, last: 99_999 } as const;
  const upload = { ...from, id: await store.createUpload('models', 'key', { headers }) };
  const parts = [
    await store.putPart(upload, 1, bodyOf(large)),
    await store.copyPart(from, { ...upload, number: 2 }),
    await store.copyPart(from, { ...upload, number: 3 }, { range }),
  ];
  const md5s = [large, large, large.subarray(0, 100_000)].map(md5);
  expect(parts.map(({ etag }) => etag)).toEqual(md5s.map((each) => each.toString('hex')));
  expect((await store.completeUpload(upload, { parts })).etag).toBe(`${md5(Buffer.concat(md5s)).toString('hex')}-3`);
});

test('scratch parts, and parts in a bucket without MD5 ETags, do not pay for MD5', async () => {
  const { store } = await startStore();
  const upload = { bucket: 'models', key: 'key', id: await store.createUpload('models', 'key', { headers }) };
  expect((await store.putPart(upload, 1, bodyOf(large), { isScratch: true })).etag).toMatch(opaque);
  await store.changeBucket('models', { options: { md5Etags: false } });
  expect((await store.putPart(upload, 1, bodyOf(large))).etag).toMatch(opaque);
});
