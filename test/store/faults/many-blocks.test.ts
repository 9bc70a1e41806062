/** The work that searches, repairs and samples do in a store with more objects than one of their steps takes. */
import { expect, test, vi } from 'vitest';
import { refuseOnlyCopies } from '../../../src/api/admin/only-copies.ts';
import { present } from '../../../src/base/assert.ts';
import type { BlockAddress } from '../../../src/base/block-address.ts';
import type { BlockName } from '../../../src/base/block-name.ts';
import { hex8, utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { Jobs, type JobWork } from '../../../src/base/jobs/jobs.ts';
import { allVersions, bucketOfVersion, versionCodec, versionKey } from '../../../src/store/catalog/records/version.ts';
import { countQueuedRepairs, enqueueRepairs } from '../../../src/store/catalog/repair-queue.ts';
import { firstRecord } from '../../../src/store/catalog/stored.ts';
import { copysetOf } from '../../../src/store/layout/layout.ts';
import { findDoubtful } from '../../../src/store/maintenance/check-contents.ts';
import { countLost, LossSearch } from '../../../src/store/maintenance/loss-search.ts';
import { repairAll } from '../../../src/store/maintenance/repair.ts';
import { estimateSizes } from '../../../src/store/replica/partition-sizes.ts';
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
    const block = sealBlock([utf8(hex8(at))], 3, 'blake3');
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
  const hooks: { beforePage?: (page: number) => void } = {};
  const range = kv.range.bind(kv);
  kv.range = async (query, call) => {
    if (query.from[0] === allVersions.from[0]) {
      counts.pages += 1;
      hooks.beforePage?.(counts.pages);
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

test('the search continues after a restart, with what it had found', async () => {
  const { storage, counts, hooks, jobs, loseCopyset } = await start();
  const lost = loseCopyset();
  hooks.beforePage = failAt(3, 'closed');
  expect(await new LossSearch(storage, jobs).current()).toBeUndefined();
  await expect.poll(() => jobs.running(), patiently).toEqual([]);
  const search = new LossSearch(storage, jobs);
  expect(await vi.waitUntil(() => search.current(), patiently)).toMatchObject({ objects: lost.length });
  expect(counts.pages).toBe(5);
});

test('forgetting a dead disk asks in batches, continues after a restart, and finds a last copy', async () => {
  const { storage, blocks, holders, counts, hooks, run } = await start();
  const last = blocks.at(-1) as BlockAddress;
  const volumes = holders(last).slice(0, 1);
  for (const dead of volumes) dead.isOffline = true;
  const bad = holders(last)
    .slice(1)
    .map(({ entry }) => entry.id);
  await enqueueRepairs(storage.kv, [{ ...last, volumes: bad }], 0);
  const forget = () => run((job) => refuseOnlyCopies(storage, { volumes, subject: 'the disk', remedy: 'wait' }, job));
  hooks.beforePage = failAt(3, 'closed');
  await expect(forget()).rejects.toThrow('interrupted');
  await expect(forget()).rejects.toThrow('1 object has blocks that no other volume has');
  expect(counts.pages).toBe(5);
  expect(counts.calls).toBeLessThan(objects / 8);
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
