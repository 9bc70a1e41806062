import { expect, test } from 'vitest';
import { remedyByHand } from '../../../../test/support/advice.ts';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { Jobs } from '../../../base/jobs/jobs.ts';
import type { JobProgress, JournalStatus, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { countLost, LossSearch } from '../../maintenance/loss-search.ts';
import { setVolumeState } from '../../replica/change-volumes.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import { storeProblems } from './problems.ts';

test('missing and damaged journals are reported', async () => {
  const memory = await startMemoryStorage({ volumes: 3 });
  const storage = { ...memory, layouts: memory.repair.layouts };
  const journal = (volume: string, change: Partial<JournalStatus>): JournalStatus => {
    return { volume, path: `/${volume}`, state: 'ok', revision: 1, bytes: 1, ...change };
  };
  const found = 'log-000000000000001: unreadable bytes before 300; it cannot be repaired yet: no space left';
  const journals = [
    journal('a', {}),
    journal('b', { state: 'missing' }),
    journal('d', { state: 'failed', reason: 'no space left' }),
    journal('c', { damage: found }),
  ];
  const catalog = { revision: 1, incarnation: 'x', journals };
  expect(
    storeProblems({
      storage,
      lost: { blocks: 0, objects: 0, examples: [] },
      volumes: [],
      buckets: [],
      restored: [],
      catalog,
      readOnly: undefined,
      garbageObstacle: 'Reason.',
    }).map(({ message }) => message),
  ).toEqual([
    'Deleted data still occupies space. Reason.',
    'The journal on volume b is missing.',
    'The journal on volume d is failed: no space left',
    `The journal on volume c is damaged: ${found}`,
  ]);
});

test.each([
  [{ node: 'a' }, { kind: 'replace', ofNode: 'b' }, 'Put in a new disk'],
  [{ path: '/other' }, { kind: 'replace', ofNode: 'b' }, 'Put in a new disk'],
  [{}, { kind: 'scrub' }, 'To finish the replacement, run `copyset volume replace old` on b.'],
  [{}, { kind: 'replace', ofNode: 'a' }, 'To finish'],
  [{ state: 'full' }, { kind: 'replace', volume: 'old' }, 'still running'],
])('the advice for a lost volume depends on the other volume %j and the job %j', async (other, job, advice) => {
  const memory = await startMemoryStorage({ volumes: 3 });
  const place = { node: 'b', path: '/disk' };
  const problems = storeProblems({
    storage: { ...memory, layouts: memory.repair.layouts },
    lost: { blocks: 0, objects: 0, examples: [] },
    volumes: [
      { ...place, id: 'old', state: 'retired', isLost: true },
      { ...place, id: 'new', state: 'active', isLost: false, ...other },
    ] as VolumeStatus[],
    jobs: [job as JobProgress],
    buckets: [],
    restored: [],
    catalog: { revision: 1, incarnation: 'x', journals: [] },
    readOnly: undefined,
    garbageObstacle: undefined,
  });
  expect(problems.find(({ code }) => code === 'volume.lost')?.message).toContain(advice);
});

test('a bucket with more copies than there are failure domains is reported', async () => {
  const memory = await startMemoryStorage({ volumes: 4 });
  const { layouts } = memory.repair;
  await memory.store.createBucket('wide', { set: { copies: 4 } });
  const [lost] = memory.registry.all() as [RegisteredVolume];
  await setVolumeState(memory.kv, lost.entry.id, { state: 'lost', reason: 'test' });
  for (const classId of [3, 4]) await layouts.refresh(classId);
  const problems = storeProblems({
    storage: { ...memory, layouts },
    lost: { blocks: 0, objects: 0, examples: [] },
    volumes: [],
    buckets: await listBuckets(memory.kv),
    restored: [],
    catalog: { revision: 1, incarnation: 'x', journals: [] },
    readOnly: undefined,
    garbageObstacle: undefined,
  });
  expect(problems).toMatchObject([
    {
      code: 'volume.too_few',
      about: { buckets: ['wide'] },
      message: expect.stringContaining('Bucket wide: 4 copies need 4 failure domains, but there are 3'),
    },
  ]);
});

test('the search for lost data is a problem until it has ended', async () => {
  const memory = await startMemoryStorage({ volumes: 3 });
  const storage = { ...memory, layouts: memory.repair.layouts };
  await memory.store.createBucket('models', { set: { copies: 1, writeQuorum: 1 } });
  await storage.layouts.refresh(1);
  (memory.registry.all()[0] as RegisteredVolume).isOffline = true;
  // An earlier search is still running, as it would be in a large catalog.
  const [jobs, earlier] = [new Jobs(systemClock), Promise.withResolvers<void>()];
  jobs.start({ kind: 'loss-search', unit: 'records' }, () => earlier.promise);
  const search = new LossSearch(storage, jobs);
  const catalog = { revision: 1, incarnation: 'x', journals: [] };
  const others = { volumes: [], buckets: [], restored: [], catalog, readOnly: undefined, garbageObstacle: undefined };
  const status = async () => ({ issues: storeProblems({ storage, lost: await search.current(), ...others }) });
  await remedyByHand('data.searching', status, earlier.resolve);
});

test('a search that found no loss stays valid until another block is unreadable', async () => {
  const memory = await startMemoryStorage({ volumes: 3 });
  const storage = { ...memory, layouts: memory.repair.layouts };
  await memory.store.createBucket('models');
  const [jobs, slowSearch] = [new Jobs(systemClock), Promise.withResolvers<void>()];
  const search = new LossSearch(storage, jobs);
  const lostWith = (...unreadable: string[]) => {
    storage.unreadable.own = new Set(unreadable);
    return search.current();
  };
  expect(await lostWith('3 first', '3 second')).toMatchObject({ objects: 0 });
  jobs.start({ kind: 'loss-search', unit: 'records' }, () => slowSearch.promise);
  expect(await lostWith('3 first')).toMatchObject({ objects: 0 });
  expect(await lostWith('3 first', '3 third')).toBeUndefined();
  slowSearch.resolve();
});

test('a search does not overlook a loss because a report drops out while it runs', async () => {
  const memory = await startMemoryStorage({ volumes: 3 });
  const storage = { ...memory, layouts: memory.repair.layouts };
  await memory.store.createBucket('models');
  await memory.store.put('models', 'lost', { body: bodyOf(Buffer.alloc(10_000)), headers: { metadata: {} } });
  const blocks = await Array.fromAsync(memory.repair.inventory.scan({ from: 0, to: 1024 }));
  storage.unreadable.elsewhere = new Set(blocks.map(({ address }) => `3 ${address.name}`));
  const advance = () => {
    storage.unreadable.elsewhere = new Set();
  };
  expect(await countLost(storage, { advance })).toMatchObject({ objects: 1 });
});
