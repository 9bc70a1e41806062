/** A wrong fragment can be repaired. These tests check that it leaves no harm behind that repair cannot undo. */
import { hash } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { MetricRegistry } from '../../../src/base/observe/metrics/registry.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { DifferenceSender } from '../../../src/features/sites/blocks/differences/sender.ts';
import { serveBlocks } from '../../../src/features/sites/blocks/serve-blocks.ts';
import type { Peer } from '../../../src/features/sites/peers.ts';
import { readBlocks } from '../../../src/features/sites/protocol/messages.ts';
import { MemoryCache } from '../../../src/store/cache/memory-cache.ts';
import { findRepair } from '../../../src/store/catalog/repair-queue.ts';
import { findObject } from '../../../src/store/object/objects.ts';
import { checkCodedBlock } from '../../../src/store/replica/coded/check-block.ts';
import { answerOf, contentOf, downloaderOver } from '../../support/block-answers.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { forgeFragment, fragmentOf, startCodedStorage } from '../../support/coded-blocks.ts';
import type { MemoryStorageOptions } from '../../support/memory-storage.ts';
import { SimTime } from '../../support/sim-clock.ts';

const path = { bucket: 'coded', key: 'object' };
const headers = { metadata: {} };

/** Stores an object, and changes a byte of its manifest or else of its first block. */
async function startWithWrongFragment(bytes: number, options: Partial<MemoryStorageOptions> = {}) {
  const storage = await startCodedStorage('2+2', options);
  const { store, context, classId } = storage;
  const body = Buffer.from(context.random.bytes(bytes));
  await store.createBucket(path.bucket, { classId });
  await store.put(path.bucket, path.key, { body: bodyOf(body), headers });
  const { manifest, blocks } = (await findObject(context, path, {})).version.record;
  const block = { name: present(manifest ?? blocks[0], 'a block').name, classId };
  // In a manifest, this byte belongs to the name of the first block.
  await forgeFragment(fragmentOf(storage, block, 0), 24);
  const isIntact = async () => body.equals(await readAll(await store.get(path.bucket, path.key)));
  const isQueued = async () => {
    await storage.settle();
    return (await findRepair(storage.kv, block)) !== undefined;
  };
  return { ...storage, body, block, isQueued, isIntact, repairBlock: () => checkCodedBlock(storage.repair, block) };
}

test('garbage collection keeps the blocks of a manifest with a wrong fragment', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const site = await startWithWrongFragment(48 * KiB, { clock, graceMs: 1, limits: { maxInlineBlocks: 2 } });
  const collect = () => clock.sleep(1000).then(() => site.collector.collect());
  for (let pass = 0; pass < 3; pass++) await time.run(collect(), 60_000, 'a collection');
  await site.repairBlock();
  expect(await site.isIntact()).toBe(true);
});

test('the memory cache does not keep the wrong bytes after the repair', async () => {
  const site = await startWithWrongFragment(1000, { cache: new MemoryCache({ capacityBytes: 16 * MiB }) });
  for (let count = 0; count < 3; count++) await site.isIntact();
  await site.repairBlock();
  expect(await site.isIntact()).toBe(true);
});

test('read-ahead does not bring wrong bytes into the memory cache', async () => {
  const cache = new MemoryCache({ capacityBytes: 16 * MiB });
  const { context, isIntact } = await startWithWrongFragment(1000, {
    cache,
    readAhead: { metrics: new MetricRegistry() },
  });
  const { record } = (await findObject(context, path, {})).version;
  for (const from of [0, 100, 200]) context.readAhead?.observe(record, { from, to: from + 100 }, path);
  await context.readAhead?.settled();
  expect(await isIntact()).toBe(true);
});

const largeBlocks = { bucketDefaults: { blockBytes: 2 * MiB } };

test('a copy in parts, as `aws s3 mv` makes it, fails until the repair', async () => {
  const { store, isQueued, repairBlock } = await startWithWrongFragment(2 * MiB, largeBlocks);
  const part = { ...path, id: await store.createUpload(path.bucket, path.key, { headers }), number: 1 };
  const copyPart = () => store.copyPart(path, part, { range: { kind: 'from', first: 0, last: KiB } });
  await expect(copyPart()).rejects.toThrow('does not match its hash');
  expect(await isQueued()).toBe(true);
  await repairBlock();
  await copyPart();
});

const peer: Peer = { name: 'replica', number: 2 };

test('a replica or an edge that has received a wrong fragment gets the block, and a repair is queued', async () => {
  const { context, block, body, isQueued } = await startWithWrongFragment(2 * MiB, largeBlocks);
  const method = serveBlocks(context.blocks, new DifferenceSender('off', context.clock));
  const downloader = downloaderOver({ callForBlocks: (_site, _method, request) => answerOf(method, peer, request) });
  expect((await contentOf(downloader, { ...block, bytes: 2 * MiB })).equals(body)).toBe(true);
  expect(await isQueued()).toBe(true);
});

test('many peers that suspect a block do not each get a whole block into memory', async () => {
  const { context, block, repairBlock } = await startWithWrongFragment(2 * MiB, largeBlocks);
  await repairBlock();
  const method = serveBlocks(context.blocks, new DifferenceSender('off', context.clock));
  const read = vi.spyOn(context.blocks, 'read');
  const request = readBlocks.request.encode({
    blocks: [{ ...block, bytes: 2 * MiB, from: 2 * MiB - 1, isSuspect: true }],
  });
  await Promise.all(Array.from({ length: 12 }, () => answerOf(method, peer, request)));
  expect(read.mock.calls.filter(([, options]) => options?.range === undefined)).toHaveLength(8);
});

test('a copy in parts does not store the wrong bytes that a cache has kept', async () => {
  const cache = new MemoryCache({ capacityBytes: 16 * MiB });
  const { store, body, block, repairBlock } = await startWithWrongFragment(1000, { cache });
  cache.put(block.name, Buffer.alloc(1000));
  await repairBlock();
  const part = { ...path, id: await store.createUpload(path.bucket, path.key, { headers }), number: 1 };
  const { etag } = await store.copyPart(path, part, { range: { kind: 'from', first: 0, last: 99 } });
  expect(etag).toContain(hash('md5', body.subarray(0, 100)));
});
