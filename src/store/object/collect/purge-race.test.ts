/** A write and the deletion of the same block, in the order that would lose data if one of the checks were missing. */
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, expect, test } from 'vitest';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { listBlocks, preparePurge } from '../../../../test/support/replicated-blocks.ts';
import { allTrash } from '../../catalog/records/trash.ts';
import { forgetBlocks, readTrash, trashBlocks } from '../../catalog/trash.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import { WriteSession } from '../content/write-session.ts';

const classId = 3;
const bytes = new Uint8Array(100).fill(7);

let storage: MemoryStorage;
let block: BlockLocation;

/** A block without references, in the trash for long. */
beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models');
  const session = new WriteSession(storage.context, { classId, quorum: 2 });
  const { ref } = await session.write([bytes]);
  session.end();
  block = { name: ref.name, classId };
  await trashBlocks(storage.kv, [block], 1);
});

/** A collector that stops after it has decided to delete the block; the result lets it go on. */
async function pauseCollector(): Promise<() => Promise<void>> {
  const purge = await preparePurge(storage, block);
  const trash = await readTrash(storage.kv, { from: allTrash.from, limit: 10 });
  expect(trash).toHaveLength(1);
  return async () => {
    await purge();
    await forgetBlocks(storage.kv, trash);
  };
}

const write = () => new WriteSession(storage.context, { classId, quorum: 2 }).write([bytes]);
const read = () => storage.context.blocks.read(block);

test('a crash in the middle of a purge, then a write while the purge is finished', async () => {
  const crash = await pauseCollector();
  await preparePurge(storage, block).then((purge) => purge()); // the trash record is left
  const { missing } = await write();
  await crash();
  expect(missing()).toEqual([]);
  await expect(read()).resolves.toHaveLength(100);
  expect(await listBlocks(storage)).toHaveLength(1);
});

test('a write finds the block on its volumes, then a paused collector continues', async () => {
  const goOn = await pauseCollector();
  await write();
  await goOn();
  await expect(read()).resolves.toHaveLength(100);
});

test('a paused collector continues after another one deleted the block and it was written again', async () => {
  const goOn = await pauseCollector();
  await (await pauseCollector())();
  await expect(read()).rejects.toMatchObject({ code: 'block.unavailable' });
  await write();
  await goOn();
  await expect(read()).resolves.toHaveLength(100);
});

test('a collection between the write of a block and the commit that refers to it', async () => {
  await sleep(2); // the copies are older than the write, which only finds them
  const session = new WriteSession(storage.context, { classId, quorum: 2 });
  await session.write([bytes]);
  expect((await storage.collector.collect({ isSpaceNeeded: () => true })).trashed).toBe(1);
  const collecting = storage.collector.collect({ isSpaceNeeded: () => true });
  await sleep(20);
  await expect(read()).resolves.toHaveLength(100);
  session.end(); // without a commit
  expect((await collecting).purged).toBe(1);
});

test('a collector meets what another one put into the trash while a write was running', async () => {
  await storage.collector.collect({ isSpaceNeeded: () => true }); // it knows that all writes up to here have ended
  const session = new WriteSession(storage.context, { classId, quorum: 2 });
  await session.write([bytes]);
  await trashBlocks(storage.kv, [block], 1);
  expect((await storage.collector.collect({ isSpaceNeeded: () => true })).purged).toBe(0);
  await expect(read()).resolves.toHaveLength(100);
});
