import { beforeEach, expect, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, putBlock, volumeOf } from '../../../test/support/replicated-blocks.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { scanRepairQueue } from '../catalog/repair-queue.ts';
import { WriteSession } from '../object/content/write-session.ts';
import { scrub, suggestsDamage } from './scrubber.ts';

const pace = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };

let storage: MemoryStorage;
let used: BlockAddress;
/** Written by an upload that was not committed. */
let unused: BlockAddress;
let endUpload: () => void;

/** Both blocks lack one copy. */
beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models');
  used = await putBlock(storage, 'models', 'weights');
  const upload = new WriteSession(storage.context, { classId: used.classId, quorum: 2 });
  unused = { ...used, name: (await upload.write([Buffer.from('unused')])).ref.name };
  endUpload = upload.end;
  for (const block of [used, unused]) {
    const [id] = (await copysetNow(storage, block)) as [VolumeId];
    await deleteBlock(volumeOf(storage, id), block);
  }
});

async function scrubNow() {
  const jobs = new Jobs(systemClock);
  const id = jobs.start(
    { kind: 'scrub', unit: 'bytes' },
    async (job) => void (await scrub({ ...storage, layouts: storage.repair.layouts }, pace, job)),
  );
  const findings = (await Array.fromAsync(jobs.follow(id))).flatMap((progress) => progress.findings ?? []);
  const queued = await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record.name);
  return { findings, queued: queued.toSorted() };
}

const onlyUsed = () => [{ where: expect.stringContaining(used.name) as unknown, problem: 'the copy is missing' }];

test('a scrub ignores missing copies of blocks that nothing refers to', async () => {
  endUpload();
  expect(await scrubNow()).toEqual({ findings: onlyUsed(), queued: [used.name] });
});

test('it repairs them while a write is running that may need them', async () => {
  expect(await scrubNow()).toEqual({ findings: onlyUsed(), queued: [used.name, unused.name].toSorted() });
});

test('a copy that a node has missed starts no scrub, but a corrupt one does', () => {
  const [missing, corrupt] = [new CopysetError('block.missing', 'missing'), new CopysetError('block.damaged', 'bad')];
  expect(suggestsDamage(missing, { node: 'node1' })).toBe(false);
  expect(suggestsDamage(corrupt, { node: 'node1' })).toBe(true);
  expect(suggestsDamage(missing, {})).toBe(true);
});
