import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { hideRecord } from '../../../../test/support/hidden-record.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { chunkBytes } from '../../../base/encryption/chunks.ts';
import { KeyRing } from '../../../base/encryption/key-ring.ts';
import { currentKey, type MasterKeys, newMasterKeys, rotated } from '../../../base/encryption/master-keys.ts';
import { pick, type Random, seededRandom } from '../../../base/random.ts';
import { type BucketId, newId } from '../../../contracts/storage/ids.ts';
import { addBucket, changeBucket, findBucket } from '../../catalog/buckets.ts';
import { forkCursorName } from '../../catalog/forks.ts';
import { planForkChanges } from '../../catalog/plan-versions.ts';
import { openCursor } from '../../catalog/positions.ts';
import { allVersions, versionCodec, versionsIn } from '../../catalog/records/version.ts';
import { scanRecords } from '../../catalog/stored.ts';
import { readUsedKeys } from '../../catalog/used-keys.ts';
import type { ObjectContext } from '../context.ts';
import { createObjectStore } from '../object-store.ts';
import type { Body, ObjectReader } from '../store.ts';
import type { EncryptionRequest } from './encryption.ts';
import { rewrapAll } from './rewrap.ts';

const headers = { metadata: {} };
const encryption = { kind: 'sse-s3' } as const;

/** A body in pieces of random sizes, which are overwritten when they are released. It ends after `end`. */
function bodyOf(content: Uint8Array, random: Random, end?: Promise<void>): Body {
  async function* buffers() {
    for (let at = 0; at < content.byteLength;) {
      const bytes = new Uint8Array(content.subarray(at, at + 1 + random.integer(pick(random, [100, 300_000]))));
      at += bytes.byteLength;
      yield { bytes, release: () => void bytes.fill(0) };
    }
    await end;
  }
  const declaredBytes = pick(random, [content.byteLength, undefined]);
  return { buffers: buffers(), declaredBytes, md5: undefined, seal: async () => ({ checksum: undefined }) };
}

async function contentOf(reader: Promise<ObjectReader>): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for await (const buffer of (await reader).buffers) {
    pieces.push(Buffer.from(buffer.bytes));
    buffer.release();
  }
  return Buffer.concat(pieces);
}

test.each([1, 2, 3, 4])('ranges of objects, parts and copies are right with seed %i', async (seed) => {
  const random = seededRandom(seed);
  const { store, context } = await startMemoryStorage({ volumes: 3, limits: { minPartBytes: 0 } });
  // The second bucket is in another placement class.
  for (const [at, name] of ['one', 'two'].entries())
    await store.createBucket(name, { set: { copies: at + 1, blockBytes: pick(random, [5000, chunkBytes, 2 ** 20]) } });
  const choose = (): EncryptionRequest | undefined =>
    pick(random, [
      undefined,
      encryption,
      { kind: 'sse-kms', kmsKeyId: 'named' },
      { kind: 'sse-c', customerKey: random.bytes(32) },
    ] as const);
  const sizes = [0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 4 * chunkBytes + 5];
  const draw = () => Buffer.from(random.bytes(pick(random, sizes)));
  const objects: { bucket: string; key: string; content: Buffer; customerKey: Uint8Array | undefined }[] = [];
  for (let step = 0; step < 12; step++) {
    const [to, asked] = [{ bucket: pick(random, ['one', 'two']), key: `key-${step}` }, choose()];
    const { customerKey } = asked ?? {};
    const { content: original = draw(), ...from } = { ...to, customerKey, ...objects[random.integer(step)] };
    let content = original;
    if (step % 3 === 0) {
      content = draw();
      await store.put(to.bucket, to.key, { headers, encryption: asked, body: bodyOf(content, random) });
    } else if (step % 3 === 1) {
      const checksum = { kind: 'crc32', type: 'whole' } as const;
      const upload = {
        ...to,
        id: await store.createUpload(to.bucket, to.key, { headers, encryption: asked, checksum }),
      };
      const [first, last] = [draw(), draw()];
      const parts = [
        await store.putPart(upload, 2, bodyOf(first, random), { customerKey }),
        await store.copyPart(from, { ...upload, number: 5 }, { customerKey }),
        await store.putPart(upload, 10_000, bodyOf(last, random), { customerKey }),
      ];
      content = Buffer.concat([first, original, last]);
      expect(Buffer.from((await store.completeUpload(upload, { parts })).checksum?.digest ?? []).readUInt32BE()).toBe(
        crc32(content),
      );
    } else await store.copy(from, to, { encryption: asked });
    objects.push({ ...to, content, customerKey });
    expect((await store.head(to.bucket, to.key)).encryption?.kind).toBe(asked?.kind);
    expect((await contentOf(store.get(to.bucket, to.key, { customerKey }))).equals(content)).toBe(true);
    for (let read = 0; read < 5 && content.byteLength > 0; read++) {
      const first = pick(random, [random.integer(content.byteLength), Math.min(chunkBytes, content.byteLength - 1)]);
      const range = { kind: 'from', first, last: first + pick(random, sizes) } as const;
      const found = await contentOf(store.get(to.bucket, to.key, { customerKey, range }));
      expect(found.equals(content.subarray(first, range.last + 1))).toBe(true);
    }
  }
  expect(context.memory.inUse).toBe(0);
});

/** A node of the store with a master key file of its own. */
function nodeWith(shared: ObjectContext, file: MasterKeys) {
  const context = { ...shared, keys: { ring: new KeyRing(async () => file, systemClock) } };
  const store = createObjectStore(context);
  const kept: string[] = [];
  const raiseBarrier = () => context.writes.raiseBarrier(context.kv);
  return {
    store,
    kept,
    put: (key: string, end?: Promise<void>) =>
      store.put('bucket', key, { headers, encryption, body: bodyOf(Buffer.from(key), seededRandom(1), end) }),
    get: async (key: string) => String(await contentOf(store.get('bucket', key))),
    rewrap: () => rewrapAll(context, { raiseBarrier, onRewrapped: () => undefined, onKept: (key) => kept.push(key) }),
  };
}

test('a node with an unrelated master key neither reads nor writes, until the objects are given up', async () => {
  const { context, store } = await startMemoryStorage({ volumes: 3 });
  const [own, other] = [1, 2].map((seed) => nodeWith(context, newMasterKeys(seededRandom(seed))));
  await store.createBucket('bucket');
  await own?.put('a');
  await expect(other?.get('a')).rejects.toMatchObject({ code: 'key.unavailable' });
  await other?.rewrap();
  expect(other?.kept).toEqual(['a']);
  await expect(other?.put('b')).rejects.toMatchObject({ code: 'key.unavailable' });
  await store.delete('bucket', 'a');
  await other?.rewrap();
  await other?.put('b');
});

test('a rewrap does not retire the key of a hidden version', async () => {
  const { context, store, kv } = await startMemoryStorage({ volumes: 3 });
  const before = newMasterKeys(context.random);
  await store.createBucket('bucket');
  await nodeWith(context, before).put('key');
  await hideRecord(kv, 'object');
  await expect(nodeWith(context, rotated(before, context.random)).rewrap()).rejects.toThrow('checksum');
  expect(await readUsedKeys(kv)).toEqual([currentKey(before).id]);
});

test('after a rewrap, an old master key is listed exactly as long as something needs it', async () => {
  const { context, store, kv } = await startMemoryStorage({ volumes: 3 });
  const before = newMasterKeys(context.random);
  const after = rotated(before, context.random);
  const [oldId, newId] = [currentKey(before).id, currentKey(after).id];
  const [outdated, updated] = [nodeWith(context, before), nodeWith(context, after)];
  await store.createBucket('bucket');
  const id = await outdated.store.createUpload('bucket', 'open', { headers, encryption });
  await outdated.put('early');
  await updated.rewrap();
  expect([updated.kept, await readUsedKeys(kv)]).toEqual([['open'], [newId, oldId]]);
  await store.abortUpload({ bucket: 'bucket', key: 'open', id });

  const end = Promise.withResolvers<void>();
  const running = outdated.put('running', end.promise);
  await expect.poll(() => context.memory.inUse).toBeGreaterThan(0);
  const rewrapping = updated.rewrap();
  await Promise.race([rewrapping, systemClock.sleep(50)]);
  end.resolve();
  await Promise.all([running, rewrapping]);
  expect(await readUsedKeys(kv)).toEqual([newId]);
  const withoutOld = nodeWith(context, { ...after, keys: [currentKey(after)] });
  expect([await withoutOld.get('early'), await withoutOld.get('running')]).toEqual(['early', 'running']);
});

test('a rewrap waits for a fork that is being filled, which may still copy a version with the old key', async () => {
  const { context, store, kv } = await startMemoryStorage({ volumes: 3 });
  const before = newMasterKeys(context.random);
  const after = rotated(before, context.random);
  await store.createBucket('bucket');
  await nodeWith(context, before).put('key');
  const { record: source } = await findBucket(kv, 'bucket');
  const { entries: old } = await kv.range({ ...versionsIn(source.id), limit: 1 });
  const fork = { id: newId<string>(context.random), bucket: 'bucket', prefix: '' };
  const record = { ...source, id: newId<BucketId>(context.random), name: 'fork', fork };
  await openCursor(kv, forkCursorName(fork));
  await addBucket(kv, record);
  const rewrapping = nodeWith(context, after).rewrap();
  await Promise.race([rewrapping, systemClock.sleep(50)]);
  await kv.commit(await planForkChanges(kv, record, old, {}));
  await changeBucket(kv, 'fork', (bucket) => ({ ...bucket, fork: { ...fork, atMs: 1 } }));
  await rewrapping;
  const withoutOld = nodeWith(context, { ...after, keys: [currentKey(after)] });
  expect(String(await contentOf(withoutOld.store.get('fork', 'key')))).toBe('key');
});

test('a node that has cached the master key file does not bring back a key that a rewrap has retired', async () => {
  const { context, store, kv } = await startMemoryStorage({ volumes: 3 });
  let file = newMasterKeys(context.random);
  const stoppedClock = { ...systemClock, monotonicMs: () => 0 };
  const caching = createObjectStore({ ...context, keys: { ring: new KeyRing(async () => file, stoppedClock) } });
  const put = (key: string) =>
    caching.put('bucket', key, { headers, encryption, body: bodyOf(Buffer.from(key), context.random) });
  await store.createBucket('bucket');
  await put('early');
  file = rotated(file, context.random);
  await nodeWith(context, file).rewrap();
  await put('late');
  expect(await readUsedKeys(kv)).toEqual([currentKey(file).id]);
  expect(await nodeWith(context, { ...file, keys: [currentKey(file)] }).get('late')).toBe('late');
});

test('equal content shares no block if it is encrypted', async () => {
  const random = seededRandom(1);
  const { store, context } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('bucket');
  const content = random.bytes(100_000);
  const sameKey = { kind: 'sse-c', customerKey: random.bytes(32) } as const;
  for (const [at, chosen] of [undefined, undefined, encryption, encryption, sameKey, sameKey].entries())
    await store.put('bucket', `${at}`, { headers, encryption: chosen, body: bodyOf(content, random) });
  const versions = await Array.fromAsync(scanRecords(context.kv, versionCodec, allVersions));
  const [first, second, ...encrypted] = versions.map(({ record }) => record.blocks?.[0]?.name);
  expect(second).toBe(first);
  expect(new Set([first, ...encrypted]).size).toBe(5);
});
