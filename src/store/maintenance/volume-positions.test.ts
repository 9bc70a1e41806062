import { beforeEach, expect, test, vi } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { silentLog } from '../../base/observe/log.ts';
import { countQueuedRepairs, scanRepairQueue } from '../catalog/repair-queue.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import type { BlockStat } from '../volume/volume.ts';
import { VolumePositions } from './volume-positions.ts';

const { signal } = new AbortController();
let storage: MemoryStorage;
let volumes: MemoryVolume[];

beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 3, bucketDefaults: { copies: 3 } });
  volumes = storage.registry.all().map(({ volume }) => volume as MemoryVolume);
  await storage.store.createBucket('models');
});

function startPositions(): VolumePositions {
  return new VolumePositions({
    storage: { ...storage, layouts: storage.repair.layouts },
    catalog: { journals: () => [] },
    log: silentLog,
    onMissing: () => undefined,
  });
}

async function write(key: string): Promise<void> {
  await storage.store.put('models', key, { body: bodyOf(Buffer.from(key.repeat(1000))), headers: { metadata: {} } });
}

async function restart(): Promise<VolumePositions> {
  const positions = startPositions();
  await positions.opened(volumes);
  await positions.round(signal);
  return positions;
}

function watchLists() {
  return volumes.map((volume) => vi.spyOn(volume, 'list'));
}

test('volumes that are up to date are not listed, even if there were writes after the last checkpoint', async () => {
  await write('one');
  await startPositions().record();
  await write('two');
  const lists = watchLists();
  const { missing, restored } = await restart();
  expect({ missing, restored }).toEqual({ missing: 0, restored: [] });
  for (const list of lists) expect(list).not.toHaveBeenCalled();
  expect(await countQueuedRepairs(storage.kv)).toBe(0);
});

test('a missing copy that was written after the last checkpoint is found without listing the volume', async () => {
  const [volume] = volumes as [MemoryVolume];
  await startPositions().record();
  await write('one');
  const [{ address }] = (await volume.list({ limit: 1 })) as [BlockStat];
  await deleteBlock(volume, address);
  const lists = watchLists();
  await restart();
  for (const list of lists) expect(list).not.toHaveBeenCalled();
  const queued = await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record);
  expect(queued).toMatchObject([{ name: address.name, volumes: [volume.id] }]);
});

test('a block that no volume has is reported, as after all its volumes were restored from old copies', async () => {
  await write('one');
  const [{ address }] = (await (volumes[0] as MemoryVolume).list({ limit: 1 })) as [BlockStat];
  for (const volume of volumes) await deleteBlock(volume, address);
  const positions = startPositions();
  await positions.compareAll();
  await positions.round(signal);
  const queued = await Array.fromAsync(scanRepairQueue(storage.kv), ({ record }) => record);
  expect(queued).toMatchObject([{ name: address.name }]);
});

test('the same holds if the block was written after the last checkpoint', async () => {
  await startPositions().record();
  await write('one');
  const [{ address }] = (await (volumes[0] as MemoryVolume).list({ limit: 1 })) as [BlockStat];
  for (const volume of volumes) await deleteBlock(volume, address);
  await restart();
  expect(await countQueuedRepairs(storage.kv)).toBe(1);
});
