import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { startPlacedStorage } from '../../../../test/support/placed-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { Jobs } from '../../../base/jobs/jobs.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { enqueueRepairs } from '../../catalog/repair-queue.ts';
import { repairRound } from '../../maintenance/repair.ts';
import { VolumeMonitor } from '../../maintenance/volume-monitor.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import { cannotWrite } from '../../volume/failures.ts';
import type { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import type { BlockStat } from '../../volume/volume.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { volumeService } from './volume-service.ts';

function serviceOf(memory: MemoryStorage) {
  const storage = { ...memory, layouts: memory.repair.layouts, objects: memory.context };
  const remove = async ({ entry }: RegisteredVolume) => memory.registry.delete(entry.id);
  const jobs = new Jobs(systemClock);
  const wakeRepair = () => void repairRound(storage, jobs, new AbortController().signal);
  const rule = { goneGraceMs: 600_000, silentGraceMs: 600_000 };
  const onLost = async () => undefined;
  const deps = {
    storage,
    volumeMonitor: new VolumeMonitor({ storage, log: silentLog, rule, onLayoutChange: wakeRepair, onLost }),
    jobs,
    wakeRepair,
    remove,
    positions: {},
    catalog: { readOnlyIssue: () => undefined },
    directory: { knownAtStart: [], opening: [] },
    garbageObstacle: () => undefined,
    observations: () => undefined,
    teamUsage: () => [],
    failingJobs: () => [],
  };
  return volumeService(deps as unknown as ServiceDependencies);
}

test('a drain ends although a block has no readable copy on any volume', async () => {
  const memory = await startMemoryStorage({ volumes: 4, bucketDefaults: { copies: 3 } });
  await memory.store.createBucket('models');
  await memory.store.put('models', 'lost', { body: bodyOf(Buffer.alloc(100_000)), headers: { metadata: {} } });
  const volumes = memory.registry.all().flatMap(({ volume }) => volume ?? []);
  const listed = await Promise.all(volumes.map((volume) => volume.list({ limit: 1 })));
  const [{ address }] = listed.flat() as [BlockStat];
  for (const volume of volumes) await deleteBlock(volume, address);
  await enqueueRepairs(memory.kv, [{ ...address, volumes: [] }], 0);

  const progress = await Array.fromAsync(serviceOf(memory).drainVolume({ volume: volumes[0]?.id ?? '' }));
  expect(progress.at(-1)).toMatchObject({ state: 'done' });
});

test('a volume is not drained if a bucket has too many copies for the other volumes', async () => {
  const memory = await startMemoryStorage({ volumes: 4, bucketDefaults: { copies: 3 } });
  await memory.store.createBucket('wide', { set: { copies: 4 } });
  const [leaving] = memory.registry.all() as [RegisteredVolume];
  const progress = await Array.fromAsync(serviceOf(memory).drainVolume({ volume: leaving.entry.id }));
  expect(JSON.stringify(progress.at(-1))).toContain('3 failure domains for the 4 copies of bucket wide');
  expect(leaving.entry.state).toBe('active');
});

test.each(['is offline', 'fails'])('a volume with the last copy is not forgotten while it %s', async (problem) => {
  const memory = await startMemoryStorage({ volumes: 2, bucketDefaults: { copies: 1, writeQuorum: 1 } });
  await memory.store.createBucket('models');
  await memory.store.put('models', 'only', { body: bodyOf(Buffer.alloc(10_000)), headers: { metadata: {} } });
  const leaving = memory.registry.all().find(({ volume }) => volume?.blocks === 1) as RegisteredVolume;
  leaving.entry = { ...leaving.entry, state: 'retired' };
  if (problem === 'fails') await leaving.volume?.close();
  else leaving.isOffline = true;
  const progress = await Array.fromAsync(serviceOf(memory).forgetVolume({ volume: leaving.entry.id }));
  expect(JSON.stringify(progress.at(-1))).toContain('1 object has blocks that no other volume has');
  expect(memory.registry.get(leaving.entry.id)).toBe(leaving);
});

test('the last volume of a zone is drained only with --force', async () => {
  const storage = await startPlacedStorage('xra yrb yrc yrd');
  const [{ entry }] = storage.registry.all() as [RegisteredVolume];
  const drain = (force: boolean) => Array.fromAsync(serviceOf(storage).drainVolume({ volume: entry.id, force }));
  expect((await drain(false)).at(-1)?.error).toContain('3 copies would survive the loss of 0 zones instead of 1');
  expect((await drain(true)).at(-1)).toMatchObject({ state: 'done' });
});

test('a volume is not forgotten while the only other copy of a block is known to be bad', async () => {
  const memory = await startMemoryStorage({ volumes: 3, bucketDefaults: { copies: 2 } });
  await memory.store.createBucket('models');
  await memory.store.put('models', 'only', { body: bodyOf(Buffer.alloc(10_000)), headers: { metadata: {} } });
  const holders = memory.registry.all().filter(({ volume }) => volume?.blocks === 1);
  const [leaving, other] = holders as [RegisteredVolume, RegisteredVolume];
  const [{ address }] = (await (other.volume as MemoryVolume).list({ limit: 1 })) as [BlockStat];
  (other.volume as MemoryVolume).corrupt(address, (stored) => stored.fill(7, 200, 210));
  await enqueueRepairs(memory.kv, [{ ...address, volumes: [other.entry.id] }], 0);
  leaving.entry = { ...leaving.entry, state: 'lost' };
  leaving.volume = undefined;
  const progress = await Array.fromAsync(serviceOf(memory).forgetVolume({ volume: leaving.entry.id }));
  expect(progress.at(-1)?.error).toContain('1 object has blocks that no other volume has');
});

test('a volume that takes no writes hands over its only copies when it is retired', async () => {
  const memory = await startMemoryStorage({ volumes: 2, bucketDefaults: { copies: 1, writeQuorum: 1 } });
  await memory.store.createBucket('models');
  await memory.store.put('models', 'only', { body: bodyOf(Buffer.alloc(10_000)), headers: { metadata: {} } });
  const leaving = memory.registry.all().find(({ volume }) => volume?.blocks === 1) as RegisteredVolume;
  leaving.isOffline = true;
  leaving.checkError = cannotWrite();
  await Array.fromAsync(serviceOf(memory).retireVolume({ volume: leaving.entry.id }));
  expect(memory.registry.all().find((other) => other !== leaving)?.volume?.blocks).toBe(1);
});
