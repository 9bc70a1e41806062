import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { systemRandom } from '../../../base/random.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { limitDisk } from '../../disk/calls.ts';
import type { Disk } from '../../disk/disk.ts';
import { withDiskFaults } from '../../disk/faults/faulty-disk.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { volumeConformance } from '../volume.conformance.ts';
import type { FileVolume } from './file-volume.ts';
import { createFileVolume, openFileVolume } from './open-file-volume.ts';
import { blockOf, moments } from './trial.conformance.ts';

const storeId = '00000000000000aa' as StoreId;

async function newVolume(disk: Disk): Promise<FileVolume> {
  await createFileVolume({ disk, storeId, clock: systemClock, random: systemRandom });
  return openFileVolume({ disk, storeId, clock: systemClock, gather: () => nextIteration() });
}

for (const direct of [false, true]) {
  volumeConformance(`the file volume over a memory disk${direct ? ', directly' : ''}`, async () => {
    const disk = new MemoryDisk({ direct });
    const volume = await newVolume(disk);
    return { volume, setCapacity: (bytes) => disk.setCapacity(bytes), dispose: () => volume.close() };
  });
}

volumeConformance('the file volume over a node disk', async () => {
  const root = await mkdtemp(join(tmpdir(), 'copyset-volume-'));
  const volume = await newVolume(openOsDisk(root));
  const dispose = async () => {
    await volume.close();
    await rm(root, { recursive: true });
  };
  return { volume, dispose };
});

test('a volume is gone if its directory disappears right after a check', async () => {
  const disk = limitDisk(new MemoryDisk(), { maxInFlight: 4, maxWaiters: 100 });
  let isGone = false;
  const space: Disk['space'] = (options) =>
    isGone ? Promise.reject(new CopysetError('disk.not_found', 'it is not there')) : disk.space(options);
  const volume = await newVolume({ ...disk, space });
  expect((await volume.usage()).blocks).toBe(0);
  isGone = true;
  await expect(volume.usage()).rejects.toMatchObject({ code: 'volume.gone' });
});

test('small blocks written together share one sync, a large one does not wait', async () => {
  const schedule = new FaultSchedule({ seed: 1 });
  const volume = await newVolume(withDiskFaults(new MemoryDisk(), { schedule, clock: systemClock }));
  const syncs = () => schedule.calls.get('sync') ?? 0;
  const before = syncs();
  const first = volume.put(blockOf(1));
  await moments(100);
  await Promise.all([first, volume.put(blockOf(2))]);
  expect(syncs() - before).toBe(1);
  const large = volume.put(blockOf(3, 256 * 1024));
  await moments(100);
  await Promise.all([large, volume.put(blockOf(4))]);
  expect(syncs() - before).toBe(3);
});

test('a put of a block that is still being written waits for its sync, and fails with it', async () => {
  const schedule = new FaultSchedule({ seed: 1 });
  const volume = await newVolume(withDiskFaults(new MemoryDisk(), { schedule, clock: systemClock }));
  schedule.force('sync', 'error');
  const puts = await Promise.allSettled([volume.put(blockOf(1)), volume.put(blockOf(1))]);
  expect(puts.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
});

test('a block that the disk cannot read counts as damaged, so that repair writes it again', async () => {
  const schedule = new FaultSchedule({ seed: 1 });
  const volume = await newVolume(withDiskFaults(new MemoryDisk(), { schedule, clock: systemClock }));
  const block = blockOf(1);
  await volume.put(block);
  schedule.force('read', 'error');
  await expect(volume.read(block.address)).rejects.toMatchObject({ code: 'block.damaged' });
  expect(await volume.put(block, { replace: true })).toBe('stored');
  expect(await volume.read(block.address)).toHaveLength(block.storedBytes);
});
