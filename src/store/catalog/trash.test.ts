import { beforeEach, expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { seededRandom } from '../../base/random.ts';
import { nameBlock } from '../../contracts/storage/block-name.ts';
import type { Kv } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { allTrash } from './records/trash.ts';
import { countQueuedRepairs, enqueueRepairs } from './repair-queue.ts';
import { forgetBlocks, protectBlock, readTrash, restoreBlocks, trashBlocks } from './trash.ts';

const blocks = Array.from({ length: 130 }, (_, at) => ({
  name: nameBlock([utf8(`block ${at}`)]),
  classId: 3,
})).toSorted((left, right) => (left.name < right.name ? -1 : 1));
const [block, other] = blocks as [(typeof blocks)[0], (typeof blocks)[0]];

let kv: Kv;
beforeEach(() => {
  kv = new MemoryKv({ random: seededRandom(1) });
});

const inTrash = (limit = 1000) => readTrash(kv, { from: allTrash.from, limit });

test('a block is added to the trash once', async () => {
  expect(await trashBlocks(kv, [block], 100)).toBe(1);
  expect(await trashBlocks(kv, blocks, 200)).toBe(blocks.length - 1);
  const trash = await inTrash();
  expect(trash.map((entry) => entry.block)).toEqual(blocks);
  expect(trash.map(({ record }) => record.sinceMs)).toEqual(blocks.map((one) => (one === block ? 100 : 200)));
});

test('protecting a block takes it out of the trash, in its class only', async () => {
  const sameBytes = { ...block, classId: 2 };
  await trashBlocks(kv, [sameBytes, block], 100);
  await protectBlock(kv, block);
  expect((await inTrash()).map((entry) => entry.block)).toEqual([sameBytes]);
});

test('a block that was protected, or protected and trashed again, is neither forgotten nor restored', async () => {
  await trashBlocks(kv, blocks, 100);
  const seen = await inTrash();
  await protectBlock(kv, block);
  await protectBlock(kv, other);
  await trashBlocks(kv, [other], 200);
  expect(await restoreBlocks(kv, seen.slice(0, 2))).toBe(0);
  expect(await forgetBlocks(kv, seen)).toBe(blocks.length - 2);
  expect((await inTrash()).map((entry) => entry.block)).toEqual([other]);
});

test('the repair entry of a block is forgotten with it, but not that of a protected one', async () => {
  await trashBlocks(kv, [block, other], 100);
  await enqueueRepairs(
    kv,
    [block, other].map((one) => ({ ...one, volumes: [] })),
    1,
  );
  const seen = await inTrash();
  await protectBlock(kv, other);
  await forgetBlocks(kv, seen);
  expect(await countQueuedRepairs(kv)).toBe(1);
});

test('a repair entry stays if the catalog is in doubt, or if it is queued after the confirmation', async () => {
  await trashBlocks(kv, [block, other], 100);
  const enqueue = (...queued: (typeof block)[]) =>
    enqueueRepairs(
      kv,
      queued.map((one) => ({ ...one, volumes: [] })),
      1,
    );
  await enqueue(block);
  const refuse = () => Promise.reject(new Error('in doubt'));
  await expect(forgetBlocks(kv, await inTrash(), { confirmCatalog: refuse })).rejects.toThrow('in doubt');
  await forgetBlocks(kv, await inTrash(), { confirmCatalog: () => enqueue(block, other) });
  expect(await countQueuedRepairs(kv)).toBe(2);
});
