import { beforeEach, describe, expect, test, vi } from 'vitest';
import { VirtualTime } from '../../../../test/simulation/journal/virtual-clock.ts';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { copysetNow, listBlocks, noHeaders, putBlock, volumeOf } from '../../../../test/support/replicated-blocks.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { seededRandom } from '../../../base/random.ts';
import type { ProcessId, VolumeId } from '../../../contracts/storage/ids.ts';
import { lockCatalog } from '../../catalog/catalog-lock.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import { allTrash, trashCodec } from '../../catalog/records/trash.ts';
import { scanRepairQueue } from '../../catalog/repair-queue.ts';
import { collectRecords } from '../../catalog/stored.ts';
import { trashBlocks } from '../../catalog/trash.ts';
import { withKvFaults } from '../../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import { setVolumeState } from '../../replica/change-volumes.ts';
import { ContentBuilder } from './write-content.ts';
import { WriteSession } from './write-session.ts';

const classId = 3;
const bytes = new Uint8Array(100).fill(7);
const gone = new CopysetError('volume.gone', 'the path leads nowhere');

let catalog: FaultSchedule;
let storage: MemoryStorage;

beforeEach(async () => {
  catalog = new FaultSchedule({ seed: 1 });
  const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule: catalog, clock: systemClock });
  storage = await startMemoryStorage({ volumes: 4, kv });
  await storage.store.createBucket('models');
});

const begin = () => new WriteSession(storage.context, { classId, quorum: 2 });
const trash = () => collectRecords(storage.kv, trashCodec, allTrash);
const repairQueue = async () => (await Array.fromAsync(scanRepairQueue(storage.kv))).map(({ record }) => record);
const theBlock = async () => {
  const [block] = await listBlocks(storage);
  if (block === undefined) throw new Error('there is no block');
  return block;
};

describe('a session', () => {
  test('keeps a verified block if a write quorum has it, and queues the missing copy', async () => {
    const { ref, copyset } = await new WriteSession(storage.context, { classId, quorum: 3 }).write([bytes]);
    const lose = (at: number) =>
      deleteBlock(volumeOf(storage, copyset[at] as VolumeId), { ...ref, classId, fragment: 0 });
    await lose(0);
    const session = begin();
    expect([await session.tryShare(ref, {}), await session.tryKeepVerified(ref, {})]).toEqual([false, true]);
    await session.commit(async () => 'done');
    expect(await repairQueue()).toMatchObject([{ name: ref.name, volumes: [copyset[0]] }]);
    await lose(1);
    expect(await begin().tryKeepVerified(ref, {})).toBe(false);
  });

  test('takes a block out of the trash, whether its volumes still have it or not', async () => {
    const { ref } = await begin().write([bytes]);
    const block = { name: ref.name, classId };
    await trashBlocks(storage.kv, [block], 1);
    await begin().write([bytes]);
    expect(await trash()).toEqual([]);
    for (const { volume } of storage.registry.all()) if (volume) await deleteBlock(volume, { ...block, fragment: 0 });
    await trashBlocks(storage.kv, [block], 1);
    const { missing } = await begin().write([bytes]);
    expect(missing()).toEqual([]);
    expect(await trash()).toEqual([]);
  });

  test('counts only copies that were confirmed for this session', async () => {
    const block = await putBlock(storage, 'models', 'weights');
    const [first, second] = (await copysetNow(storage, block)) as [VolumeId, VolumeId];
    const session = begin();
    const ref = { name: block.name, bytes: 100 };
    for (const id of [first, second]) volumeOf(storage, id).fail(gone);
    await expect(session.adopt(ref)).rejects.toMatchObject({ code: 'write.not_durable' });
    for (const id of [first, second]) volumeOf(storage, id).fail(undefined);
    await session.adopt(ref);
  });

  test('is a running write until it ends', async () => {
    const session = begin();
    const snapshot = storage.context.writes.snapshot();
    await session.write([bytes]);
    expect(snapshot.running()?.count).toBe(1);
    session.end();
    expect(snapshot.running()).toBeUndefined();
  });
});

describe('its commit', () => {
  test('queues a repair for every missing copy', async () => {
    const first = begin();
    const { copyset } = await first.write([bytes]);
    for (const id of copyset) await deleteBlock(volumeOf(storage, id), await theBlock());
    const [late] = copyset as [VolumeId];
    volumeOf(storage, late).fail(gone);
    const session = begin();
    await session.write([bytes]);
    expect(await session.commit(repairQueue)).toMatchObject([{ volumes: [late] }]);
  });

  test('with many missing copies, queues all repairs in advance', async () => {
    const id = storage.registry.all()[0]?.entry.id as VolumeId;
    volumeOf(storage, id).fail(gone);
    const session = begin();
    const missing = new Set<string>();
    for (let index = 0; index < 80; index++) {
      const written = await session.write([seededRandom(index).bytes(50)]);
      if (written.missing().length > 0) missing.add(written.ref.name);
    }
    expect(await session.commit(repairQueue)).toHaveLength(missing.size);
  });

  test('is repeated after a layout change, with the blocks at their new places', async () => {
    const session = begin();
    const { copyset, ref } = await session.write([bytes]);
    const seen: Uint8Array[] = [];
    await session.commit(async ({ epoch }) => {
      seen.push(epoch);
      if (seen.length > 1) return 'done';
      await setVolumeState(storage.kv, copyset[0] as VolumeId, { state: 'draining', reason: 'asked for' });
      return 'layout-moved';
    });
    expect(seen).toHaveLength(2);
    expect(seen[1]).not.toEqual(seen[0]);
    const block = { name: ref.name, classId, fragment: 0 };
    const [item] = await Array.fromAsync(storage.repair.inventory.scan({ from: 0, to: 1024 }));
    expect(item?.stored.map(({ volume }) => volume)).toEqual(
      expect.arrayContaining([...(await copysetNow(storage, block))]),
    );
  });

  test('fails if the layout changes too often', async () => {
    const session = begin();
    await session.write([bytes]);
    await expect(session.commit(async () => 'layout-moved')).rejects.toMatchObject({ code: 'busy' });
  });
});

describe('a session that has settled most of its blocks', () => {
  async function writeMany(halfway?: () => Promise<unknown>) {
    const context = { ...storage.context, limits: { ...storage.context.limits, maxTrackedBlocks: 4 } };
    const session = new WriteSession(context, { classId, quorum: 2 });
    const builder = new ContentBuilder(context, session, {});
    const written = [];
    for (let index = 0; index < 200; index++) {
      if (index === 100) await halfway?.();
      const block = await session.write([seededRandom(index).bytes(50)]);
      await builder.add(block.ref);
      written.push(block);
    }
    return { session, written, builder };
  }
  const firstVolume = () => storage.registry.all()[0]?.entry.id as VolumeId;

  test('queues all missing copies', async () => {
    volumeOf(storage, firstVolume()).fail(gone);
    const { session, written } = await writeMany();
    expect(await repairQueue()).not.toEqual([]);
    expect(await session.commit(repairQueue)).toHaveLength(
      written.filter(({ missing }) => missing().length > 0).length,
    );
  });

  test('finds those that must move in its content, and commits nothing without that', async () => {
    const { session, written, builder } = await writeMany(async () => {
      await setVolumeState(storage.kv, firstVolume(), { state: 'draining', reason: 'asked for' });
      await storage.context.blocks.guard(classId, { isOutdated: true });
    });
    const contents = [await builder.finish()];
    await expect(session.commit(async () => 'done')).rejects.toMatchObject({ code: 'busy' });
    await session.commit(async () => 'done', { contents });
    for (const { ref } of written) expect(await storage.context.blocks.keep(ref, { classId })).toBeDefined();
  });
});

describe('a session whose lease has lapsed', () => {
  /** The clock of the lease stands still, except that `lapse` lets it jump as in a paused process. */
  async function startNode(maxTrackedBlocks = 1024) {
    const time = new VirtualTime();
    const holder = { clock: time.clock().clock, process: 'a'.repeat(16) as ProcessId, durationMs: 4_000 };
    const lease = await lockCatalog({ ...holder, kv: new MemoryKv({ random: seededRandom(1) }), endpoint: 'http://a' });
    const limits = { ...storage.context.limits, maxTrackedBlocks };
    const context = { ...storage.context, limits, watchForLapse: () => lease.watchForLapse() };
    const pause = () => {
      time.nowMs += holder.durationMs;
    };
    const renew = async () => expect(await lease.report({})).toBe(true);
    const lapse = async () => {
      pause();
      await renew();
    };
    return { context, pause, renew, lapse, begin: () => new WriteSession(context, { classId, quorum: 2 }) };
  }

  async function collect({ name }: BlockRef, volumes = storage.registry.all().map(({ entry }) => entry.id)) {
    for (const id of volumes) await deleteBlock(volumeOf(storage, id), { name, classId, fragment: 0 });
  }
  const neverCommit = async () => expect.unreachable('nothing is committed');

  test('commits nothing if a block was collected meanwhile', async () => {
    const node = await startNode();
    const session = node.begin();
    const { ref } = await session.write([bytes]);
    await node.lapse();
    await collect(ref);
    await expect(session.commit(neverCommit)).rejects.toMatchObject({ code: 'write.not_durable' });
  });

  test('counts a lapse that began before the session, and one that nobody has noticed yet', async () => {
    const node = await startNode();
    const earlier = node.begin();
    await collect((await earlier.write([bytes])).ref);
    node.pause();
    const later = node.begin();
    await collect((await later.write([bytes])).ref);
    await expect(earlier.commit(neverCommit)).rejects.toMatchObject({ code: 'write.not_durable' });
    await node.renew();
    await expect(later.commit(neverCommit)).rejects.toMatchObject({ code: 'write.not_durable' });
  });

  test('fails if a block was collected while the commit was on its way', async () => {
    const node = await startNode();
    const session = node.begin();
    const { ref } = await session.write([bytes]);
    const delayedCommit = () => node.lapse().then(() => collect(ref));
    await expect(session.commit(delayedCommit)).rejects.toMatchObject({ code: 'kv.unknown_outcome' });
  });

  test('fences the deletes that were decided before, and restores the copies that are gone', async () => {
    const node = await startNode();
    const session = node.begin();
    const [whole, partial] = [await session.write([bytes]), await session.write([bytes.subarray(1)])];
    await node.lapse();
    const { blocks } = storage.context;
    const tokens = await blocks.deleteTokens(whole.copyset);
    await collect(partial.ref, partial.copyset.slice(1));
    await session.commit(async () => 'done');
    const address = { name: whole.ref.name, classId, fragment: 0 };
    await blocks.purge({ ...address, stored: whole.copyset.map((volume) => ({ volume, address })) }, tokens);
    for (const { ref } of [whole, partial]) expect(await blocks.keep(ref, { classId })).toBeDefined();
  });

  test('reads a block within a limit of its own, and not behind the bodies of new requests', async () => {
    const node = await startNode();
    const session = node.begin();
    const { ref, copyset } = await session.write([bytes]);
    await node.lapse();
    await collect(ref, copyset.slice(1));
    const { confirmations, memory } = storage.context;
    const [own, ofBodies] = [vi.spyOn(confirmations, 'acquire'), vi.spyOn(memory, 'acquire')];
    await session.commit(async () => 'done');
    expect([own.mock.calls.length, ofBodies.mock.calls.length]).toEqual([1, 0]);
  });

  test('confirms the settled blocks of a long write too, and reads only its manifest', async () => {
    const node = await startNode(4);
    const session = node.begin();
    const builder = new ContentBuilder(node.context, session, {});
    const first = await session.write([bytes]);
    await builder.add(first.ref);
    for (let index = 0; index < 200; index++)
      await builder.add((await session.write([seededRandom(index).bytes(50)])).ref);
    const contents = [await builder.finish()];
    await node.lapse();
    await expect(session.commit(neverCommit)).rejects.toMatchObject({ code: 'busy' });
    const reads = storage.registry.all().map(({ entry }) => vi.spyOn(volumeOf(storage, entry.id), 'read'));
    expect(await session.commit(async () => 'done', { contents })).toBe('done');
    expect(reads.flatMap(({ mock }) => mock.calls).length).toBeLessThan(50);
    await collect(first.ref);
    await expect(session.commit(neverCommit, { contents })).rejects.toMatchObject({ code: 'write.not_durable' });
  });
});

test('an upload is complete even if its parts cannot be deleted', async () => {
  const id = await storage.store.createUpload('models', 'big', { headers: noHeaders });
  const path = { bucket: 'models', key: 'big', id };
  const part = await storage.store.putPart(path, 1, bodyOf(bytes));
  catalog.force('commit', 'error', 3);
  await storage.store.completeUpload(path, { parts: [part].map(({ number, etag }) => ({ number, etag })) });
  expect(await readAll(await storage.store.get('models', 'big'))).toHaveLength(100);
});
