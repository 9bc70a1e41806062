/** The work that searches, repairs and samples do in a store with more objects than one of their steps takes. */
import { expect, test, vi } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { hex8, utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { Jobs, type JobWork } from '../../../src/base/jobs/jobs.ts';
import type { BlockAddress } from '../../../src/contracts/storage/block-address.ts';
import type { BlockName } from '../../../src/contracts/storage/block-name.ts';
import { refuseOnlyCopies } from '../../../src/store/admin/volumes/only-copies.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import {
  allVersions,
  bucketOfVersion,
  versionCodec,
  versionKey,
  versionsOf,
} from '../../../src/store/catalog/records/version.ts';
import { countQueuedRepairs, enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { firstRecord } from '../../../src/store/catalog/stored.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { copysetOf } from '../../../src/store/layout/layout.ts';
import { findDoubtful } from '../../../src/store/maintenance/check-contents.ts';
import { countLost, LossSearch } from '../../../src/store/maintenance/loss-search.ts';
import { repairAll, repairRound } from '../../../src/store/maintenance/repair.ts';
import { estimateSizes } from '../../../src/store/replica/partition-sizes.ts';
import { setOffline } from '../../../src/store/replica/volume-registry.ts';
import { hasCopies } from '../../../src/store/volume/has-copies.ts';
import { sealBlock, sealNamed } from '../../../src/store/volume/stored-form.ts';
import { wrapVolume } from '../../../src/store/volume/wrap-volume.ts';
import { deleteBlock } from '../../support/delete-block.ts';
import { putRecords } from '../../support/many-records.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { putBlock } from '../../support/replicated-blocks.ts';

const objects = 1_600;

/** Each page of objects takes a minute. `hooks.beforePage` gets the number of the page, counted over all searches. */
async function start() {
  const counts = { pages: 0, calls: 0, asked: new Set<string>() };
  const clock = { ...systemClock, monotonicMs: () => counts.pages * 61_000 };
  const memory = await startMemoryStorage({ volumes: 30, clock });
  const storage = { ...memory, layouts: memory.repair.layouts };
  const { kv, registry } = storage;
  await storage.store.createBucket('models');
  const blocks = [await putBlock(storage, 'models', 'template')];
  const template = present(await firstRecord(kv, versionCodec, allVersions), 'the template');
  const layout = await storage.layouts.current(3);
  const holders = ({ name }: BlockAddress) =>
    copysetOf(layout, name).map((id) => present(registry.get(id), 'a holder'));
  for (let at = 1; at < objects; at++) {
    const block = sealBlock([utf8(hex8(at))], 3);
    for (const { volume } of holders(block.address)) await volume?.put(block);
    blocks.push(block.address);
  }
  const puts = blocks.slice(1).map(({ name }, at) => {
    const record = { ...template.record, key: hex8(at), bytes: 8, blocks: [{ name, bytes: 8 }] };
    return { key: versionKey(bucketOfVersion(template.key), record), value: versionCodec.encode(record) };
  });
  await putRecords(kv, puts);
  const count = <T>(addresses: readonly BlockAddress[], answer: T) => {
    counts.calls += 1;
    for (const { name } of addresses) counts.asked.add(name);
    return answer;
  };
  for (const registered of registry.all()) {
    const volume = present(registered.volume, 'an open volume');
    registered.volume = wrapVolume(volume, {
      stat: (address, call) => count([address], volume.stat(address, call)),
      hasCopies: (addresses, call) => count(addresses, hasCopies(volume, addresses, call)),
    });
  }
  const hooks: { beforePage?: (page: number) => unknown } = {};
  const range = kv.range.bind(kv);
  kv.range = async (query, call) => {
    if (query.from[0] === allVersions.from[0]) {
      counts.pages += 1;
      await hooks.beforePage?.(counts.pages);
    }
    return await range(query, call);
  };
  const jobs = new Jobs(clock);
  const run = (work: JobWork) => jobs.finished(jobs.start({ kind: 'repair', unit: 'blocks' }, work));
  /** Takes one copyset offline, and returns the blocks that are lost with it. */
  const loseCopyset = () => {
    for (const holder of holders(blocks[1] as BlockAddress)) holder.isOffline = true;
    return blocks.filter((block) => holders(block).every(({ isOffline }) => isOffline));
  };
  return { storage, blocks, holders, counts, hooks, jobs, run, loseCopyset };
}

function failAt(failing: number, code: 'timeout' | 'closed') {
  return (page: number) => {
    if (page === failing) throw new CopysetError(code, 'interrupted');
  };
}

const patiently = { timeout: 60_000 };

test('the search for lost data asks only about the partitions at risk, and survives a failed page', async () => {
  const { storage, counts, hooks, loseCopyset } = await start();
  const lost = loseCopyset();
  hooks.beforePage = failAt(2, 'timeout');
  expect(await countLost(storage, {})).toMatchObject({ objects: lost.length });
  expect(counts.asked).toEqual(new Set(lost.map(({ name }) => name)));
});

test('the search continues when an unrelated volume leaves', async () => {
  const { storage, blocks, holders, counts, hooks, jobs, loseCopyset } = await start();
  const lost = loseCopyset();
  const remaining = blocks.map((block) => holders(block).filter(({ isOffline }) => !isOffline));
  const needed = remaining.filter(({ length }) => length === 1).flat();
  const unrelated = storage.registry.all().find((each) => !each.isOffline && !needed.includes(each));
  hooks.beforePage = (page) => {
    present(unrelated, 'an unrelated volume').isOffline = page >= 3;
  };
  const search = new LossSearch(storage, jobs);
  expect(await vi.waitUntil(() => search.current(), patiently)).toMatchObject({ objects: lost.length });
  expect(counts.pages).toBe(5);
});

test.each(['a restart', 'a failure'])('after %s, the search believes nothing from an earlier outage', async (cause) => {
  const { storage, holders, hooks, jobs, loseCopyset } = await start();
  const lost = loseCopyset();
  const earlier = new LossSearch(storage, jobs);
  hooks.beforePage = failAt(3, 'closed');
  expect(await earlier.current()).toBeUndefined();
  await expect.poll(() => jobs.running(), patiently).toEqual([]);
  expect(earlier.failure?.code).toBe('closed');
  for (const holder of holders(lost[0] as BlockAddress)) setOffline(holder, false);
  await storage.kv.commit({ put: [await copyOf(storage.kv, hex8(0), '!')] });
  loseCopyset();
  const search = cause === 'a restart' ? new LossSearch(storage, jobs) : earlier;
  expect(await vi.waitUntil(() => search.current(), patiently)).toMatchObject({ objects: lost.length + 1 });
  expect(search.failure).toBeUndefined();
});

test('an unreadable block starts a search only if the last collection cannot tell that it is garbage', async () => {
  const { storage, blocks, holders, counts, jobs, run } = await start();
  const [garbage, needed] = blocks as [BlockAddress, BlockAddress];
  const version = await copyOf(storage.kv, 'template', 'late');
  await storage.store.delete('models', 'template');
  await vi.waitUntil(async () => (await storage.collector.collect()).trashed > 0, patiently);
  const search = new LossSearch(storage, jobs);
  const lose = async (block: BlockAddress) => {
    for (const { volume } of holders(block)) await deleteBlock(present(volume, 'a volume'), block);
    await enqueueRepairs(storage.kv, [{ ...block, volumes: holders(block).map(({ entry }) => entry.id) }], 0);
    await run(async (job) => void (await repairAll(storage, job)));
    return await vi.waitUntil(() => search.current(), patiently);
  };
  const { pages } = counts;
  expect(await lose(garbage)).toMatchObject({ objects: 0 });
  expect(counts.pages).toBe(pages);
  // A slow upload commits the block, and repair has not looked at it again.
  await storage.kv.commit({ put: [version] });
  expect(await vi.waitUntil(() => search.current(), patiently)).toMatchObject({ objects: 1 });
  expect(await lose(needed)).toMatchObject({ objects: 2 });
});

test('garbage does not hide the objects of volumes that are away', async () => {
  const { storage, jobs, loseCopyset } = await start();
  const lost = loseCopyset();
  storage.unreadable.elsewhere = new Set([`3 ${hex8(0)}`]);
  const search = new LossSearch(storage, jobs, async (blocks) => [...blocks]);
  expect(await vi.waitUntil(() => search.current(), patiently)).toMatchObject({ objects: lost.length });
});

test('a search stops when the risk has ended', async () => {
  const { storage, counts, hooks, jobs } = await start();
  storage.unreadable.elsewhere = new Set([`3 ${hex8(0)}`]);
  const search = new LossSearch(storage, jobs);
  hooks.beforePage = async () => {
    storage.unreadable.elsewhere = new Set();
    await search.current();
  };
  await search.current();
  await expect.poll(() => jobs.running(), patiently).toEqual([]);
  expect(counts.pages).toBe(1);
});

/** Returns the entry of a copy of the object, and the catalog key of its source. */
async function copyOf(kv: Kv, from: string, to: string) {
  const { id } = (await findBucket(kv, 'models')).record;
  const source = present(await firstRecord(kv, versionCodec, versionsOf(id, from)), 'the source');
  const record = { ...source.record, key: to };
  return { key: versionKey(id, record), value: versionCodec.encode(record), source: source.key };
}

/** One holder of the object with this number is dead. `spoil` queues its other copies as bad. */
async function startForgetting(object: number) {
  const site = await start();
  const block = site.blocks[object + 1] as BlockAddress;
  const others = site.holders(block);
  const removal = { volumes: others.splice(0, 1), subject: 'the disk', remedy: 'wait' };
  for (const dead of removal.volumes) dead.isOffline = true;
  const spoil = () => enqueueRepairs(site.storage.kv, [{ ...block, volumes: others.map(({ entry }) => entry.id) }], 0);
  return { ...site, spoil, forget: () => site.run((job) => refuseOnlyCopies(site.storage, removal, job)) };
}

const lastCopy = '1 object has blocks that no other volume has';

test('forgetting a dead disk asks in batches, and believes nothing from an interrupted check', async () => {
  const { counts, hooks, spoil, forget } = await startForgetting(0);
  hooks.beforePage = failAt(3, 'closed');
  await expect(forget()).rejects.toThrow('interrupted');
  await spoil();
  counts.calls = 0;
  await expect(forget()).rejects.toThrow(lastCopy);
  expect(counts.calls).toBeLessThan(objects / 8);
});

test.each([0, 1_500])('forgetting notices that object %i loses its other copies during the check', async (object) => {
  const { hooks, spoil, forget } = await startForgetting(object);
  hooks.beforePage = (page) => page === 2 && spoil();
  await expect(forget()).rejects.toThrow(lastCopy);
});

test('forgetting finds an object that is renamed during the check', async () => {
  const { storage, hooks, spoil, forget } = await startForgetting(1_500);
  await spoil();
  const copy = await copyOf(storage.kv, hex8(1_500), '!');
  hooks.beforePage = (page) => page === 3 && storage.kv.commit({ put: [copy], delete: [copy.source] });
  await expect(forget()).rejects.toThrow(lastCopy);
});

test('repair ends its rest when a block with a single copy joins a long queue', async () => {
  const { storage, blocks, holders, counts, jobs } = await start();
  const block = blocks[0] as BlockAddress;
  const lacking = holders(block).slice(0, 2);
  present(lacking[0], 'a holder').isOffline = true;
  const volumes = lacking.map(({ entry }) => entry.id);
  const missed = blocks.map(({ name }) => (block.name.slice(0, 4) + name.slice(4)) as BlockName);
  const entries = missed.map((name) => ({ name, classId: 3, volumes: volumes.slice(0, 1) }));
  await enqueueRepairs(storage.kv, entries, 0);
  await storage.layouts.refreshAll();
  const range = storage.kv.range.bind(storage.kv);
  storage.kv.range = (query, call) => {
    counts.pages += 1;
    return range(query, call);
  };
  let pauses = 0;
  vi.spyOn(storage.repair.clock, 'sleep').mockImplementation(async () => {
    counts.pages += 1;
    await enqueueRepairs(storage.kv, [{ ...block, volumes: volumes.slice(0, ++pauses) }], 0);
  });
  await repairRound(storage, jobs, new AbortController().signal);
  expect(pauses).toBe(2);
});

test('repair works on more blocks at once when more disks lack them', async () => {
  const { storage, blocks, holders, run } = await start();
  for (const block of blocks.slice(0, 400)) {
    const volume = present(holders(block)[0]?.volume, 'a holder');
    await deleteBlock(volume, block);
    await enqueueRepairs(storage.kv, [{ ...block, volumes: [volume.id] }], 0);
  }
  const gate = Promise.withResolvers<void>();
  let writes = 0;
  for (const volume of storage.registry.answering()) {
    const put = volume.put.bind(volume);
    volume.put = (block, call) => {
      writes += 1;
      return gate.promise.then(() => put(block, call));
    };
  }
  const repairing = run(async (job) => void (await repairAll(storage, job)));
  await expect.poll(() => writes, { timeout: 10_000 }).toBe(32);
  gate.resolve();
  await repairing;
  expect(await countQueuedRepairs(storage.kv)).toBe(0);
});

test('the size of a large partition is estimated from a part of it', async () => {
  const { registry, repair } = await startMemoryStorage({ volumes: 1 });
  const volume = present(registry.answering()[0], 'the volume');
  // These names cover the first partition evenly.
  for (let at = 0; at < 2 ** 13; at++)
    await volume.put(sealNamed(`${hex8(at * 2 ** 9).padEnd(64, '0')}1e` as BlockName, [utf8('x')], 1));
  const lists = vi.spyOn(volume, 'list');
  expect((await estimateSizes(repair.inventory))(1, 0).blocks).toBeCloseTo(2 ** 13, -1);
  expect(lists).toHaveBeenCalledTimes(4);
});

test('verifying sites asks about many blocks at once, and doubts the lost and the unreadable', async () => {
  const { storage, blocks, counts, loseCopyset } = await start();
  expect(await findDoubtful(storage, blocks, {})).toEqual([]);
  expect(counts.calls).toBeLessThan(objects / 10);
  const lost = loseCopyset();
  const unreadable = present(
    blocks.find((block) => !lost.includes(block)),
    'another block',
  );
  storage.unreadable.elsewhere = new Set([`${unreadable.classId} ${unreadable.name}`]);
  expect(new Set(await findDoubtful(storage, blocks, {}))).toEqual(new Set([...lost, unreadable]));
});
