import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { findMissing } from '../../../test/support/compare-copies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { countQueuedRepairs } from '../catalog/repair-queue.ts';
import { type Copyset, copysetOfPartition } from '../layout/layout.ts';
import { withVolumeFaults } from '../volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { setVolumeState } from './change-volumes.ts';
import { movePartitions } from './move-partitions.ts';
import { scrubVolume } from './scrub.ts';
import { type RegisteredVolume, volumeTimeoutMs } from './volume-registry.ts';

/** A clock with timeouts of milliseconds. */
const hasty: Clock = {
  ...systemClock,
  sleep: (ms, options) => systemClock.sleep(Math.min(ms, ms / 1000 + 1), options),
  timer: (ms, act) => systemClock.timer(Math.min(ms, ms / 1000 + 1), act),
};

type Storage = MemoryStorage & { readonly schedule: FaultSchedule; readonly first: RegisteredVolume };

/** Four volumes; all calls to the first one hang. */
async function startStorage(objects: number): Promise<Storage> {
  const schedule = new FaultSchedule({ seed: 1, rates: { '*:hang': 1 } });
  schedule.pause();
  const storage = await startMemoryStorage({
    volumes: 4,
    clock: hasty,
    openVolume: async (id, index) => {
      const volume = new MemoryVolume({ id, clock: systemClock });
      return index === 0 ? withVolumeFaults(volume, { schedule, clock: systemClock }) : volume;
    },
  });
  await storage.store.createBucket('bucket');
  for (let at = 0; at < objects; at++)
    await storage.store.put('bucket', `object-${at}`, {
      body: bodyOf(Buffer.alloc(1000, at)),
      headers: { metadata: {} },
    });
  schedule.resume();
  const [first] = storage.registry.all() as [RegisteredVolume, ...RegisteredVolume[]];
  return { ...storage, schedule, first };
}

const read = async ({ store }: Storage, key: string) => readAll(await store.get('bucket', key));
const nothing = async () => undefined;

test('times out for all callers', async () => {
  const { repair, first } = await startStorage(1);
  const startedMs = performance.now();
  const { findings, cutShort } = await scrubVolume(
    repair,
    first.volume as NonNullable<RegisteredVolume['volume']>,
    nothing,
  );
  expect([findings, cutShort]).toEqual([[], expect.stringContaining(`did not finish within ${volumeTimeoutMs} ms`)]);
  expect(performance.now() - startedMs).toBeLessThan(volumeTimeoutMs / 10);
});

test('is avoided by reads; an object that is only there times out', async () => {
  const storage = await startStorage(20);
  for (let at = 0; at < 20; at++) expect(await read(storage, `object-${at}`)).toEqual(Buffer.alloc(1000, at));
  for (const registered of storage.registry.all()) if (registered !== storage.first) registered.volume = undefined;
  await expect(read(storage, 'object-0')).rejects.toMatchObject({ code: 'timeout' });
});

test('that is known not to answer is skipped: no repairs are queued, none of its moves finishes', async () => {
  const { repair, kv, registry, first } = await startStorage(20);
  first.isOffline = true;
  expect(await findMissing(repair)).toEqual([]);
  expect(await countQueuedRepairs(kv)).toBe(0);
  const leaving = registry.all()[3] as RegisteredVolume;
  await setVolumeState(kv, leaving.entry.id, { state: 'draining', reason: 'test' });
  leaving.entry = { ...leaving.entry, state: 'draining' };
  const itsMoves = async () => {
    const layout = await repair.layouts.refresh(3);
    const holdersOf = (partition: number, previous: Copyset) => [...previous, ...copysetOfPartition(layout, partition)];
    return [...layout.moving].filter((move) => holdersOf(...move).includes(first.entry.id));
  };
  const before = await itsMoves();
  expect(before).not.toEqual([]);
  await movePartitions(repair, nothing);
  expect(await itsMoves()).toEqual(before);
});

test('is used again when it answers', async () => {
  const { repair, schedule, first } = await startStorage(20);
  first.isOffline = true;
  schedule.pause();
  schedule.release();
  first.isOffline = false;
  expect(await findMissing(repair)).toEqual([]);
  const { cutShort } = await scrubVolume(repair, first.volume as NonNullable<RegisteredVolume['volume']>, nothing);
  expect(cutShort).toBeUndefined();
});
