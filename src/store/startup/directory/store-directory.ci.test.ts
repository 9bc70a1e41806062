import { spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, open as openFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { addSparseBlocks } from '../../../../test/support/sparse-volume.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import type { InitialVolumes } from '../../../contracts/options/initial-volumes.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { withVolumeFaults } from '../../volume/faults/faulty-volume.ts';
import type { Volume } from '../../volume/volume.ts';
import { openDirectory, readStoreDirectory } from './open-directory.ts';
import { loadRootKey } from './root-key.ts';
import type { StoreDirectory } from './store-directory.ts';
import type { KnownVolume } from './store-file.ts';

let path: string;

beforeEach(async () => {
  path = await mkdtemp(join(tmpdir(), 'copyset-directory-'));
});

afterEach(() => rm(path, { recursive: true, force: true }));

type Meter = (volume: Volume) => Volume;

function open(
  initialVolumes: InitialVolumes = 3,
  call: CallOptions = {},
  meter: Meter = (volume) => volume,
): Promise<StoreDirectory> {
  const shared = { clock: systemClock, random: systemRandom, log: silentLog, meter };
  return openDirectory({ home: openOsDisk(path), path, initialVolumes, ...shared }, call);
}

async function identityOf(directory: StoreDirectory) {
  await directory.close();
  return { storeId: directory.storeId, ids: directory.known.map(({ id }) => id).toSorted() };
}

describe('a data directory', () => {
  it('creates its volumes once and finds them again', async () => {
    const first = await identityOf(await open());
    expect(first.ids).toHaveLength(3);
    const again = await open(8);
    await again.markInitialised();
    expect((await identityOf(again)).ids).toHaveLength(8);
    expect((await identityOf(await open(12))).ids).toHaveLength(8);
  });

  it.each(['lost', 'damaged'])('finds the volumes by their identity files if its own file is %s', async (how) => {
    const before = await identityOf(await open());
    if (how === 'lost') await rm(join(path, 'store.json'));
    else await writeFile(join(path, 'store.json'), '{"format":1,"storeId":');
    expect(await identityOf(await open())).toEqual(before);
  });

  it('is restored from the configured volumes if all of them are there', async () => {
    const places = ['a', 'b'].map((name) => ({ path: join(path, 'disks', name) }));
    const before = await identityOf(await open(places));
    for (const place of places) {
      await mkdir(join(place.path, 'journal'), { recursive: true });
      await writeFile(join(place.path, 'journal', 'log'), '');
    }
    await rm(join(path, 'store.json'));
    const restored = await open(places);
    expect(restored.initialised).toBe(true);
    await restored.markInitialised();
    await restored.recordCatalog('postgres://elsewhere');
    expect(await identityOf(restored)).toEqual(before);

    await rm(join(path, 'store.json'));
    await expect(open(places), 'with outdated journals').rejects.toMatchObject({ code: 'precondition_failed' });
    const back = await readStoreDirectory(
      { home: openOsDisk(path), path, clock: systemClock, random: systemRandom, log: silentLog },
      places.map((place) => place.path),
    );
    await back.recordCatalog(undefined);

    await rm(join(path, 'disks', 'a'), { recursive: true });
    expect(await identityOf(await open(places))).toEqual(before);
    await rm(join(path, 'store.json'));
    await expect(open(places)).rejects.toMatchObject({ code: 'volume.foreign' });
  });

  it('does not become a new store if its own file is damaged and no volumes are found', async () => {
    await identityOf(await open([{ path: join(path, 'disk') }]));
    await writeFile(join(path, 'store.json'), '');
    await expect(open()).rejects.toThrow('no volumes were found');
  });

  it('can be moved', async () => {
    const before = await identityOf(await open());
    const moved = `${path}-moved`;
    await rename(path, moved);
    path = moved;
    const directory = await open();
    expect(directory.known.every((volume) => volume.path.startsWith(`${moved}/volumes/`))).toBe(true);
    expect(directory.known.every(({ id }) => directory.volume(id) !== undefined)).toBe(true);
    expect(await identityOf(directory)).toEqual(before);
  });

  it('keeps all volumes that are added and removed at the same time', async () => {
    const directory = await open();
    await directory.markInitialised();
    const [first, second] = directory.known as [KnownVolume, KnownVolume];
    const [a, b] = await Promise.all([
      directory.make(join(path, 'a')),
      directory.make(join(path, 'b')),
      directory.forget(first.id),
      directory.forget(second.id),
    ]);
    const { ids } = await identityOf(directory);
    expect(ids).toHaveLength(3);
    expect(ids).toEqual(expect.arrayContaining([a.id, b.id]));
    expect((await identityOf(await open())).ids).toEqual(ids);
  });

  it('finds both disks after their mount points were exchanged and one of them was added again', async () => {
    const directory = await open();
    await directory.markInitialised();
    const [first, second] = directory.known as [KnownVolume, KnownVolume];
    await rename(first.path, `${first.path}-away`);
    await rename(second.path, first.path);
    await rename(`${first.path}-away`, second.path);
    await directory.makeOrRegister(first.path);
    await directory.close();
    const again = await open();
    expect(again.volume(first.id)).toBeDefined();
    expect(again.volume(second.id)).toBeDefined();
    await again.close();
  });

  it('rejects a newer file format and changes nothing', async () => {
    await identityOf(await open());
    await writeFile(
      join(path, 'store.json'),
      '{"format":99,"storeId":"0011223344556677","initialised":true,"volumes":[]}',
    );
    await expect(open()).rejects.toMatchObject({ code: 'format.unknown_version' });
  });

  it('rejects volumes of different stores', async () => {
    await identityOf(await open());
    await rm(join(path, 'store.json'));
    const other = await mkdtemp(join(tmpdir(), 'copyset-other-'));
    const shared = { clock: systemClock, random: systemRandom, log: silentLog };
    const foreign = await openDirectory({ home: openOsDisk(other), path: other, initialVolumes: 1, ...shared });
    await foreign.close();
    await rm(join(path, 'volumes/v1'), { recursive: true });
    await rename(join(other, 'volumes/v1'), join(path, 'volumes/v1'));
    await expect(open()).rejects.toMatchObject({ code: 'volume.foreign' });
    await rm(other, { recursive: true });
  });
});

describe('a data directory with a hanging volume', () => {
  let identity: string;

  beforeEach(async () => {
    const made = await open();
    await made.markInitialised();
    await made.close();
    identity = join(path, 'volumes/v2/identity.json');
    await rename(identity, `${identity}-kept`);
    expect(spawnSync('mkfifo', [identity]).status).toBe(0); // a reader waits until there is a writer
  });

  /** Makes the volume respond again. */
  async function goOn(): Promise<void> {
    const pipe = await openFile(identity, 'r+'); // unlike 'w', this mode does not wait for a reader
    await rename(`${identity}-kept`, identity);
    await pipe.close();
  }

  it('opens without it after a short time, and uses it when it responds', async () => {
    const sinceMs = performance.now();
    const directory = await open();
    expect(performance.now() - sinceMs).toBeLessThan(5_000);
    const hung = directory.known.find((volume) => volume.path.endsWith('v2')) as KnownVolume;
    expect(directory.known.filter(({ id }) => directory.volume(id) === undefined)).toEqual([hung]);
    expect(directory.isOpening(hung.id)).toBe(true);
    await goOn();
    await expect.poll(() => directory.open(hung)).toBeDefined();
    await directory.close();
  });

  it('reports where it hangs if it has to search for its volumes', async () => {
    await rm(join(path, 'store.json'));
    await expect(open()).rejects.toMatchObject({ code: 'timeout', message: expect.stringContaining('volumes/v2') });
    await goOn();
    const again = await open();
    expect(again.known).toHaveLength(3);
    await again.close();
  });

  it('can be cancelled, and leaves nothing open', async () => {
    const stop = new AbortController();
    const opening = open(3, stop);
    await systemClock.sleep(200);
    stop.abort();
    await expect(opening).rejects.toMatchObject({ code: 'request.aborted' });
    await goOn();
    const again = await vi.waitFor(() => open(), { timeout: 30_000, interval: 200 }); // files close in the background
    expect(again.known.every(({ id }) => again.volume(id) !== undefined)).toBe(true);
    await again.close();
  });
});

describe('a closed volume that hangs', () => {
  const hang = Promise.withResolvers<void>();
  const slowToClose = (volume: Volume): Volume => ({
    ...withVolumeFaults(volume, { schedule: new FaultSchedule({ seed: 1 }), clock: systemClock }),
    close: () => hang.promise.then(() => volume.close()),
  });

  it('is opened again when it is closed, and is not reported as locked by another process', async () => {
    const directory = await open(1, {}, slowToClose);
    const [known] = directory.known as [KnownVolume];
    const releasing = directory.release(known.id);
    expect(directory.isOpening(known.id)).toBe(true);
    const opening = directory.open(known);
    await systemClock.sleep(50);
    expect(directory.volume(known.id)).toBeUndefined();
    hang.resolve();
    await releasing;
    expect(await opening).toBe(directory.volume(known.id));
    await expect(directory.volume(known.id)?.check()).resolves.toBeUndefined();
    expect(directory.isOpening(known.id)).toBe(false);
    await directory.close();
  });
});

describe('the root key', () => {
  const random = systemRandom;

  it('is random, created once, and readable only for the owner', async () => {
    const options = { home: openOsDisk(path), volumes: [], random, log: silentLog };
    const key = await loadRootKey(options);
    expect(key.accessKeyId).toMatch(/^[A-Z2-7]{20}$/);
    expect(key.secretAccessKey).toMatch(/^[0-9a-f]{40}$/);
    expect((await stat(join(path, 'root-key.json'))).mode & 0o777).toBe(0o600);
    expect(await loadRootKey(options)).toEqual(key);
  });

  it('is not replaced if it is damaged', async () => {
    await writeFile(join(path, 'root-key.json'), '{}');
    const options = { home: openOsDisk(path), volumes: [], random, log: silentLog };
    await expect(loadRootKey(options)).rejects.toMatchObject({ code: 'format.damaged' });
  });
});

it('a start waits beyond its timeout for a disk that is reading its index', async () => {
  const first = await open(1);
  const [known] = first.known as [KnownVolume];
  await first.close();
  await addSparseBlocks(known.path, { blocks: 60_000, blocksPerSegment: 2_000, classId: 3 });
  const timeouts = new Set<() => void>();
  const timer = (_: number, act: () => void) => {
    timeouts.add(act);
    return () => timeouts.delete(act);
  };
  // All timeouts expire when the log says that the volume is being opened.
  const info = () => {
    for (const expire of timeouts) expire();
  };
  const shared = { clock: { ...systemClock, timer }, random: systemRandom, log: { ...silentLog, info } };
  const directory = await openDirectory({ home: openOsDisk(path), path, initialVolumes: 1, ...shared });
  expect(directory.volume(known.id)?.blocks).toBe(60_000);
  await directory.close();
});
