import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import type { Clock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { withDiskFaults } from '../disk/faults/faulty-disk.ts';
import { WatchedDisk } from '../disk/progress.ts';
import { isStillReadable } from './failures.ts';
import { withVolumeFaults } from './faults/faulty-volume.ts';
import { watchDiskOf } from './file/hung-disk.ts';
import { openFileVolume } from './file/open-file-volume.ts';
import { blockOf, storeId, Trial } from './file/trial.conformance.ts';
import { watchEngineOf } from './hung-engine.ts';
import { MemoryVolume } from './memory/memory-volume.ts';
import type { Volume } from './volume.ts';

type Faults = { readonly schedule: FaultSchedule; readonly clock: Clock };

async function onDisk({ schedule, clock }: Faults, passThreads = async () => {}): Promise<Volume> {
  const disk = withDiskFaults((await Trial.create()).memory, { schedule, clock });
  const watched = new WatchedDisk(disk, { clock, passThreads });
  return watchDiskOf(await openFileVolume({ disk: watched.disk, storeId, clock }), watched, clock);
}

const opens = {
  disk: onDisk,
  'disk without threads': (faults: Faults) => onDisk(faults, () => faults.clock.sleep(50_000)),
  'disk that takes small writes': async ({ schedule, clock }: Faults) => {
    const trial = await Trial.create();
    const volume = withVolumeFaults(await trial.open({}, clock), { schedule, clock });
    return watchDiskOf(volume, new WatchedDisk(trial.memory, { clock }), clock);
  },
  engine: async (faults: Faults) =>
    watchEngineOf(
      withVolumeFaults(new MemoryVolume({ ...faults, id: '0000000000000001' as VolumeId }), faults),
      faults.clock,
    ),
};

const loads = {
  idle: () => [],
  written: (volume: Volume) => [volume.put(blockOf(1))],
  read: (volume: Volume) => Array.from({ length: 20 }, () => volume.read(blockOf(0).address)),
};

const fails = ['ok', 'disk.io', 'mended', 'ok'];
const works = ['ok', 'mended', 'ok'];

test.each<[keyof typeof opens, keyof typeof loads, string, string[]]>([
  ['disk', 'written', 'sync:hang', fails],
  ['disk', 'read', 'read:hang', fails],
  ['disk', 'idle', 'write:hang', fails],
  ['disk', 'idle', 'write:error', fails],
  ['disk', 'idle', 'write:full', works],
  ['disk', 'written', 'sync:delay', works],
  ['disk', 'read', 'read:delay', works],
  ['disk without threads', 'written', 'sync:hang', works],
  ['disk that takes small writes', 'written', 'put:error', fails],
  ['engine', 'written', 'put:hang', fails],
  ['engine', 'written', 'put:error', fails],
  ['engine', 'written', 'put:delay', works],
  ['engine', 'written', 'put:full', works],
])('the checks of a %s that is %s, with the fault %s', async (kind, load, fault, expected) => {
  const time = new SimTime();
  const clock = time.clock();
  const schedule = new FaultSchedule({ seed: 1, rates: { [fault]: 1 }, minDelayMs: 12_000, maxDelayMs: 12_000 });
  const seen: string[] = [];
  const check = async (volume: Volume) => {
    const result = await volume.check().then(
      () => 'ok',
      ({ code }) => code,
    );
    if (result !== seen.at(-1)) seen.push(result);
    await clock.sleep(1_000);
  };
  const story = async () => {
    schedule.pause();
    const volume = await opens[kind]({ schedule, clock });
    await volume.put(blockOf(0));
    schedule.resume();
    const calls = Promise.allSettled(loads[load](volume));
    for (let second = 0; second < 60; second++) await check(volume);
    schedule.pause();
    schedule.release();
    await calls;
    await clock.sleep(5_000);
    // This check starts the probe whose result the next one reports.
    await Promise.allSettled([volume.check(), clock.sleep(1_000)]);
    seen.push('mended');
    await check(volume);
    await volume.close();
  };
  await time.run(story(), 600_000, 'the checks');
  expect(seen).toEqual(expected);
});

test.each(['open:error', 'read:error'])('a disk that takes no writes is not readable during %s', async (fault) => {
  const time = new SimTime();
  const clock = time.clock();
  const schedule = new FaultSchedule({ seed: 1, rates: { [fault]: 1 } });
  const failingWrites = new FaultSchedule({ seed: 1, rates: { 'write:error': 1 } });
  const story = async () => {
    const trial = await Trial.create();
    const readOnly = withDiskFaults(trial.memory, { schedule: failingWrites, clock });
    const watched = new WatchedDisk(withDiskFaults(readOnly, { schedule, clock }), { clock });
    const volume = await watchDiskOf(await trial.open({}, clock), watched, clock);
    expect(await volume.check().catch(isStillReadable)).toBe(false);
    schedule.pause();
    expect(await volume.check().catch(isStillReadable)).toBe(true);
    schedule.resume();
    expect(await volume.check().catch(isStillReadable)).toBe(false);
    await volume.close();
  };
  await time.run(story(), 600_000, 'the checks');
});
