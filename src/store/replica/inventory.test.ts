import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { nameBlock, partitionOf } from '../../contracts/storage/block-name.ts';
import { codedClassId } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { type SealedBlock, sealBlock } from '../volume/stored-form.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';
import { encodeBlock } from './coded/codec.ts';
import { BlockInventory, type InventoryItem, mergeLists } from './inventory.ts';
import { VolumeRegistry } from './volume-registry.ts';

const blocks: readonly SealedBlock[] = Array.from({ length: 40 }, (_, index) =>
  sealBlock([utf8(`${index >> 1}`)], 1 + (index % 2)),
).sort((left, right) =>
  left.address.name + left.address.classId < right.address.name + right.address.classId ? -1 : 1,
);

/** A random subset of the blocks on each volume. */
const holdings = fc.array(fc.subarray([...blocks.keys()]), { maxLength: 4 });

const holdersOf = ({ stored }: InventoryItem) => stored.map(({ volume }) => volume);

function entryOf(id: VolumeId): VolumeEntry {
  const domain = ['site', 'zone', 'rack', 'node', id] as const;
  return { id, path: id, state: 'active', weight: 1, domain, addedAtMs: 0 };
}

async function registryWith(held: readonly (readonly number[])[]): Promise<VolumeRegistry> {
  const registry = new VolumeRegistry();
  for (const [index, indices] of held.entries()) {
    const id = index.toString(16).padStart(16, '0') as VolumeId;
    const volume = new MemoryVolume({ id, clock: { ...systemClock, wallMs: () => 1000 + index } });
    for (const block of indices) await volume.put(blocks[block] as SealedBlock);
    registry.set(entryOf(id), volume);
  }
  return registry;
}

test('a scan yields each block once, in order, with its volumes and latest write', async () => {
  const edges = fc.tuple(fc.nat(1024), fc.nat(1024), fc.boolean());
  await fc.assert(
    fc.property(holdings, edges, async (held, [from, other, single]) => {
      const to = single ? from + 1 : other;
      const inventory = new BlockInventory(await registryWith(held), systemClock);
      const found = await Array.fromAsync(inventory.scan({ from, to }));
      const expected = blocks.flatMap((block, index) => {
        const holders = held.flatMap((indices, volume) => (indices.includes(index) ? [volume] : []));
        const partition = partitionOf(block.address.name);
        if (holders.length === 0 || partition < from || partition >= to) return [];
        const ids = holders.map((volume) => volume.toString(16).padStart(16, '0'));
        return [{ address: block.address, holders: ids, newestWriteMs: 1000 + Math.max(...holders) }];
      });
      expect(
        found.map((item) => ({ address: item.address, holders: holdersOf(item), newestWriteMs: item.newestWriteMs })),
      ).toEqual(expected);
    }),
    { numRuns: 300 },
  );
});

test('merges pages of any length without missing or duplicate items', async () => {
  const listed = fc.array(
    fc.record({ indices: fc.subarray([...blocks.keys()]), pageSize: fc.integer({ min: 1, max: 7 }) }),
    {
      maxLength: 4,
    },
  );
  await fc.assert(
    fc.property(listed, (lists) => {
      const left = lists.map(({ indices, pageSize }, volume) => ({ id: `v${volume}` as VolumeId, indices, pageSize }));
      const merged: InventoryItem[] = [];
      for (;;) {
        const pages = left.map(({ id, indices, pageSize }) => ({
          id,
          stats: indices.slice(0, pageSize).map((index) => ({
            address: (blocks[index] as SealedBlock).address,
            storedBytes: 1,
            writtenAtMs: index,
          })),
          isLast: indices.length <= pageSize,
        }));
        const items = mergeLists(pages);
        if (items.length === 0) break;
        merged.push(...items);
        const last = Math.max(...items.map(({ newestWriteMs }) => newestWriteMs));
        for (const list of left) list.indices = list.indices.filter((index) => index > last);
      }
      const expected = [...blocks.keys()].flatMap((index) => {
        const holders = lists.flatMap(({ indices }, volume) => (indices.includes(index) ? [`v${volume}`] : []));
        return holders.length === 0 ? [] : [{ index, holders }];
      });
      expect(merged.map((item) => ({ index: item.newestWriteMs, holders: holdersOf(item) }))).toEqual(expected);
    }),
  );
});

test('a sample has all blocks of the partitions that it reports, and ends when it is large enough', async () => {
  const many = Array.from({ length: 8_000 }, (_, index) => sealBlock([utf8(`${index}`)], 1));
  const registry = await registryWith([[], []]);
  for (const [at, block] of many.entries()) await registry.answering()[at % 2]?.put(block);
  const inventory = new BlockInventory(registry, systemClock);
  const wantedSets = fc.oneof(fc.uniqueArray(fc.nat(1023)), fc.constant([...Array(1024).keys()]));
  await fc.assert(
    fc.property(wantedSets, async (wanted) => {
      const seen: string[] = [];
      const { listed } = await inventory.sample(wanted, ({ address }) => seen.push(address.name));
      const expected = many.map(({ address }) => address.name).filter((name) => listed.has(partitionOf(name)));
      expect(seen).toEqual(expected.toSorted());
      expect(listed.isSubsetOf(new Set(wanted))).toBe(true);
      expect(listed.size === wanted.length ? seen.length < 3_100 : Math.abs(seen.length - 3_000) < 100).toBe(true);
    }),
    { numRuns: 10 },
  );
});

test('a scan yields all fragments of a block together, even if a page ends between them', async () => {
  const code = { data: 2, parity: 2 };
  const registry = await registryWith([[], []]);
  for (let index = 0; index < 340; index++) {
    const pieces = [utf8(`${index}`)];
    const block = { name: nameBlock(pieces), classId: codedClassId(code) };
    for (const [at, fragment] of (await encodeBlock(block, pieces)).entries())
      await registry.answering()[at === 1 ? 1 : 0]?.put(fragment);
  }
  const items = await Array.fromAsync(new BlockInventory(registry, systemClock).scan({ from: 0, to: 1024 }));
  expect(items.map(({ stored }) => stored.map(({ address }) => address.fragment).join())).toEqual(
    Array(340).fill('1,3,4,2'),
  );
});

test('an estimate counts a block once, however many volumes have a copy or a fragment of it', async () => {
  const registry = await registryWith(Array(4).fill([...blocks.keys()]));
  for (const volume of registry.answering()) {
    const usage = async () => ({ ...(await volume.usage()), blocks: 1_000_000 });
    registry.set(entryOf(volume.id), wrapVolume(volume, { usage }));
  }
  expect(await new BlockInventory(registry, systemClock).estimateBlocks({ from: 0, to: 512 })).toBe(500_000);
});
