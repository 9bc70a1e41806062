import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { listBlocks } from '../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import { settlesWithin } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import { silentLog } from '../../base/observe/log.ts';
import { partitionOf } from '../../contracts/storage/block-name.ts';
import { bucketKey } from '../catalog/records/bucket.ts';
import { readSliceCount } from '../object/collect/slices.ts';
import { WriteSession } from '../object/content/write-session.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { Collection, type CollectionOptions, pauseAfterPass } from './collection.ts';
import { allDuties } from './duties.ts';

const minute = 60_000;

test('with the default period, garbage collection takes at most a tenth of the time unless space is needed', () => {
  expect(pauseAfterPass('normal', 1_000, 10 * minute)).toBe(10 * minute);
  expect(pauseAfterPass('normal', 30 * minute, 10 * minute)).toBe(270 * minute);
  expect(pauseAfterPass('urgent', 1_000, 10 * minute)).toBe(1_000);
});

test('a long pass is followed by a pause of six hours, unless the period is longer', () => {
  expect(pauseAfterPass('normal', 1440 * minute, 10 * minute)).toBe(360 * minute);
  expect(pauseAfterPass('normal', 1440 * minute, 600 * minute)).toBe(600 * minute);
});

test('a short period applies even after a pass that has waited for a paused node', () => {
  expect(pauseAfterPass('normal', 5_000, 100)).toBe(100);
});

/** Leaves 100 unreferenced blocks, lets ten periods pass, and returns what is left. */
function collectFor(options: Pick<CollectionOptions, 'duties' | 'minSlices' | 'maxBlocksPerSlice'>) {
  const time = new SimTime();
  const clock = time.clock();
  const history = async () => {
    const storage = await startMemoryStorage({ volumes: 3, clock, graceMs: 0 });
    const { blocks } = storage.context;
    const garbage = Array.from({ length: 100 }, (_, at) => blocks.seal([utf8(`${at}`)], 3));
    for (const block of garbage) await storage.registry.answering()[0]?.put(block);
    const deps = { storage: { ...storage, layouts: storage.repair.layouts }, jobs: new Jobs(clock), log: silentLog };
    const collection = new Collection({ ...deps, collectPeriodMs: minute, ...options });
    for (; time.nowMs < 10 * minute; await clock.sleep(collection.checkMs))
      await collection.round(new AbortController().signal);
    const quarters = new Set((await listBlocks(storage)).map(({ name }) => partitionOf(name) >> 8));
    return { slices: await readSliceCount(storage.kv), quartersWithGarbage: [...quarters] };
  };
  return time.run(history(), 20 * minute, 'collections');
}

test('a small store has one slice', async () => {
  expect(await collectFor({ duties: allDuties })).toEqual({ slices: 1, quartersWithGarbage: [] });
});

test('the slices double until none has too many blocks, and stay when the blocks are gone', async () => {
  expect(await collectFor({ duties: allDuties, maxBlocksPerSlice: 30 })).toEqual({
    slices: 4,
    quartersWithGarbage: [],
  });
});

test('a node collects only its own slices', async () => {
  const { quartersWithGarbage } = await collectFor({ duties: { ownSlices: () => [1, 3] }, minSlices: 4 });
  expect(quartersWithGarbage).toEqual([0, 2]);
});

test('rounds fail while the passes keep failing, and such passes do not wait for the period', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const history = async () => {
    const storage = await startMemoryStorage({ volumes: 3, clock });
    const deps = { storage: { ...storage, layouts: storage.repair.layouts }, jobs: new Jobs(clock), log: silentLog };
    const collection = new Collection({ ...deps, collectPeriodMs: 60 * minute, duties: allDuties });
    const key = bucketKey('damaged');
    const lastRoundAt = async (endMs: number) => {
      const { signal } = new AbortController();
      for (; time.nowMs < endMs; await clock.sleep(collection.checkMs))
        await collection.round(signal).catch(throwIfBug);
      return collection.round(signal);
    };
    await storage.kv.commit({ put: [{ key, value: Uint8Array.of(1) }] });
    await expect(lastRoundAt(3 * minute)).rejects.toMatchObject({ code: 'format.damaged' });
    await storage.kv.commit({ delete: [key] });
    await expect(lastRoundAt(5 * minute)).resolves.toBeUndefined();
  };
  await time.run(history(), 10 * minute, 'collections');
});

test('a pass that hangs can be watched, although the rounds go on', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const history = async () => {
    const storage = await startMemoryStorage({ volumes: 3, clock, graceMs: 0 });
    await storage.registry.answering()[0]?.put(storage.context.blocks.seal([utf8('garbage')], 3));
    await clock.sleep(minute);
    const upload = new WriteSession(storage.context, { classId: 3, quorum: 2 });
    await upload.write([utf8('unfinished')]);
    const deps = { storage: { ...storage, layouts: storage.repair.layouts }, jobs: new Jobs(clock), log: silentLog };
    const collection = new Collection({ ...deps, collectPeriodMs: minute, duties: allDuties });
    for (; time.nowMs < 10 * minute; await clock.sleep(minute)) await collection.round(new AbortController().signal);
    expect(await settlesWithin(collection.passEnded({}), minute, { clock })).toBe(false);
    expect(deps.jobs.advancedAtMs('collect')).toBeLessThan(5 * minute);
    upload.end();
    await collection.passEnded({});
  };
  await time.run(history(), 20 * minute, 'collections');
});

test('rounds fail while the passes keep leaving out the same online volume', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const history = async () => {
    const storage = await startMemoryStorage({ volumes: 3, clock });
    const deps = { storage: { ...storage, layouts: storage.repair.layouts }, jobs: new Jobs(clock), log: silentLog };
    const collection = new Collection({ ...deps, collectPeriodMs: minute, duties: allDuties });
    const { signal } = new AbortController();
    const roundAfterPass = async () => {
      await clock.sleep(minute);
      await collection.round(signal).catch(throwIfBug);
      await collection.passEnded({});
      await collection.round(signal);
    };
    const volume = storage.registry.answering()[0] as MemoryVolume;
    volume.fail(new CopysetError('timeout', 'slow listing'));
    await roundAfterPass();
    await expect(roundAfterPass()).rejects.toThrow(`volume ${volume.id} keeps its garbage: slow listing`);
    volume.fail(undefined);
    await roundAfterPass();
  };
  await time.run(history(), 10 * minute, 'collections');
});
