import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { withKvFaults } from '../../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import { VolumeMonitor } from '../../maintenance/volume-monitor.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import { sealBlock } from '../../volume/stored-form.ts';
import { volumeStatus } from './volume-status.ts';

test('a volume is full when no block fits, and stays so until there is space for two', async () => {
  const memory = await startMemoryStorage({ volumes: 3, bucketDefaults: { blockBytes: 1000 } });
  const storage = { ...memory, layouts: memory.repair.layouts, objects: memory.context };
  const rule = { goneGraceMs: 1_000, silentGraceMs: 1_000 };
  const volumeMonitor = new VolumeMonitor({
    storage,
    log: silentLog,
    rule,
    onLayoutChange: () => {},
    onLost: async () => {},
  });
  const [registered] = storage.registry.all() as [RegisteredVolume];
  const states: string[] = [];
  for (const freeBytes of [1000, 999, 1000, 1999, 2000, 1000]) {
    (registered.volume as MemoryVolume).setCapacity(freeBytes);
    states.push((await volumeStatus(storage, volumeMonitor, registered)).state);
  }
  expect(states).toEqual(['active', 'full', 'full', 'full', 'active', 'active']);

  registered.volume = undefined;
  await volumeStatus(storage, volumeMonitor, registered);
  expect(registered.isFull, 'a volume that does not answer').toBe(false);
});

test('a lost volume has a reason even if its loss cannot be recorded, and its index still counts', async () => {
  const schedule = new FaultSchedule({ seed: 1, rates: { 'commit:error': 1 } });
  schedule.pause();
  const kv = withKvFaults(new MemoryKv({ random: systemRandom }), { schedule, clock: systemClock });
  const memory = await startMemoryStorage({ volumes: 3, kv });
  const storage = { ...memory, layouts: memory.repair.layouts, objects: memory.context };
  const rule = { goneGraceMs: 0, silentGraceMs: 0 };
  const volumeMonitor = new VolumeMonitor({
    storage,
    log: silentLog,
    rule,
    onLayoutChange: () => {},
    onLost: async () => {},
  });
  const [registered] = storage.registry.all() as [RegisteredVolume];
  await registered.volume?.put(sealBlock([new Uint8Array(10)], 3));
  (registered.volume as MemoryVolume).fail(new CopysetError('volume.gone', 'the path leads nowhere'));
  schedule.resume();
  expect(await volumeStatus(storage, volumeMonitor, registered)).toMatchObject({
    state: 'gone',
    indexBytes: 80,
    reason: expect.stringContaining('when writes are accepted again'),
  });
});
