import { beforeEach, expect, test } from 'vitest';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { seededRandom } from '../../base/random.ts';
import { newId, type VolumeId } from '../../contracts/storage/ids.ts';
import { readPlacement } from '../catalog/placement.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { withKvFaults } from '../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { type OpenVolume, registerVolume } from './change-volumes.ts';

let schedule: FaultSchedule;
let storage: MemoryStorage;
let added: OpenVolume;

beforeEach(async () => {
  schedule = new FaultSchedule({ seed: 1 });
  const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule, clock: systemClock });
  storage = await startMemoryStorage({ volumes: 3, kv });
  const like = storage.registry.all()[0]?.entry as VolumeEntry;
  const id = newId(seededRandom(2)) as VolumeId;
  added = { entry: { ...like, id, path: '/another' }, volume: new MemoryVolume({ id, clock: systemClock }) };
});

const register = () => registerVolume({ kv: storage.kv, registry: storage.registry }, added);
const isMember = () => storage.registry.get(added.entry.id) !== undefined;

async function isRegistered(): Promise<boolean> {
  return (await readPlacement(storage.kv)).volumes.some(({ record }) => record.id === added.entry.id);
}

test('a volume that could not be registered is not a member and can be added again', async () => {
  schedule.force('commit', 'error');
  await expect(register()).rejects.toMatchObject({ code: 'kv.unreachable' });
  expect([isMember(), await isRegistered()]).toEqual([false, false]);
  expect((await register()).volume).toBe(added.volume);
  expect([isMember(), await isRegistered()]).toEqual([true, true]);
});

test('a previously registered volume is reset to its entry in the catalog', async () => {
  await register();
  const { entry, volume } = added;
  schedule.force('commit', 'error');
  const moved = { entry: { ...entry, path: '/moved' }, volume };
  await expect(registerVolume({ kv: storage.kv, registry: storage.registry }, moved)).rejects.toThrow();
  expect(storage.registry.get(entry.id)).toMatchObject({ entry: { path: '/another' }, volume });
});

test('a volume stays a member if the failed registration took effect', async () => {
  schedule.force('commit', 'unknown');
  await expect(register()).rejects.toMatchObject({ code: 'kv.unknown_outcome' });
  expect([isMember(), await isRegistered()]).toEqual([true, true]);
});

test('a volume stays a member if the outcome is unknown', async () => {
  for (let nth = 1; nth <= 16; nth++) schedule.force('range', 'error', nth);
  await expect(register()).rejects.toThrow();
  expect(isMember()).toBe(true);
});
