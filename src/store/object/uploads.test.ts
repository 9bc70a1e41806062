import { setImmediate as nextIteration } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { steadyClock, systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { dayMs } from '../../base/units.ts';
import { type ChecksumKind, checksumBytes, type ObjectChecksum, startChecksum } from '../../contracts/s3/checksum.ts';
import { keyPrefixes } from '../catalog/codec.ts';
import { collectRecords } from '../catalog/stored.ts';
import { allFinishedUploads, allParts, partCodec } from '../catalog/uploads.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { createObjectStore } from './object-store.ts';
import { RecentUploads, recentUploadMs } from './recent-uploads.ts';
import type { Body, CompletedPart, PartInfo, UploadPath } from './store.ts';

const noHeaders = { metadata: {} };
const partBytes = 20 * 1024;

let storage: MemoryStorage;
let laterMs = 0;
beforeEach(async () => {
  laterMs = 0;
  const now = steadyClock(systemClock);
  const clock = { ...now, wallMs: () => now.wallMs() + laterMs };
  storage = await startMemoryStorage({ volumes: 4, clock, graceMs: 10 });
  await storage.store.createBucket('models');
});

async function begin(checksum?: { kind: ChecksumKind; type: ObjectChecksum['type'] }): Promise<UploadPath> {
  const id = await storage.store.createUpload('models', 'big', { headers: noHeaders, tags: { run: '7' }, checksum });
  return { bucket: 'models', key: 'big', id };
}

function piece(seed: number): Uint8Array {
  return seededRandom(seed).bytes(partBytes);
}

async function checkedBody(bytes: Uint8Array, kind: ChecksumKind): Promise<Body> {
  const digest = await checksum(kind, bytes);
  return { ...bodyOf(bytes), seal: async () => ({ checksum: { kind, type: 'whole', digest } }) };
}

async function checksum(kind: ChecksumKind, ...pieces: readonly Uint8Array[]): Promise<Uint8Array> {
  const hasher = await startChecksum(kind);
  for (const bytes of pieces) hasher.update(bytes);
  return new Uint8Array(hasher.digest());
}

function complete(path: UploadPath, parts: readonly (CompletedPart | PartInfo)[]) {
  return storage.store.completeUpload(path, { parts: parts.map(named) });
}

function named({ number, etag, checksum: sum }: CompletedPart): CompletedPart {
  return { number, etag, checksum: sum };
}

function collect() {
  return storage.collector.collect();
}

describe('a completion', () => {
  test('that is repeated within a day has the same result, even if the object has changed', async () => {
    const path = await begin();
    const parts = [await storage.store.putPart(path, 1, bodyOf(piece(1)))];
    const first = await complete(path, parts);
    expect(first.tags).toEqual({ run: '7' });
    await storage.store.delete('models', 'big');
    expect(await complete(path, parts)).toEqual(first);
    laterMs = dayMs - 60_000;
    await collect();
    expect(await complete(path, parts)).toEqual(first);
    laterMs = dayMs + 60_000;
    await collect();
    await expect(complete(path, parts)).rejects.toMatchObject({ code: 'not_found', details: { what: 'upload' } });
  });

  test('with other parts than the successful one is rejected', async () => {
    const path = await begin();
    const parts = [
      await storage.store.putPart(path, 1, bodyOf(piece(1))),
      await storage.store.putPart(path, 2, bodyOf(piece(2))),
    ];
    await complete(path, parts);
    await expect(complete(path, parts.slice(0, 1))).rejects.toMatchObject({ details: { what: 'upload' } });
  });

  test('succeeds once if two run concurrently', async () => {
    const path = await begin();
    const parts = [await storage.store.putPart(path, 1, bodyOf(piece(1)))];
    const [one, other] = await Promise.all([complete(path, parts), complete(path, parts)]);
    expect(one).toEqual(other);
    expect((await storage.kv.changes(0, 100)).length).toBeGreaterThan(0);
  });

  test('and a concurrent abort: exactly one succeeds', async () => {
    for (let round = 0; round < 10; round++) {
      const path = await begin();
      const parts = [await storage.store.putPart(path, 1, bodyOf(piece(round)))];
      const outcomes = await Promise.allSettled([complete(path, parts), storage.store.abortUpload(path)]);
      expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    }
  });

  test('and a concurrent new part never mix old and new data', async () => {
    for (let round = 0; round < 10; round++) {
      const path = await begin();
      const parts = [await storage.store.putPart(path, 1, bodyOf(piece(1)))];
      const [completed, part] = await Promise.allSettled([
        complete(path, parts),
        storage.store.putPart(path, 1, bodyOf(piece(2))),
      ]);
      if (completed.status === 'fulfilled') {
        expect(part).toMatchObject({ status: 'rejected', reason: { details: { what: 'upload' } } });
        expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), piece(1))).toBe(0);
      } else {
        expect(completed.reason).toMatchObject({ details: { what: 'part' } });
        expect(part.status).toBe('fulfilled');
        const { parts: now } = await storage.store.listParts(path, 0, { limit: 10 });
        await complete(path, now);
        expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), piece(2))).toBe(0);
      }
    }
  });

  test('that was rejected leaves the upload open', async () => {
    const path = await begin();
    const small = await storage.store.putPart(path, 1, bodyOf(new Uint8Array(10)));
    const last = await storage.store.putPart(path, 2, bodyOf(piece(1)));
    const wrong = { ...last, etag: 'x' };
    const refusals = [
      [[small, last], { details: { what: 'part_size' } }],
      [[last, small], { details: { what: 'part_order' } }],
      [[wrong], { code: 'not_found', details: { what: 'part' } }],
      [
        [{ ...last, checksum: { kind: 'crc32', digest: new Uint8Array(4) } }],
        { code: 'not_found', details: { what: 'part' } },
      ],
      [[], { details: { what: 'part_order' } }],
    ] as const;
    for (const [parts, expected] of refusals) await expect(complete(path, parts)).rejects.toMatchObject(expected);
    await expect(storage.store.completeUpload(path, { parts: [named(last)], bytes: 1 })).rejects.toMatchObject({
      details: { what: 'upload_size' },
    });
    expect((await complete(path, [last])).partBytes).toEqual([partBytes]);
  });

  test('with a failed condition is rejected early and leaves the upload open', async () => {
    await storage.store.put('models', 'big', { body: bodyOf(piece(9)), headers: noHeaders });
    const path = await begin();
    const parts = [await storage.store.putPart(path, 1, bodyOf(piece(1)))];
    const condition = { ifNoneMatch: '*' } as const;
    await expect(storage.store.completeUpload(path, { parts: parts.map(named) }, { condition })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    await storage.store.delete('models', 'big');
    await storage.store.completeUpload(path, { parts: parts.map(named) }, { condition });
    expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), piece(1))).toBe(0);
  });
});

/** What happens when a completion has decided and its commit is about to be made, once. */
async function storageWhere(meanwhile: (storage: MemoryStorage) => Promise<unknown>): Promise<MemoryStorage> {
  const inner = new MemoryKv({ random: seededRandom(1) });
  let isDue = true;
  const kv: Kv = {
    limits: inner.limits,
    get: (...args) => inner.get(...args),
    range: (...args) => inner.range(...args),
    commit: async (commit, options) => {
      const isCompletion = commit.put?.some(({ key }) => key[0] === allFinishedUploads.from[0]) ?? false;
      if (isCompletion && isDue) {
        isDue = false;
        await meanwhile(between);
      }
      return inner.commit(commit, options);
    },
    changes: (...args) => inner.changes(...args),
    trim: (...args) => inner.trim(...args),
    verify: (...args) => inner.verify(...args),
    confirmReads: (...args) => inner.confirmReads(...args),
    status: (...args) => inner.status(...args),
    close: () => inner.close(),
  };
  const between = await startMemoryStorage({ volumes: 4, kv });
  await between.store.createBucket('models');
  return between;
}

describe('a completion just before its commit', () => {
  test('fails if the upload is aborted', async () => {
    const paths: UploadPath[] = [];
    storage = await storageWhere(({ store }) => store.abortUpload(paths[0] as UploadPath));
    const path = await begin();
    paths.push(path);
    const parts = [await storage.store.putPart(path, 1, bodyOf(piece(1)))];
    await expect(complete(path, parts)).rejects.toMatchObject({ code: 'not_found', details: { what: 'upload' } });
    await expect(storage.store.head('models', 'big')).rejects.toMatchObject({ details: { what: 'object' } });
  });

  test('fails if a part is replaced', async () => {
    const paths: UploadPath[] = [];
    storage = await storageWhere(({ store }) => store.putPart(paths[0] as UploadPath, 1, bodyOf(piece(2))));
    const path = await begin();
    paths.push(path);
    const parts = [await storage.store.putPart(path, 1, bodyOf(piece(1)))];
    await expect(complete(path, parts)).rejects.toMatchObject({ code: 'not_found', details: { what: 'part' } });
    await expect(storage.store.head('models', 'big')).rejects.toMatchObject({ details: { what: 'object' } });
    await complete(path, (await storage.store.listParts(path, 0, { limit: 10 })).parts);
    expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), piece(2))).toBe(0);
  });

  test('fails if a part is replaced, even if another completion has started', async () => {
    const paths: UploadPath[] = [];
    const old: PartInfo[] = [];
    storage = await storageWhere(async ({ store }) => {
      const path = paths[0] as UploadPath;
      await store.putPart(path, 1, bodyOf(piece(2)));
      await expect(store.completeUpload(path, { parts: old.map(named) })).rejects.toMatchObject({
        details: { what: 'part' },
      });
    });
    const path = await begin();
    paths.push(path);
    old.push(await storage.store.putPart(path, 1, bodyOf(piece(1))));
    await expect(complete(path, old)).rejects.toMatchObject({ code: 'not_found', details: { what: 'part' } });
    await expect(storage.store.head('models', 'big')).rejects.toMatchObject({ details: { what: 'object' } });
  });
});

describe('an upload that this node remembers', () => {
  const isGone = { code: 'not_found', details: { what: 'upload' } };
  const otherNode = () => createObjectStore({ ...storage.context, recentUploads: new RecentUploads(systemClock) });
  const unwanted = (): Body => ({ ...bodyOf(piece(1)), seal: () => Promise.reject(new Error('the body was read')) });

  test('costs two calls of the catalog for each part, and six for its beginning and its end', async () => {
    const { kv } = storage.context;
    let calls = 0;
    let isCollecting = false;
    // A node has the bucket in memory, and the reads of one iteration of the event loop share a call.
    const read = async <T>(key: Uint8Array, answer: () => Promise<T>) => {
      if (String.fromCharCode(key[0] ?? 0) === keyPrefixes.bucket) return answer();
      if (!isCollecting) calls += 1;
      isCollecting = true;
      await nextIteration();
      isCollecting = false;
      return answer();
    };
    const counted: Kv = {
      ...withCommit(kv, (commit) => {
        calls += 1;
        return kv.commit(commit);
      }),
      get: (key) => read(key, () => kv.get(key)),
      range: (query) => read(query.from, () => kv.range(query)),
    };
    const store = createObjectStore({ ...storage.context, kv: counted });
    const path = {
      bucket: 'models',
      key: 'big',
      id: await store.createUpload('models', 'big', { headers: noHeaders }),
    };
    await store.listParts(path, 0, { limit: 0, orFinished: true });
    expect(calls).toBe(1);
    const parts: PartInfo[] = [];
    for (const number of [1, 2, 3])
      parts.push(await store.putPart(path, number, bodyOf(piece(number).subarray(0, 100))));
    expect(calls).toBe(1 + 2 * 3);
    await store.completeUpload(path, { parts: parts.slice(1, 2).map(named) });
    expect(calls).toBe(6 + 2 * 3);
    expect(await collectRecords(storage.kv, partCodec, allParts)).toEqual([]);
  });

  test.each(['aborted', 'completed'])('gets no part after another node has %s it', async (end) => {
    const path = await begin();
    const parts = [named(await storage.store.putPart(path, 1, bodyOf(piece(1))))];
    await (end === 'aborted' ? otherNode().abortUpload(path) : otherNode().completeUpload(path, { parts }));
    await expect(storage.store.putPart(path, 2, bodyOf(piece(2)))).rejects.toMatchObject(isGone);
    await expect(storage.store.putPart(path, 2, unwanted())).rejects.toMatchObject(isGone);
    expect(await collectRecords(storage.kv, partCodec, allParts)).toEqual([]);
  });

  test('is reopened by a part while another node completes it', async () => {
    const paths: UploadPath[] = [];
    storage = await storageWhere(({ store }) => store.putPart(paths[0] as UploadPath, 1, bodyOf(piece(2))));
    const path = await begin();
    paths.push(path);
    const parts = [named(await storage.store.putPart(path, 1, bodyOf(piece(1))))];
    await expect(otherNode().completeUpload(path, { parts })).rejects.toMatchObject({ details: { what: 'part' } });
  });

  test('refuses a part before its body once this node has ended it, or after a while', async () => {
    let nowMs = 0;
    const recentUploads = new RecentUploads({ ...systemClock, monotonicMs: () => nowMs });
    storage = { ...storage, store: createObjectStore({ ...storage.context, recentUploads }) };
    const [here, elsewhere] = [await begin(), await begin()];
    await storage.store.abortUpload(here);
    await expect(storage.store.putPart(here, 1, unwanted())).rejects.toMatchObject(isGone);
    await otherNode().abortUpload(elsewhere);
    nowMs = recentUploadMs + 1;
    await expect(storage.store.putPart(elsewhere, 1, unwanted())).rejects.toMatchObject(isGone);
  });

  test('is not found under another key or in another bucket', async () => {
    await storage.store.createBucket('other');
    const path = await begin();
    for (const wrong of [{ key: 'small' }, { bucket: 'other' }])
      await expect(storage.store.putPart({ ...path, ...wrong }, 1, unwanted())).rejects.toMatchObject(isGone);
  });
});

describe('parts', () => {
  test('that are uploaded again replace the old ones, which are collected', async () => {
    const path = await begin();
    await storage.store.putPart(path, 1, bodyOf(piece(1)));
    const part = await storage.store.putPart(path, 1, bodyOf(piece(2)));
    const storedParts = () => collectRecords(storage.kv, partCodec, allParts);
    expect(await storedParts()).toMatchObject([{ bytes: partBytes }]);
    await complete(path, [part]);
    expect(await storedParts()).toEqual([]);
    laterMs = dayMs;
    expect((await collect()).trashed).toBeGreaterThan(0);
    laterMs = 2 * dayMs;
    expect((await collect()).purged).toBeGreaterThan(0);
    expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), piece(2))).toBe(0);
  });

  test('can be copied from objects, completely or as a range', async () => {
    await storage.store.put('models', 'from', { body: bodyOf(piece(5)), headers: noHeaders });
    const path = await begin();
    const from = { bucket: 'models', key: 'from' };
    const whole = await storage.store.copyPart(from, { ...path, number: 1 });
    const range = { kind: 'from', first: 100, last: 299 } as const;
    const some = await storage.store.copyPart(from, { ...path, number: 2 }, { range });
    expect([whole.bytes, some.bytes]).toEqual([partBytes, 200]);
    await complete(path, [whole, some]);
    const expected = Buffer.concat([piece(5), piece(5).subarray(100, 300)]);
    expect(Buffer.compare(await readAll(await storage.store.get('models', 'big')), expected)).toBe(0);
    const outside = { kind: 'from', first: partBytes, last: partBytes + 1 } as const;
    await expect(storage.store.copyPart(from, { ...path, number: 1 }, { range: outside })).rejects.toMatchObject({
      details: { what: 'range' },
    });
  });

  test('can be copied in parallel within the memory limit', async () => {
    const tight = await startMemoryStorage({ volumes: 4, memoryBytes: 100 * 1024 });
    await tight.store.createBucket('models');
    await tight.store.put('models', 'from', {
      body: bodyOf(seededRandom(5).bytes(10 * partBytes)),
      headers: noHeaders,
    });
    const id = await tight.store.createUpload('models', 'big', { headers: noHeaders });
    const path = { bucket: 'models', key: 'big', id };
    const range = { kind: 'from', first: 1, last: 10 * partBytes - 2 } as const;
    const copies = Array.from({ length: 6 }, (_, at) =>
      tight.store.copyPart({ bucket: 'models', key: 'from' }, { ...path, number: at + 1 }, { range }),
    );
    const parts = await Promise.all(copies);
    const { bytes } = await tight.store.completeUpload(path, { parts: parts.map(named) });
    expect(bytes).toBe(6 * (10 * partBytes - 2));
  });

  test('have the numbers from 1 to 10,000', async () => {
    const path = await begin();
    for (const number of [0, 10_001, 1.5])
      await expect(storage.store.putPart(path, number, bodyOf(piece(1)))).rejects.toMatchObject({
        details: { what: 'part' },
      });
  });
});

describe('the checksum of a multipart object', () => {
  const kinds = Object.keys(checksumBytes) as ChecksumKind[];

  test.each(kinds)('%s covers the checksums of the parts', async (kind) => {
    const path = await begin({ kind, type: 'composite' });
    const parts = [1, 2].map(async (number) =>
      storage.store.putPart(path, number, await checkedBody(piece(number), kind)),
    );
    const info = await complete(
      path,
      await Promise.all(parts).then((all) => all.map(({ number, etag }) => ({ number, etag }))),
    );
    const digest = await checksum(kind, await checksum(kind, piece(1)), await checksum(kind, piece(2)));
    expect(info.checksum).toEqual({ kind, type: 'composite', digest: expect.anything() });
    expect(Buffer.compare(info.checksum?.digest as Uint8Array, digest)).toBe(0);
  });

  test.each(['crc32', 'crc32c', 'crc64nvme'] as const)('%s covers all bytes and is verified', async (kind) => {
    const path = await begin({ kind, type: 'whole' });
    const one = await storage.store.putPart(path, 1, await checkedBody(piece(1), kind));
    const two = await storage.store.putPart(path, 2, await checkedBody(piece(2), kind));
    const parts = [one, two].map(({ number, etag }) => ({ number, etag }));
    const wrong = new Uint8Array(checksumBytes[kind]);
    await expect(
      storage.store.completeUpload(path, { parts, checksum: { kind, digest: wrong } }),
    ).rejects.toMatchObject({
      code: 'request.digest_mismatch',
    });
    const digest = await checksum(kind, piece(1), piece(2));
    const info = await storage.store.completeUpload(path, { parts, checksum: { kind, digest } });
    expect(Buffer.compare(info.checksum?.digest as Uint8Array, digest)).toBe(0);
  });
});

test('uploads are listed by key and id, in pages, with common prefixes', async () => {
  const ids = [];
  for (const key of ['a', 'a', 'b/1', 'b/2', 'c'])
    ids.push(await storage.store.createUpload('models', key, { headers: noHeaders }));
  const first = await storage.store.listUploads('models', { prefix: '', delimiter: '/', after: undefined, limit: 3 });
  expect([first.uploads.map(({ key }) => key), first.commonPrefixes]).toEqual([['a', 'a'], ['b/']]);
  const rest = await storage.store.listUploads('models', { prefix: '', delimiter: '/', after: first.next, limit: 3 });
  expect([rest.uploads.map(({ key }) => key), rest.next]).toEqual([['c'], undefined]);
  const one = await storage.store.listUploads('models', { prefix: 'a', delimiter: '', after: undefined, limit: 1 });
  const other = await storage.store.listUploads('models', { prefix: 'a', delimiter: '', after: one.next, limit: 1 });
  expect([...one.uploads, ...other.uploads].map(({ id }) => id).toSorted()).toEqual(ids.slice(0, 2).toSorted());
});
