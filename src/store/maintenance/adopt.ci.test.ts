import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { silentLog } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import { newId } from '../../contracts/storage/ids.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { VolumeRegistry } from '../replica/volume-registry.ts';
import { openDirectory } from '../startup/directory/open-directory.ts';
import type { KnownVolume } from '../startup/directory/store-file.ts';
import { entryOf } from '../startup/prepare-store.ts';
import { withVolumeFaults } from '../volume/faults/faulty-volume.ts';
import { lockPath } from '../volume/file/paths.ts';
import type { Volume } from '../volume/volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { reopenVolumes } from './adopt.ts';
import { allDuties } from './duties.ts';
import { TakeBack } from './take-back.ts';

let path: string;

beforeEach(async () => {
  path = await mkdtemp(join(tmpdir(), 'copyset-adopt-'));
});

afterEach(() => rm(path, { recursive: true, force: true }));

/** A clock that runs ten times as fast. */
const hurried: Clock = {
  ...systemClock,
  sleep: (ms, options) => systemClock.sleep(ms / 10, options),
  timer: (ms, act) => systemClock.timer(ms / 10, act),
};

it('a volume that returns but hangs while it is closed is used again after a later round', async () => {
  const hang = Promise.withResolvers<void>();
  const slowToClose = (volume: Volume): Volume => ({
    ...withVolumeFaults(volume, { schedule: new FaultSchedule({ seed: 1 }), clock: systemClock }),
    close: () => hang.promise.then(() => volume.close()),
  });
  const shared = { clock: hurried, random: systemRandom, log: silentLog, meter: slowToClose };
  const directory = await openDirectory({ home: openOsDisk(path), path, initialVolumes: 1, ...shared });
  const [known] = directory.known as [KnownVolume];
  const registry = new VolumeRegistry();
  const registered = registry.set(entryOf(known, systemClock, {}), directory.volume(known.id));
  const round = (isGone: boolean) =>
    reopenVolumes(
      {
        storage: { registry },
        directory,
        clock: systemClock,
        duties: allDuties,
        positions: { opened: async () => {} },
      },
      () => isGone,
    );

  await expect(round(true)).rejects.toMatchObject({ code: 'timeout' });
  expect(registered.volume).toBeUndefined();
  expect(directory.isOpening(known.id)).toBe(true);
  hang.resolve();
  await expect.poll(() => round(false).then(() => registered.volume)).toBeDefined();
  await expect(registered.volume?.check()).resolves.toBeUndefined();
  await directory.close();
});

it('a lost volume that is back but fails its check is reported until it is forgotten', async () => {
  const check = () => Promise.reject(new CopysetError('disk.io', 'a bad sector'));
  const shared = { clock: systemClock, random: systemRandom, log: silentLog };
  const meter = (volume: Volume) => wrapVolume(volume, { check });
  const directory = await openDirectory({ home: openOsDisk(path), path, initialVolumes: 1, ...shared, meter });
  const [known] = directory.known as [KnownVolume];
  const memory = await startMemoryStorage({ volumes: 3 });
  memory.registry.set({ ...entryOf(known, systemClock, {}), state: 'lost', cause: 'offline' }, undefined);
  const storage = { ...memory, layouts: memory.repair.layouts };
  const positions = { forget: async () => {}, compare: async () => {} };
  const takeBack = new TakeBack({ storage, directory, positions, duties: allDuties, log: silentLog, onReturn() {} });
  const round = () => takeBack.round(new AbortController().signal);

  // The second round falls into the pause between two attempts.
  for (const _ of [1, 2]) await expect(round()).rejects.toThrow('is back, but cannot be used: a bad sector');
  memory.registry.delete(known.id);
  await round();
  await directory.close();
});

it.each([
  ['opens a retired volume that did not open at the start', false],
  ['leaves a retired volume closed that has failed its checks', true],
])('%s', async (_, isOffline) => {
  const shared = { clock: systemClock, random: systemRandom, log: silentLog };
  const directory = await openDirectory({ home: openOsDisk(path), path, initialVolumes: 1, ...shared });
  const [known] = directory.known as [KnownVolume];
  await directory.release(known.id);
  const registry = new VolumeRegistry();
  const registered = registry.set({ ...entryOf(known, systemClock), state: 'retired' }, undefined);
  registered.isOffline = isOffline;
  await reopenVolumes(
    { storage: { registry }, directory, clock: systemClock, duties: allDuties, positions: { opened: async () => {} } },
    () => false,
  );
  await directory.close();
  expect(registered.volume?.id).toBe(isOffline ? undefined : known.id);
});

it('tries a broken retired volume once a minute, and does not fail for one whose credentials are gone', async () => {
  const errors: string[] = [];
  const log = { ...silentLog, error: (message: string) => void errors.push(message) };
  const shared = { clock: systemClock, random: systemRandom, log };
  const directory = await openDirectory({ home: openOsDisk(path), path, initialVolumes: 1, ...shared });
  const [known] = directory.known as [KnownVolume];
  await directory.release(known.id);
  const lock = join(known.path, lockPath);
  await rm(lock, { force: true });
  await mkdir(lock);
  const registry = new VolumeRegistry();
  const retire = (volume: KnownVolume) =>
    registry.set({ ...entryOf(volume, systemClock), state: 'retired' }, undefined);
  const context = { storage: { registry }, directory, duties: allDuties, positions: { opened: async () => {} } };
  const roundAt = (ms: number) => reopenVolumes({ ...context, clock: { monotonicMs: () => ms } }, () => false);

  const broken = retire(known);
  for (const ms of [0, 1000, 2000]) await roundAt(ms);
  expect.soft(errors).toEqual(['Volume cannot be opened.']);
  await rm(lock, { recursive: true });
  retire({ id: newId(systemRandom), path: `s3://bucket/v?endpoint=http://127.0.0.1:1&credentials=${path}/gone` });
  try {
    await roundAt(60_000);
  } finally {
    await directory.close();
  }
  expect(broken.volume?.id).toBe(known.id);
});

it('waits for a storage engine that is not reachable', async () => {
  const credentials = join(path, 'credentials');
  await writeFile(credentials, 'aws_access_key_id = a\naws_secret_access_key = b\n');
  const shared = { clock: systemClock, random: systemRandom, log: silentLog };
  const directory = await openDirectory({ home: openOsDisk(path), path, initialVolumes: 1, ...shared });
  const url = `s3://bucket/volume?endpoint=http://127.0.0.1:1&credentials=${credentials}`;
  const registry = new VolumeRegistry();
  const registered = registry.set(entryOf({ id: newId(systemRandom), path: url }, systemClock, {}), undefined);
  await reopenVolumes(
    { storage: { registry }, directory, clock: systemClock, duties: allDuties, positions: { opened: async () => {} } },
    () => true,
  );
  expect(registered.volume).toBeUndefined();
  await directory.close();
});
