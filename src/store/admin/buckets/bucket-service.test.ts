import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { startPlacedStorage } from '../../../../test/support/placed-storage.ts';
import { noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { Jobs } from '../../../base/jobs/jobs.ts';
import { createObjectStore } from '../../object/object-store.ts';
import { changeVolumes } from '../../replica/change-volumes.ts';
import { classWithCode } from '../../replica/coded-classes.ts';
import { assembleStorage } from '../../startup/storage.ts';
import type { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import { bucketService } from './bucket-service.ts';

const prepareCode = () => expect.unreachable('these buckets have copies');

test('the size of a bucket is counted, or says how it is known', async () => {
  const memory = await startMemoryStorage({ volumes: 3 });
  const storage = { ...memory, layouts: memory.repair.layouts };
  const service = bucketService(
    { store: memory.store, storage, prepareCode, jobs: new Jobs(systemClock) },
    { maxCountedVersions: 2 },
  );
  const size = async (input = {}) => {
    const [{ objects, usedBytes, sizeIs } = {} as never] = await service.listBuckets(input);
    return [sizeIs, objects, usedBytes];
  };
  const put = (key: string) => memory.store.put('models', key, { body: bodyOf(Buffer.alloc(10)), headers: noHeaders });
  await memory.store.createBucket('models');
  await memory.collector.collect();
  expect(await size({ withoutCounting: true })).toEqual(['exact', 0, 0]);
  await put('a');
  expect(await size({ withoutCounting: true })).toEqual(['earlier', undefined, undefined]);
  expect(await size()).toEqual(['exact', 1, 10]);
  for (const key of ['b', 'c']) await put(key);
  expect(await size()).toEqual(['at least', 2, 20]);
  await memory.collector.collect();
  await put('d');
  expect(await size({ withoutCounting: true })).toEqual(['earlier', 3, 30]);
});

test('a large bucket is counted in the background, and again only when that count is old', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const work = async () => {
    const memory = await startMemoryStorage({ volumes: 3, clock });
    const service = bucketService({
      store: memory.store,
      storage: { ...memory, layouts: memory.repair.layouts },
      prepareCode,
      jobs: new Jobs(clock),
    });
    const sizeAfter = async (ms: number) => {
      await clock.sleep(ms);
      const [bucket] = await service.listBuckets({ countAtMost: 2 });
      return [bucket?.sizeIs, bucket?.objects];
    };
    const put = (key: string) => memory.store.put('models', key, { body: bodyOf(Buffer.alloc(1)), headers: noHeaders });
    await memory.store.createBucket('models');
    for (const key of 'abcd') await put(key);
    expect(await sizeAfter(0)).toEqual(['at least', 2]);
    expect(await sizeAfter(1_000)).toEqual(['earlier', 4]);
    await put('e');
    for (const ms of [1_000, 1_000, 30_000]) expect(await sizeAfter(ms)).toEqual(['earlier', 4]);
    expect(await sizeAfter(1_000)).toEqual(['earlier', 5]);
    for (const key of 'abcd') await memory.store.delete('models', key);
    expect(await sizeAfter(0)).toEqual(['exact', 1]);
  };
  await time.run(work(), 10 * 60_000, 'counting a bucket');
});

test('a conversion must fit together with those that run, and waits for space if it is forced', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const work = async () => {
    const memory = await startMemoryStorage({ volumes: 3, clock });
    const storage = { ...memory, layouts: memory.repair.layouts };
    const jobs = new Jobs(clock);
    const service = bucketService({ store: memory.store, storage, prepareCode, jobs });
    const setCapacity = (bytes: number) => {
      for (const volume of storage.registry.local()) (volume as MemoryVolume).setCapacity(bytes);
    };
    const place = async (bucket: string, force = false) =>
      (await Array.fromAsync(service.placeBucket({ bucket, placement: 'any', copies: 3, force }))).at(-1);
    const put = (bucket: string, key: string) =>
      storage.store.put(bucket, key, { body: bodyOf(Buffer.alloc(10_000, `${bucket}${key}`)), headers: noHeaders });
    for (const [bucket, objects] of Object.entries({ large: 60, small: 1 })) {
      await storage.store.createBucket(bucket, { set: { copies: 1, writeQuorum: 1 } });
      for (let at = 0; at < objects; at++) await put(bucket, `${at}`);
    }
    setCapacity(600_000);
    await expect(place('large')).rejects.toThrow('Bucket large would not fit');

    const forced = place('large', true);
    await clock.sleep(200_000);
    expect(jobs.running()).toMatchObject([{ waitsFor: expect.stringContaining('space on volume') }]);
    for (let at = 0; at < 10; at++) await put('large', `new ${at}`);
    setCapacity(850_000);
    await expect(place('small')).rejects.toThrow('Other conversions need');
    setCapacity(2 ** 30);
    expect(await forced).toMatchObject({ state: 'done', done: 600_000 });

    // A volume that reports no shortage, but refuses the blocks, ends the move after a while.
    await storage.store.createBucket('pair', { set: { copies: 2 } });
    await put('pair', 'key');
    const [refusing] = storage.registry.local() as [MemoryVolume];
    refusing.fail(new CopysetError('disk.full', 'the quota is used up'));
    expect((await place('pair', true))?.error).toMatch(/^No space on volume \w+ at memory:0\. .* up to 0\.1 GiB/);
    refusing.fail(undefined);
    expect(await place('pair')).toMatchObject({ state: 'done', done: 10_000 });
  };
  await time.run(work(), 10 * 60_000, 'a move without space');
});

test('a refusal names all risks, and a forced conversion that waits for space can be reversed', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const work = async () => {
    const memory = await startMemoryStorage({ volumes: 3, clock });
    const storage = { ...memory, layouts: memory.repair.layouts };
    const service = bucketService({ store: memory.store, storage, prepareCode, jobs: new Jobs(clock) });
    const place = async (copies: number, force = false) =>
      (await Array.fromAsync(service.placeBucket({ bucket: 'models', copies, force }))).at(-1);
    await storage.store.createBucket('models', { set: { copies: 3 } });
    await storage.store.put('models', 'key', { body: bodyOf(randomBytes(100_000)), headers: noHeaders });
    for (const volume of storage.registry.local()) (volume as MemoryVolume).setCapacity(110_000);
    await expect(place(2)).rejects.toThrow(/1 disk instead of 2.*would not fit/);
    const forced = place(2, true);
    await clock.sleep(20_000);
    expect(await place(3)).toMatchObject({ state: 'done' });
    await forced;
  };
  await time.run(work(), 60_000, 'a reversed conversion');
});

test('a write quorum is lowered only with --force', async () => {
  const storage = await startPlacedStorage('xra xra xra xra xra xra');
  const service = bucketService({ store: storage.store, storage, prepareCode, jobs: new Jobs(systemClock) });
  const [bucket, loss] = ['models', /no longer wait until 4 copies.*--force/];
  await service.createBucket({ bucket, copies: 4 });
  await service.setBucket({ bucket, writeQuorum: 4 });
  await expect(service.setBucket({ bucket, writeQuorum: 3 })).rejects.toThrow(loss);
  await expect(service.setBucket({ bucket, writeQuorum: 1 })).rejects.toThrow('must be 2 to 4');
  await expect(Array.fromAsync(service.placeBucket({ bucket, erasure: '3+3' }))).rejects.toThrow(loss);
  await Array.fromAsync(service.placeBucket({ bucket, copies: 5 }));
  expect(await service.listBuckets({})).toMatchObject([{ copies: 5, writeQuorum: 4 }]);
  expect(await service.setBucket({ bucket, writeQuorum: 3, force: true })).toMatchObject({ writeQuorum: 3 });
});

test('the command of a conversion can be repeated after a disk was lost', async () => {
  const memory = await startMemoryStorage({ volumes: 4 });
  const service = bucketService({
    store: memory.store,
    storage: { ...memory, layouts: memory.repair.layouts },
    prepareCode: async (wanted) => ({ classId: await classWithCode(memory.kv, wanted), usableBytes: 0 }),
    jobs: new Jobs(systemClock),
  });
  const convert = (bucket: string) => Array.fromAsync(service.placeBucket({ bucket, erasure: '2+2' }));
  for (const bucket of ['models', 'other']) await memory.store.createBucket(bucket);
  await convert('models');
  await changeVolumes(memory.kv, (volumes) => volumes.slice(0, 1).map((entry) => ({ ...entry, state: 'lost' })));
  expect((await convert('models')).at(-1)).toMatchObject({ state: 'done' });
  await expect(convert('other')).rejects.toThrow('needs 4 disks');
});

test.each([
  ['xra xrb xrc yrd yre yrf', { erasure: '4+2' }, '0 zones instead of 1'],
  ['xra xrb xsc xsd xte xtf', { erasure: '4+2' }, '1 rack instead of 2'],
  ['xra xra xrb xrb xrc xrc', { erasure: '3+3' }, '1 node instead of 2'],
  ['xra xra xra', { copies: 2 }, '1 disk instead of 2'],
])('on the disks %s, a change from three copies to %j needs --force', async (places, change, loss) => {
  const storage = await startPlacedStorage(places);
  const service = bucketService({
    store: storage.store,
    storage,
    prepareCode: async (wanted) => ({ classId: await classWithCode(storage.kv, wanted), usableBytes: 0 }),
    jobs: new Jobs(systemClock),
  });
  await storage.store.createBucket('models');
  const convert = (force: boolean) => Array.fromAsync(service.placeBucket({ bucket: 'models', ...change, force }));
  const before = await storage.kv.status();
  await expect(convert(false)).rejects.toThrow(`Bucket models would survive the loss of ${loss}. Nothing has changed`);
  expect(await storage.kv.status()).toEqual(before);
  for (const force of [true, false]) expect((await convert(force)).at(-1)).toMatchObject({ state: 'done' });
});

test('a node with a wrong clock neither creates nor removes a bucket', async () => {
  const memory = await startMemoryStorage({ volumes: 3 });
  await memory.store.createBucket('old');
  const { kv, clock, stamps, random, cache, blockMemory, bucketDefaults } = memory.context;
  const shared = { kv, clock, stamps, random, cache, blockMemory, bucketDefaults };
  const clockProblem = new CopysetError('not_serving', 'the clock is wrong');
  const { clientKv } = assembleStorage({
    ...shared,
    cluster: { clockProblem },
    memoryBytes: 2 ** 28,
    verifiedForMs: 0,
    onBadCopy: () => undefined,
    onFailure: () => undefined,
  });
  const store = createObjectStore({ ...memory.context, kv: clientKv });
  const storage = { ...memory, layouts: memory.repair.layouts };
  const service = bucketService({ store, storage, prepareCode, jobs: new Jobs(clock) });
  await expect(service.createBucket({ bucket: 'new' })).rejects.toBe(clockProblem);
  await expect(service.removeBucket({ bucket: 'old' })).rejects.toBe(clockProblem);
  expect(await service.listBuckets({})).toHaveLength(1);
});
