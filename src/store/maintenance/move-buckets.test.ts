import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { type MemoryStorageOptions, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { noHeaders } from '../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { hourMs, KiB } from '../../base/units.ts';
import { parseCode } from '../../contracts/storage/erasure-code.ts';
import { placeBucket } from '../catalog/buckets.ts';
import { allVersions, versionCodec } from '../catalog/records/version.ts';
import { collectRecords } from '../catalog/stored.ts';
import { codedPlacement } from '../object/buckets.ts';
import { classWithCode } from '../replica/coded-classes.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { startMovers } from './move-buckets.ts';

/** Starts a store whose buckets are being converted. `onPut` gets the size of each fragment before it is written. */
async function start(sizes: Record<string, number>, options: Partial<MemoryStorageOptions> = {}) {
  const time = new SimTime();
  const clock = time.clock();
  const run = <T>(work: Promise<T>) => time.run(work, hourMs, 'the test');
  const hooks = { onPut: async (_bytes: number) => {} };
  const memory = await startMemoryStorage({
    ...options,
    volumes: 4,
    clock,
    bucketDefaults: { blockBytes: 256 * KiB },
    openVolume: async (id) => {
      const volume = new MemoryVolume({ id, clock });
      return wrapVolume(volume, {
        put: (block, call) => hooks.onPut(block.payloadBytes).then(() => volume.put(block, call)),
      });
    },
  });
  const { kv, store, context, repair } = memory;
  const classId = await run(classWithCode(kv, { code: parseCode('2+2') }, {}));
  const objects = Map.groupBy(Object.entries(sizes), ([key]) => key.split('/')[0] as string);
  for (const [bucket, ofBucket] of objects) {
    await run(store.createBucket(bucket));
    for (const [key, bytes] of ofBucket)
      await run(store.put(bucket, key, { body: bodyOf(seededRandom(bytes).bytes(bytes)), headers: noHeaders }));
    await run(placeBucket(kv, bucket, { placement: codedPlacement(classId), stamp: context.stamps.next().stamp }));
  }
  const facts = { isCoordinator: () => true, isCatalogOld: () => false };
  const runner = new JobRunner({ clock, log: silentLog, facts });
  startMovers({ ...memory, layouts: repair.layouts }, new Jobs(clock), runner);
  /** Resolves with the keys of the objects that are still not converted after this time. */
  const leftAfter = async (minutes: number) => {
    await run(clock.sleep(minutes * 60_000));
    const versions = await collectRecords(kv, versionCodec, allVersions);
    return versions.flatMap((version) => (version.classId === classId ? [] : version.key)).sort();
  };
  return { hooks, runner, leftAfter, context, store };
}

test('a block that is larger than the largest reservation of memory is converted', async () => {
  const { leftAfter } = await start({ 'models/large': 256 * KiB }, { memoryBytes: 128 * KiB });
  expect(await leftAfter(1)).toEqual([]);
});

test('an object that keeps failing is reported beside a longer move, and holds up no other object', async () => {
  const { hooks, runner, leftAfter } = await start({ 'models/bad': 2_000, 'models/good': 100, 'slow/large': 200_000 });
  const slow = Promise.withResolvers<void>();
  hooks.onPut = async (bytes) => {
    if (bytes > 10_000) await slow.promise;
    else if (bytes > 500) throw new CopysetError('disk.io', 'a bad sector');
  };
  expect(await leftAfter(4)).toEqual(['models/bad', 'slow/large']);
  const reason = expect.stringMatching(/copyset status.*s3:\/\/models\/models\/bad/);
  expect(runner.failing()).toContainEqual({
    name: 'object mover',
    subject: 'bucket models',
    code: 'write.not_durable',
    reason,
  });

  hooks.onPut = async () => {};
  slow.resolve();
  expect([await leftAfter(2), runner.failing()]).toEqual([[], []]);
});

test('the moves of many buckets share one limit', async () => {
  const { hooks, leftAfter, context } = await start(
    Object.fromEntries(Array.from({ length: 50 }, (_, at) => [`bucket${at}/key`, 1_000 + at])),
  );
  let [writing, most] = [0, 0];
  hooks.onPut = async () => {
    most = Math.max(most, ++writing);
    await context.clock.sleep(5_000);
    writing -= 1;
  };
  expect([await leftAfter(1), most]).toEqual([[], 32 * 4]);
});

test('a slow destination holds up no move to another', async () => {
  const slow = Array.from({ length: 50 }, (_, at) => [`slow/${at}`, 1_000 + at]);
  const { hooks, leftAfter, context, store } = await start(Object.fromEntries(slow));
  hooks.onPut = (bytes) => (bytes < 10_000 ? context.clock.sleep(20_000) : Promise.resolve());
  await leftAfter(0.1);
  await store.createBucket('unrelated');
  await store.put('unrelated', 'key', { body: bodyOf(seededRandom(1).bytes(100_000)), headers: noHeaders });
  const placement = { classId: 4, copies: 4, writeQuorum: 3 };
  await placeBucket(context.kv, 'unrelated', { placement, stamp: context.stamps.next().stamp });
  await leftAfter(0.1);
  expect(
    (await collectRecords(context.kv, versionCodec, allVersions)).filter(({ classId }) => classId === 4),
  ).toHaveLength(1);
});

test('a move rests after each block only while a client holds memory', async () => {
  const leftAfterAMinute = async (isBusy: boolean) => {
    const { hooks, leftAfter, context } = await start({ 'models/large': 100 * 256 * KiB });
    hooks.onPut = () => context.clock.sleep(300);
    using _request = isBusy ? await context.memory.acquire(1, {}) : undefined;
    return await leftAfter(1);
  };
  expect([await leftAfterAMinute(false), await leftAfterAMinute(true)]).toEqual([[], ['models/large']]);
});
