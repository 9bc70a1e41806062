import { describe, expect, test } from 'vitest';
import { fragmentOf, startCodedStorage, writeCodedBlock } from '../../../test/support/coded-blocks.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { goodCopies } from '../../../test/support/replicated-blocks.ts';
import { seededRandom } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { KnownDamage } from '../volume/known-damage.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { chunkBytes, storedHeaderBytes } from '../volume/stored-form.ts';
import type { Volume } from '../volume/volume.ts';
import { seemsIntact } from './readability.ts';
import { repairBlock } from './repair-block.ts';

const bytes = Buffer.from(seededRandom(1).bytes(10 * chunkBytes + 77));
const range = { from: 5, to: 3 * chunkBytes, of: bytes.length };
const inChunk = (number: number) => storedHeaderBytes + number * chunkBytes + 9;
const [inHeader, inLastChecksum] = [53, -33];

function flip({ volume, address }: { readonly volume: Volume; readonly address: BlockAddress }, at: number): void {
  (volume as MemoryVolume).corrupt(address, (stored) => stored.with(at, (stored.at(at) as number) ^ 1));
}

describe('4+2 without one fragment', () => {
  async function start(damage: Record<number, number>, content = bytes) {
    const storage = await startCodedStorage('4+2');
    const block = await writeCodedBlock(storage, content);
    const lost = fragmentOf(storage, block, 0);
    await deleteBlock(lost.volume, lost.address);
    for (const [index, at] of Object.entries(damage)) flip(fragmentOf(storage, block, Number(index)), at);
    const repair = () => repairBlock(storage.repair, { ...block, fragment: 0 }, { verify: true });
    return { blocks: storage.context.blocks, block, repair };
  }

  test.each([
    ['data in different chunks', { 1: inChunk(0), 3: inChunk(2) }, bytes],
    ['all others', { 1: inHeader, 2: inLastChecksum, 3: inChunk(0), 4: inChunk(1), 5: inChunk(2) }, bytes],
    ['the parity of a small block', { 4: inChunk(0), 5: inChunk(1) }, bytes.subarray(0, 100_000)],
  ])('is read and repaired with damage to %s', async (_, damage, content) => {
    const { blocks, block, repair } = await start(damage, content);
    expect(content.equals(await blocks.read(block))).toBe(true);
    const most = { from: 5, to: content.length, of: content.length };
    expect(content.subarray(5).equals(await blocks.read(block, { range: most }))).toBe(true);
    expect((await repair()).written).toHaveLength(1 + Object.keys(damage).length);
    expect(await repair()).toMatchObject({ written: [], unrepaired: [] });
  });

  test('is unavailable if two others are damaged in the same chunk', async () => {
    const { blocks, block } = await start({ 1: inChunk(1), 4: inChunk(1) });
    await expect(blocks.read(block)).rejects.toMatchObject({ code: 'block.unavailable' });
  });
});

describe('copies that are all damaged', () => {
  async function start(damage: readonly (readonly number[])[]) {
    const storage = await startMemoryStorage({ volumes: damage.length });
    const { blocks } = storage.context;
    const sealed = blocks.seal([bytes], damage.length);
    await blocks.write(sealed, { quorum: damage.length });
    const { address } = sealed;
    for (const [index, volume] of storage.registry.local().entries())
      for (const at of damage[index] ?? []) flip({ volume, address }, at);
    for (const each of storage.registry.all()) each.volume &&= new KnownDamage().watch(each.volume);
    return { storage, blocks, address };
  }

  test.each([
    ['in different chunks', [[inChunk(0)], [inChunk(1)], [inChunk(2)]]],
    ['outside their data', [[inHeader, inLastChecksum]]],
  ])('%s are read and repaired', async (_, damage) => {
    const { storage, blocks, address } = await start(damage);
    expect(bytes.equals(await blocks.read(address))).toBe(true);
    expect(bytes.subarray(range.from, range.to).equals(await blocks.read(address, { range }))).toBe(true);
    expect(await seemsIntact({ ...storage, layouts: storage.repair.layouts }, address, {})).toBe(true);
    await repairBlock(storage.repair, address, { verify: true });
    expect(await goodCopies(storage, address)).toHaveLength(damage.length);
  });

  test('give no bytes that only look right', async () => {
    const { blocks, address } = await start([[inHeader, inChunk(1)]]);
    await expect(blocks.read(address, { range })).rejects.toMatchObject({ code: 'block.unavailable' });
  });
});
