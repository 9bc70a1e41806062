/** Nothing is given up for lack of a record that damage hides. The features have such tests of their own. */

import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { FaultSchedule } from '../../../src/base/fault-schedule.ts';
import { Jobs, type JobWork } from '../../../src/base/jobs/jobs.ts';
import { deleteLeftovers } from '../../../src/features/sites/protocol/housekeeping.ts';
import { refuseOnlyCopies } from '../../../src/store/admin/volumes/only-copies.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { tombstonePut } from '../../../src/store/catalog/records/version.ts';
import { countQueuedRepairs, enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { RecentConfirmation } from '../../../src/store/catalog/stored.ts';
import { trashBlocks } from '../../../src/store/catalog/trash.ts';
import { allParts } from '../../../src/store/catalog/uploads.ts';
import { withKvFaults } from '../../../src/store/kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { copyUntilEqual } from '../../../src/store/startup/catalog/migrate.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { hideRecord } from '../../support/hidden-record.ts';
import { lifecycleOf, passesOf } from '../../support/lifecycle.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { noHeaders, putBlock } from '../../support/replicated-blocks.ts';

const damaged = { code: 'catalog.damaged' };

async function start() {
  // The date advances with each reading, so that no block is too young to be collected.
  let wallMs = systemClock.wallMs();
  const clock = { ...systemClock, wallMs: () => wallMs++, monotonicMs: () => 0 };
  const storage = await startMemoryStorage({ volumes: 3, graceMs: 0, clock });
  await storage.store.createBucket('runs');
  return { ...storage, layouts: storage.repair.layouts, block: await putBlock(storage, 'runs', 'key') };
}

function asJob(work: JobWork): Promise<void> {
  const jobs = new Jobs(systemClock);
  return jobs.finished(jobs.start({ kind: 'scrub', unit: 'records' }, work));
}

test.each([false, true])('the block of a hidden version and its repair stay (in the trash: %s)', async (isInTrash) => {
  const { kv, store, collector, registry, block } = await start();
  await enqueueRepairs(kv, [{ ...block, volumes: registry.all().map(({ entry }) => entry.id) }], 0);
  if (isInTrash) await trashBlocks(kv, [block], 0);
  const repair = await hideRecord(kv, 'object');
  for (let pass = 0; pass < 2; pass++) await expect(collector.collect()).rejects.toMatchObject(damaged);
  await repair();
  expect(await collector.collect()).toEqual({ trashed: 0, purged: 0, rescued: Number(isInTrash) });
  expect(await readAll(await store.get('runs', 'key'))).toHaveLength(100);
  expect(await countQueuedRepairs(kv)).toBe(1);
});

test.each(['upload', 'bucket'] as const)('the parts of a hidden %s stay', async (kind) => {
  const { kv, store, collector } = await start();
  const id = await store.createUpload('runs', 'large', { headers: noHeaders });
  await store.putPart({ bucket: 'runs', key: 'large', id }, 1, bodyOf(new Uint8Array(10)));
  await hideRecord(kv, kind);
  await expect(collector.collect()).rejects.toMatchObject(damaged);
  expect((await kv.range({ ...allParts, limit: 10 })).entries).toHaveLength(1);
});

test('the tombstones of a hidden bucket stay', async () => {
  const { kv, context } = await start();
  const tombstone = tombstonePut((await findBucket(kv, 'runs')).record.id, { key: 'gone', stamp: 1, site: 1 }, 0);
  await kv.commit({ put: [tombstone] });
  await hideRecord(kv, 'bucket');
  await expect(deleteLeftovers(context, {})).rejects.toMatchObject(damaged);
  expect(await kv.get(tombstone.key)).toBeDefined();
});

test('a lifecycle rule does not take the version below a hidden one for the current one', async () => {
  const { kv, store, context } = await start();
  await store.changeBucket('runs', { versioning: 'enabled', lifecycle: lifecycleOf({ expireAtMs: 0 }) });
  await store.put('runs', 'key', { headers: noHeaders, body: bodyOf(new Uint8Array(7)) });
  const repair = await hideRecord(kv, 'object');
  await passesOf(context).round();
  await repair();
  expect((await store.head('runs', 'key')).bytes).toBe(7);
});

test('the volumes with the only copies of a hidden version are not removed', async () => {
  const storage = await start();
  await hideRecord(storage.kv, 'object');
  const removal = { volumes: storage.registry.all(), subject: 'the volumes', remedy: 'wait' };
  await expect(asJob((job) => refuseOnlyCopies(storage, removal, job))).rejects.toMatchObject(damaged);
});

test('a migration does not end without a hidden record', async () => {
  const { kv, context } = await start();
  await hideRecord(kv, 'object');
  const target = new MemoryKv({ random: context.random });
  await expect(asJob((job) => copyUntilEqual(kv, target, job))).rejects.toMatchObject(damaged);
});

test('a recent confirmation is reused for nine times as long as it took', async () => {
  const { kv } = await start();
  let nowMs = 0;
  const confirmation = new RecentConfirmation({ kv, clock: { ...systemClock, monotonicMs: () => nowMs } });
  const first = confirmation.ensure({});
  nowMs = 10;
  await first;
  await hideRecord(kv, 'object');
  nowMs = 99;
  await confirmation.ensure({});
  nowMs = 100;
  await expect(confirmation.ensure({})).rejects.toMatchObject(damaged);
});

test('a long confirmation that fails without finding damage is repeated after a second', async () => {
  let nowMs = 0;
  const clock = { ...systemClock, monotonicMs: () => nowMs };
  const schedule = new FaultSchedule({ seed: 1 });
  const confirmation = new RecentConfirmation({ kv: withKvFaults((await start()).kv, { schedule, clock }), clock });
  schedule.force('confirmReads', 'error');
  const first = confirmation.ensure({});
  nowMs = 60_000;
  await expect(first).rejects.toThrow();
  nowMs += 1_000;
  await confirmation.ensure({});
});
