import { beforeEach, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { withFailingCalls } from '../../../test/support/failing-calls.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import { placeBucket } from '../catalog/buckets.ts';
import { allJobPositions } from '../catalog/positions.ts';
import { allMoves, moveCodec } from '../catalog/records/move.ts';
import { allVersions, versionCodec } from '../catalog/records/version.ts';
import { collectRecords, firstRecord, scanRecords } from '../catalog/stored.ts';
import { changeVolumes, classWithRule } from '../replica/change-volumes.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { manifestsAtOnce } from './collect/mark-phase.ts';
import { moveObjects } from './move-objects.ts';

const bodies = { small: seededRandom(1).bytes(100), large: seededRandom(2).bytes(400_000), empty: new Uint8Array(0) };

let storage: MemoryStorage;

/** Three disks, then two volumes in HDFS. */
beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 5, graceMs: 0 });
  await changeVolumes(storage.kv, (volumes) => volumes.map((entry) => ({ ...entry, kind: kindAt(entry.path) })));
  await storage.store.createBucket('models');
  for (const [key, body] of Object.entries(bodies))
    await storage.store.put('models', key, { body: bodyOf(body), headers: noHeaders });
});

function kindAt(path: string): string {
  return ['memory:3', 'memory:4'].includes(path) ? 'hdfs' : 'disk';
}

async function placeOnHdfs(): Promise<number> {
  const rule = [{ kind: 'hdfs', copies: 2 }];
  const classId = await classWithRule(storage.kv, { copies: 2, rule });
  const { stamp } = storage.context.stamps.next();
  await placeBucket(storage.kv, 'models', { placement: { classId, copies: 2, writeQuorum: 2 }, stamp });
  return classId;
}

/** Moves every marked bucket once; resolves with the number of objects that are left. */
async function moveAll(): Promise<number> {
  let sum = 0;
  for await (const move of scanRecords(storage.kv, moveCodec, allMoves)) {
    const progress = { expect: () => undefined, onObject: async () => undefined, onFull: () => undefined };
    const { left, unreadable } = await moveObjects(storage.context, move, progress);
    sum += left + unreadable;
  }
  return sum;
}

async function classes(): Promise<Set<number>> {
  return new Set((await collectRecords(storage.kv, versionCodec, allVersions)).map(({ classId }) => classId));
}

async function expectReadable(): Promise<void> {
  for (const [key, body] of Object.entries(bodies))
    expect(Buffer.compare(await readAll(await storage.store.get('models', key)), body), key).toBe(0);
}

test('after a change of the rule, the objects move and stay readable, and the old copies are deleted', async () => {
  const before = await storage.store.head('models', 'large');
  const classId = await placeOnHdfs();
  await expectReadable();
  expect(await classes()).toEqual(new Set([3]));

  expect(await moveAll()).toBe(0);
  expect(await classes()).toEqual(new Set([classId]));
  expect(await storage.store.head('models', 'large')).toEqual(before);
  expect(await collectRecords(storage.kv, moveCodec, allMoves)).toEqual([]);

  for (let pass = 0; pass < 3; pass++) await storage.collector.collect({ isSpaceNeeded: () => true });
  const holders = new Set<string>();
  for await (const block of storage.repair.inventory.scan({ from: 0, to: partitionCount })) {
    expect(block.address.classId).toBe(classId);
    for (const { volume: id } of block.stored) holders.add(storage.registry.get(id)?.entry.path ?? id);
  }
  expect(holders).toEqual(new Set(['memory:3', 'memory:4']));
  await expectReadable();
});

test('an upload that began before the change can be completed, and its object moves too', async () => {
  const id = await storage.store.createUpload('models', 'parts', { headers: noHeaders });
  const path = { bucket: 'models', key: 'parts', id };
  const first = await storage.store.putPart(path, 1, bodyOf(bodies.large));
  const classId = await placeOnHdfs();
  const second = await storage.store.putPart(path, 2, bodyOf(bodies.small));
  expect(await moveAll()).toBe(0);
  await storage.store.completeUpload(path, { parts: [first, second].map(({ number, etag }) => ({ number, etag })) });
  expect(await classes()).toEqual(new Set([3, classId]));

  expect(await moveAll()).toBe(0);
  expect(await classes()).toEqual(new Set([classId]));
  const all = Buffer.concat([bodies.large, bodies.small]);
  expect(Buffer.compare(await readAll(await storage.store.get('models', 'parts')), all)).toBe(0);
});

test('an object stays where it is until all its new copies can be written', async () => {
  await placeOnHdfs();
  const registered = storage.registry.all().find(({ entry }) => entry.path === 'memory:4');
  const volume = registered?.volume as MemoryVolume;
  volume.fail(new CopysetError('disk.full', 'the volume is full'));
  expect(await moveAll()).toBe(2); // the empty object needs no copies
  expect(await classes()).toContain(3);
  await expectReadable();
  volume.fail(undefined);
  expect(await moveAll()).toBe(0);
  expect(await classes()).not.toContain(3);
});

test('a move survives a failed page, and continues where it stopped without reading the bucket again', async () => {
  const classId = await placeOnHdfs();
  const move = present(await firstRecord(storage.kv, moveCodec, allMoves), 'the move');
  const progress = { expect: () => undefined, onObject: async () => undefined, onFull: () => undefined };
  let asked = 0;
  const { kv } = withFailingCalls(storage.kv, (method, number) => method === 'range' && number === 1);
  await moveObjects({ ...storage.context, kv }, move, { ...progress, mustWait: async () => ++asked > 2 });
  expect(await classes()).toEqual(new Set([3, classId]));

  let scanned = 0;
  const range: typeof kv.range = async (query) => {
    const page = await kv.range(query);
    if (query.from[0] === allVersions.from[0]) scanned += page.entries.length;
    return page;
  };
  await moveObjects({ ...storage.context, kv: { ...kv, range } }, move, progress);
  expect([await classes(), scanned]).toEqual([new Set([classId]), 1]);
  expect((await kv.range({ ...allJobPositions, limit: 1 })).entries).toEqual([]);
});

test.each([2, 99])('a move of up to %i objects repeats what a failover has lost', async (limit) => {
  const classId = await placeOnHdfs();
  const move = present(await firstRecord(storage.kv, moveCodec, allMoves), 'the move');
  const { entries: before } = await storage.kv.range({ ...allVersions, limit: 10 });
  let [asked, hasFailedOver] = [0, false];
  const { kv } = withFailingCalls(storage.kv, () => false);
  const status = async () => ({ ...(await kv.status()), ...(!hasFailedOver && { incarnation: 'old' }) });
  const onObject = async () => {
    await kv.commit({ put: before });
    hasFailedOver = true;
  };
  const progress = {
    expect: () => undefined,
    onObject,
    onFull: () => undefined,
    mustWait: async () => asked++ > limit,
  };
  await moveObjects({ ...storage.context, kv: { ...kv, status } }, move, progress).catch(throwIfBug);
  await moveAll();
  expect(await classes()).toEqual(new Set([classId]));
});

test('the collector judges equal large content in two classes separately', async () => {
  const { store, collector } = storage;
  await placeOnHdfs();
  await moveAll();
  await store.createBucket('twins');
  await store.put('twins', 'large', { body: bodyOf(bodies.large), headers: noHeaders });
  // The collector then meets the manifest of one class after it has finished with that of the other.
  for (const bucket of ['models', 'twins'])
    for (let at = 0; at < manifestsAtOnce; at++)
      await store.copy({ bucket, key: 'large' }, { bucket, key: `copy-${at}` }, {});
  const manifests = (await collectRecords(storage.kv, versionCodec, allVersions)).flatMap(({ manifest, classId }) =>
    manifest === undefined ? [] : { name: manifest.name, classId },
  );
  expect(new Set(manifests.map(({ name }) => name)).size).toBe(1);
  expect(new Set(manifests.map(({ classId }) => classId)).size).toBe(2);
  const collect = async () => {
    for (let pass = 0; pass < 2; pass++) {
      await storage.context.clock.sleep(2);
      await collector.collect();
    }
    return new Set((await listBlocks(storage)).map(({ classId }) => classId));
  };

  expect((await collect()).size).toBe(2);
  await expectReadable();
  expect(Buffer.compare(await readAll(await store.get('twins', 'large')), bodies.large)).toBe(0);

  await store.delete('twins', 'large');
  for (let at = 0; at < manifestsAtOnce; at++) await store.delete('twins', `copy-${at}`);
  expect(await collect()).toEqual(await classes());
  await expectReadable();
});
