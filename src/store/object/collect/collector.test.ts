import { beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { present } from '../../../base/assert.ts';
import { CopysetError } from '../../../base/errors.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { seededRandom } from '../../../base/random.ts';
import { openCursor } from '../../catalog/positions.ts';
import { allTrash } from '../../catalog/records/trash.ts';
import { countQueuedRepairs, enqueueRepairs, findRepair } from '../../catalog/repair-queue.ts';
import { readTrash, trashBlocks } from '../../catalog/trash.ts';
import { partsOf } from '../../catalog/uploads.ts';
import { withKvFaults } from '../../kv/faults/faulty-kv.ts';
import { defaultJournalLimits } from '../../kv/journal/options.ts';
import type { Kv } from '../../kv/kv.ts';
import { isAcceptedWhenFull } from '../../kv/limits.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import type { BlockLocation } from '../../replica/block-store.ts';

const requestDeadlineMs = 60_000;
const graceMs = 2 * requestDeadlineMs;

let time: SimTime;
let storage: MemoryStorage;
let catalog: FaultSchedule;
let isFull: boolean;
let isDamaged: boolean;
let database: MemoryKv;

/** While `isFull`, it accepts the same commits as a catalog on a full disk. */
function withLimitedSpace(kv: Kv): Kv {
  const commit: Kv['commit'] = async (asked, options) => {
    if (isFull && !isAcceptedWhenFull(asked, defaultJournalLimits.fullPutBytes))
      throw new CopysetError('disk.full', 'only deletes are accepted');
    return kv.commit(asked, options);
  };
  return { ...kv, commit };
}

/** Runs a test in simulated time. */
function live(work: () => Promise<void>): Promise<void> {
  return time.run(work(), 100 * graceMs, 'a test of collection');
}

beforeEach(async () => {
  time = new SimTime();
  const clock = time.clock();
  catalog = new FaultSchedule({ seed: 1, maxDelayMs: 10_000 });
  isFull = false;
  isDamaged = false;
  database = new MemoryKv({ random: seededRandom(1) });
  const memory = withKvFaults(database, { schedule: catalog, clock });
  const confirmReads: Kv['confirmReads'] = async (since, options) => {
    if (isDamaged) throw new CopysetError('catalog.damaged', 'the members of etcd differ');
    await memory.confirmReads(since, options);
  };
  const kv = withLimitedSpace({ ...memory, confirmReads });
  await live(async () => {
    storage = await startMemoryStorage({ volumes: 3, kv, clock, graceMs, limits: { requestDeadlineMs } });
    await storage.store.createBucket('models');
  });
});

const content = (number: number) => seededRandom(number).bytes(1000);
const put = (key: string, number: number) =>
  storage.store.put('models', key, { body: bodyOf(content(number)), headers: noHeaders });
const remove = (key: string) => storage.store.delete('models', key);
const sleep = (ms: number) => storage.context.clock.sleep(ms);
const collect = () => storage.collector.collect();
const collectNow = () => storage.collector.collect({ isSpaceNeeded: () => true });
const trash = () => readTrash(storage.kv, { from: allTrash.from, limit: 100 });
const isReadable = async (key: string, number: number) =>
  Buffer.compare(await readAll(await storage.store.get('models', key)), content(number)) === 0;

/** The block of an object that was deleted. */
async function leaveGarbage() {
  await put('old', 1);
  await remove('old');
  await sleep(1);
  const [block] = await listBlocks(storage);
  if (block === undefined) throw new Error('there is no block');
  return block;
}

describe('the collector', () => {
  test('deletes a block in its second pass, when running downloads have ended', () =>
    live(async () => {
      await leaveGarbage();
      expect(await collect()).toEqual({ trashed: 1, purged: 0, rescued: 0 });
      expect(await collect()).toEqual({ trashed: 0, purged: 0, rescued: 0 });
      await sleep(graceMs);
      expect(await collect()).toEqual({ trashed: 0, purged: 1, rescued: 0 });
      expect(await listBlocks(storage)).toEqual([]);
      expect(await trash()).toEqual([]);
    }));

  test('deletes it immediately if space is needed', () =>
    live(async () => {
      await leaveGarbage();
      expect(await collectNow()).toEqual({ trashed: 1, purged: 0, rescued: 0 });
      expect(await collectNow()).toEqual({ trashed: 0, purged: 1, rescued: 0 });
      expect(await listBlocks(storage)).toEqual([]);
    }));

  test('frees space when the disks of the catalog are full', () =>
    live(async () => {
      await leaveGarbage();
      isFull = true;
      expect(await collectNow()).toEqual({ trashed: 1, purged: 0, rescued: 0 });
      expect(await collectNow()).toEqual({ trashed: 0, purged: 1, rescued: 0 });
      expect(await listBlocks(storage)).toEqual([]);
    }));

  test('waits for writes that were running when the block was moved to the trash, and reports it', () =>
    live(async () => {
      await leaveGarbage();
      const sinceMs = storage.context.clock.wallMs();
      const endWrite = storage.context.writes.begin();
      await sleep(1);
      await collectNow();
      const collecting = collectNow();
      await sleep(graceMs);
      expect(storage.collector.waitingFor()).toBe(
        `running writes: 1, the oldest since ${new Date(sinceMs).toISOString()}`,
      );
      expect(await listBlocks(storage)).toHaveLength(1);
      endWrite();
      expect((await collecting).purged).toBe(1);
      expect(storage.collector.waitingFor()).toBeUndefined();
    }));

  test('keeps blocks that a running write has written, also when it ends between two passes', () =>
    live(async () => {
      await leaveGarbage();
      catalog.force('commit', 'delay', 1); // the version; the block is written by then
      const putting = put('new', 2);
      await sleep(100);
      await collectNow();
      await putting;
      await collectNow();
      await collectNow();
      expect(await isReadable('new', 2)).toBe(true);
      expect(await listBlocks(storage)).toHaveLength(1);
    }));

  test('does not delete a block that was written again while it was in the trash', () =>
    live(async () => {
      await leaveGarbage();
      await collect();
      await put('new', 1);
      await sleep(graceMs);
      expect(await collect()).toEqual({ trashed: 0, purged: 0, rescued: 0 });
      expect(await isReadable('new', 1)).toBe(true);
    }));

  test('does not delete a block that is written again during the mark phase', () =>
    live(async () => {
      await leaveGarbage();
      await collect();
      await sleep(graceMs);
      catalog.force('changes', 'delay', 2);
      const collecting = collect();
      await put('new', 1);
      expect((await collecting).purged).toBe(0);
      expect(await isReadable('new', 1)).toBe(true);
    }));

  test('takes a referenced block out of the trash', () =>
    live(async () => {
      const block = await leaveGarbage();
      await put('new', 1);
      await trashBlocks(storage.kv, [block], storage.context.clock.wallMs());
      expect(await collect()).toEqual({ trashed: 0, purged: 0, rescued: 1 });
      expect(await trash()).toEqual([]);
    }));

  test('keeps the parts of open uploads, however old, and of uploads that complete during the pass', () =>
    live(async () => {
      const id = await storage.store.createUpload('models', 'big', { headers: noHeaders });
      const path = { bucket: 'models', key: 'big', id };
      const part = await storage.store.putPart(path, 1, bodyOf(content(2)));
      await sleep(graceMs);
      expect((await collect()).trashed).toBe(0);
      catalog.force('range', 'delay', 2);
      const [report] = await Promise.all([
        collect(),
        storage.store.completeUpload(path, { parts: [part].map(({ number, etag }) => ({ number, etag })) }),
      ]);
      expect(report.trashed).toBe(0);
      expect(await isReadable('big', 2)).toBe(true);
    }));

  test('deletes unused parts of finished uploads', () =>
    live(async () => {
      const id = await storage.store.createUpload('models', 'big', { headers: noHeaders });
      const path = { bucket: 'models', key: 'big', id };
      await storage.store.putPart(path, 1, bodyOf(content(2)));
      catalog.force('commit', 'error', 2); // the upload is removed, its parts are not
      await storage.store.abortUpload(path);
      expect((await storage.kv.range({ ...partsOf(id), limit: 10 })).entries).toHaveLength(1);
      await sleep(graceMs);
      expect((await collect()).trashed).toBe(1);
    }));

  test('removes only repairs of unused blocks, without waiting for the grace', () =>
    live(async () => {
      const garbage = await leaveGarbage();
      await put('kept', 3);
      const kept = (await listBlocks(storage)).find(({ name }) => name !== garbage.name);
      const repairs = [garbage, kept as typeof garbage].map(({ name, classId }) => ({ name, classId, volumes: [] }));
      await enqueueRepairs(storage.kv, repairs, storage.context.clock.wallMs());
      await collect();
      expect(await countQueuedRepairs(storage.kv)).toBe(1);
    }));

  test.each(['before', 'after'])('keeps the repair of a write that began %s the barrier', (when) =>
    live(async () => {
      if (when === 'after') await collect();
      const { blocks, writes, clock } = storage.context;
      const endWrite = writes.begin();
      await enqueueRepairs(storage.kv, [{ ...blocks.seal([content(1)], 3).address, volumes: [] }], clock.wallMs());
      const pass = collect();
      await sleep(5_000);
      await put('late', 1);
      endWrite();
      await pass;
      expect(await countQueuedRepairs(storage.kv)).toBe(1);
    }),
  );

  test('finishes during continuous writes', () =>
    live(async () => {
      await leaveGarbage();
      let hasEnded = false;
      const writing = async () => {
        for (let number = 0; !hasEnded; number++) {
          await Promise.all([put(`key ${number % 10}`, 100 + number), sleep(100)]);
        }
      };
      const clients = Array.from({ length: 5 }, writing);
      // The first two reads of the log come before and after the scan.
      for (const nth of [1, 2]) catalog.force('changes', 'delay', nth);
      await collectNow();
      expect((await collectNow()).purged).toBeGreaterThan(0);
      hasEnded = true;
      await Promise.all(clients);
    }));
});

describe('between two passes, the collector', () => {
  const blockOf = (number: number) => storage.context.blocks.seal([content(number)], 3).address;
  const references = () => present(storage.collector.knownReferences, 'the marks');
  const findGarbage = (...blocks: BlockLocation[]) => references().findGarbage(blocks, {});
  const enqueue = (block: BlockLocation) => enqueueRepairs(storage.kv, [{ ...block, volumes: [] }], 0);

  beforeEach(() =>
    live(async () => {
      await leaveGarbage();
      await put('kept', 2);
      await collect();
    }),
  );

  test('tells garbage from blocks that were referenced in the last pass, or have been since', () =>
    live(async () => {
      await put('new', 3);
      const [late, kept, added, unknown] = [blockOf(1), blockOf(2), blockOf(3), blockOf(4)];
      expect(await findGarbage(late, kept, added, unknown)).toEqual([late, unknown]);
      await put('late', 1);
      expect(await findGarbage(late, unknown)).toEqual([unknown]);
    }));

  test('finds no garbage among the blocks of a new manifest, even if that was unreadable before', () =>
    live(async () => {
      await storage.store.createBucket('large', { set: { blockBytes: 2 ** 16 } });
      const body = bodyOf(seededRandom(5).bytes(40 * 2 ** 16));
      const earlier = new Set((await listBlocks(storage)).map(({ name }) => name));
      await storage.store.put('large', 'weights', { body, headers: noHeaders });
      const blocks = (await listBlocks(storage)).filter(({ name }) => !earlier.has(name));
      const open = storage.registry.all().map((registered) => ({ registered, volume: registered.volume }));
      for (const { registered } of open) registered.volume = undefined;
      await expect(findGarbage(...blocks)).rejects.toMatchObject({ code: 'block.unavailable' });
      for (const { registered, volume } of open) registered.volume = volume;
      expect(await findGarbage(...blocks)).toEqual([]);
    }));

  test('gives no answer if the change log has a gap', () =>
    live(async () => {
      await put('new', 3);
      await storage.kv.trim((await storage.kv.status()).revision);
      await expect(findGarbage(blockOf(3))).rejects.toMatchObject({ code: 'kv.compacted' });
    }));

  test('drops the repairs of the garbage that it was asked about', () =>
    live(async () => {
      for (const number of [1, 2, 3]) await enqueue(blockOf(number));
      await findGarbage(blockOf(1), blockOf(2));
      await references().dropRepairs({});
      const left = await Promise.all([1, 2, 3].map((number) => findRepair(storage.kv, blockOf(number))));
      expect(left.map(Boolean)).toEqual([false, true, true]);
    }));

  test('drops nothing, and no longer believes its marks, if the changes that it has read cannot be confirmed', () =>
    live(async () => {
      await enqueue(blockOf(3));
      await findGarbage(blockOf(3));
      isDamaged = true;
      await references().dropRepairs({});
      isDamaged = false;
      expect([await countQueuedRepairs(storage.kv), await findGarbage(blockOf(3))]).toEqual([1, []]);
    }));

  test.each([0, 20])('gives no answer after a rollback of the catalog and %i more commits', (commits) =>
    live(async () => {
      const { revision } = await database.status();
      for (let count = 0; count < 10; count++) await openCursor(database, 'before');
      expect(await findGarbage(blockOf(3))).toHaveLength(1);
      database.file.rollbackTo(revision);
      await put('new', 3);
      for (let count = 0; count < commits; count++) await openCursor(database, 'after');
      await expect(findGarbage(blockOf(3))).rejects.toMatchObject({ code: 'kv.compacted' });
      expect(await findGarbage(blockOf(3))).toEqual([]);
    }),
  );

  test('does not keep the marks of a pass that has confirmed nothing', () =>
    live(async () => {
      await collectNow();
      const confirmed = references();
      await collectNow();
      expect(references()).toBe(confirmed);
    }));

  test('keeps the repair of a write that commits later', () =>
    live(async () => {
      const endWrite = storage.context.writes.begin();
      await enqueue(blockOf(3));
      expect(await findGarbage(blockOf(3))).toHaveLength(1);
      const dropping = references().dropRepairs({});
      await sleep(1_000);
      await put('slow', 3);
      endWrite();
      await dropping;
      expect(await countQueuedRepairs(storage.kv)).toBe(1);
    }));

  test('keeps the repair of a write that began after the barrier', () =>
    live(async () => {
      const endWrite = storage.context.writes.begin();
      await findGarbage(blockOf(3));
      const dropping = references().dropRepairs({});
      await sleep(1_000);
      await enqueue(blockOf(3));
      endWrite();
      await dropping;
      expect(await countQueuedRepairs(storage.kv)).toBe(1);
    }));
});
