import { expect, test, vi } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { hex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { enqueueRepairs, repairKey } from '../catalog/repair-queue.ts';
import { inClasses, mayFail } from './core/may-fail.ts';
import { readHoldings, summarizeHoldings } from './holdings.ts';
import { ownRepairs } from './repair-queued.ts';
import type { RegisteredVolume } from './volume-registry.ts';

/** The first of three volumes is offline, and has missed this many blocks. */
async function startOutage(blocks: number) {
  const memory = await startMemoryStorage({ volumes: 3 });
  const storage = { ...memory, layouts: memory.repair.layouts };
  const { kv } = storage;
  const [down, other] = storage.registry.all() as [RegisteredVolume, RegisteredVolume];
  down.isOffline = true;
  await storage.layouts.refreshAll();
  const enqueue = async (count: number, volumes: readonly VolumeId[], prefix = '') => {
    const newName = () => `${(prefix + hex(storage.context.random.bytes(32))).slice(0, 64)}1e` as BlockName;
    const entries = Array.from({ length: count }, () => ({ name: newName(), classId: 3, volumes }));
    await enqueueRepairs(kv, entries, 0);
    return entries;
  };
  await enqueue(blocks, [down.entry.id]);
  const status = async (read = summarizeHoldings) => {
    const holdings = inClasses(await read(storage, {}), [3]);
    return { mayFail: mayFail(holdings), blocks: holdings.queued.get(3)?.blocks, backlog: holdings.backlog };
  };
  const entriesReadBy = async (work: () => Promise<unknown>) => {
    using ranges = vi.spyOn(kv, 'range');
    await work();
    return ranges.mock.settledResults.reduce((sum, { value }) => sum + value.entries.length, 0);
  };
  const settle = async () => {
    while (!(await storage.repair.queue.read({})).isExact) await storage.repair.queue.round({});
  };
  return { storage, down, both: [down.entry.id, other.entry.id], enqueue, status, entriesReadBy, settle };
}

test('the holdings for status cost the same with a longer queue, and promise nothing until it is read', async () => {
  const costs = [];
  for (const blocks of [4_500, 9_000]) {
    const { status, entriesReadBy, settle } = await startOutage(blocks);
    const first = await entriesReadBy(async () => expect(await status()).toMatchObject({ mayFail: 0, backlog: {} }));
    await settle();
    expect(await status()).toEqual({ mayFail: 1, blocks });
    costs.push([first, await entriesReadBy(status), await entriesReadBy(() => status(readHoldings))]);
  }
  expect(costs[1]).toEqual(costs[0]);
});

test.each(['kept', 'trimmed'])('a single worse entry counts at once if the change log is %s', async (log) => {
  const { storage, both, enqueue, status, settle } = await startOutage(1_500);
  await settle();
  const worse = await enqueue(1, both);
  if (log === 'trimmed') await storage.kv.trim((await storage.kv.status()).revision);
  expect(await status()).toEqual({ mayFail: 0, blocks: 1_501 });
  await storage.kv.commit({ delete: worse.map(repairKey) });
  expect(await status(readHoldings)).toEqual({ mayFail: 1, blocks: 1_500 });
  await settle();
  expect(await status()).toEqual({ mayFail: 1, blocks: 1_500 });
});

test('the first reading survives a failed page, and sees an entry that arrives behind it', async () => {
  const { storage, down, both, enqueue, status, entriesReadBy, settle } = await startOutage(0);
  await enqueue(4_500, [down.entry.id], '001');
  await status();
  await enqueue(1, both, '000');
  vi.spyOn(storage.kv, 'range').mockRejectedValueOnce(new CopysetError('timeout', 'late'));
  await expect(storage.repair.queue.round({})).rejects.toThrow('late');
  vi.restoreAllMocks();
  expect(await entriesReadBy(settle)).toBe(500);
  expect(await status()).toEqual({ mayFail: 0, blocks: 4_501 });
});

test('repair does not read a long queue again until it can do something', async () => {
  const { storage, down, both, enqueue, entriesReadBy } = await startOutage(2_000);
  const work = () => Array.fromAsync(ownRepairs(storage.repair, {}), ({ entry }) => entry.record.name);
  expect(await work()).toEqual([]);
  await storage.repair.queue.round({});
  const urgent = (await enqueue(1, both, 'f')).map(({ name }) => name);
  expect(await entriesReadBy(async () => expect(await work()).toEqual(urgent))).toBeLessThan(100);
  down.isOffline = false;
  expect(await work()).toHaveLength(2_001);
});

test('a reader gets its answer although the summary of a short queue ends meanwhile', async () => {
  const { storage, both, enqueue, settle } = await startOutage(1);
  const { kv, queue } = storage.repair;
  await settle();
  await enqueue(1, both);
  const changes = kv.changes.bind(kv);
  let calls = 0;
  kv.changes = async (...query) => {
    const page = await changes(...query);
    await (++calls === 1 ? enqueue(1, both) : ending.then(() => queue.round({})));
    return page;
  };
  const ending = queue.round({});
  expect((await queue.read({})).groups).toHaveLength(3);
});
