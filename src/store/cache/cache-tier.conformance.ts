/** The conformance tests of a cache tier, which every driver must pass. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { equalBytes, utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { type BlockName, nameBlock } from '../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import { type CacheServers, partBytes } from './cache-servers.ts';
import { CacheTier, type CacheTierOptions } from './cache-tier.ts';

type Block = { readonly name: BlockName; readonly bytes: Uint8Array };

const blockBytes = 16 * 1024;

/** Creates a test block. Different numbers give different content. */
function block(number: number, length = blockBytes): Block {
  const bytes = new Uint8Array(Buffer.alloc(length, `${number},`));
  return { name: nameBlock([bytes]), bytes };
}

/** Opens a tier on real servers, with timeouts that are long enough for a busy test machine. */
export function openTier(servers: CacheServers, options: Partial<CacheTierOptions> = {}): CacheTier {
  return new CacheTier({
    name: 'tier',
    secret: utf8('secret'),
    servers,
    clock: systemClock,
    log: silentLog,
    maxEntryBytes: 2 ** 27,
    timeoutMs: 30_000,
    probePeriodMs: 20,
    ...options,
  });
}

type TestTier = { readonly cache: CacheTier; readonly dispose: () => Promise<void> };

async function put(cache: CacheTier, { name, bytes }: Block): Promise<void> {
  await cache.put(name, bytes);
}

/** Counts how many of the blocks are cached, and asserts that each cached block is intact. */
async function countIn(cache: CacheTier, blocks: readonly Block[]): Promise<number> {
  let found = 0;
  for (const { name, bytes } of blocks) {
    const got = await cache.get(name);
    if (got !== undefined) expect(equalBytes(got, bytes)).toBe(true);
    found += got === undefined ? 0 : 1;
  }
  return found;
}

/** Tests storing, reading and deleting whole blocks. `open` returns an empty cache each time. */
export function tierConformance(name: string, open: () => Promise<TestTier>): void {
  describe(`${name} keeps the promises of a cache`, () => {
    let cache: CacheTier;
    let dispose: () => Promise<void>;
    const count = (blocks: readonly Block[]) => countIn(cache, blocks);

    beforeEach(async () => {
      ({ cache, dispose } = await open());
    });
    afterEach(() => dispose());

    test('returns what was stored, of any length, and nothing else', async () => {
      const blocks = [0, 1, 511, 4096, 4097, 100_000].map((length, number) => block(number, length));
      expect(await count(blocks)).toBe(0);
      for (const one of blocks) await put(cache, one);
      expect(await count(blocks)).toBe(blocks.length);
      expect(await cache.get(block(99).name)).toBeUndefined();
      expect(cache.usage()).toMatchObject({ hits: 6, misses: 7, failures: 0 });
    });

    test('copies a view of a larger buffer', async () => {
      const { name: blockName, bytes } = block(1);
      const pool = new Uint8Array(3 * blockBytes);
      pool.set(bytes, 100);
      await cache.put(blockName, pool.subarray(100, 100 + blockBytes));
      expect(await count([{ name: blockName, bytes }])).toBe(1);
    });

    test('deletes entries; deleting a missing one is not an error', async () => {
      await put(cache, block(1));
      await cache.delete(block(1).name);
      await cache.delete(block(2).name);
      expect(await count([block(1)])).toBe(0);
      await put(cache, block(1));
      expect(await count([block(1)])).toBe(1);
    });

    test('concurrent calls return complete blocks or nothing', async () => {
      const random = seededRandom(3);
      const blocks = Array.from({ length: 8 }, (_, number) => block(number));
      const call = async (one: Block) => {
        const draw = random.integer(4);
        if (draw === 0) await cache.delete(one.name);
        else if (draw === 1) await put(cache, one);
        else await count([one]);
      };
      for (let round = 0; round < 20; round++) await Promise.all([...blocks, ...blocks, ...blocks].map(call));
      for (const one of blocks) await cache.delete(one.name);
      expect(await count(blocks)).toBe(0);
      expect(cache.usage()).toMatchObject({ failures: 0 });
    });

    test('an aborted call rejects, and the next one works', async () => {
      const options = { signal: AbortSignal.abort() };
      await put(cache, block(1));
      await expect(cache.get(block(1).name, options)).rejects.toMatchObject({ code: 'request.aborted' });
      await expect(cache.put(block(2).name, block(2).bytes, options)).rejects.toMatchObject({
        code: 'request.aborted',
      });
      await expect(cache.delete(block(1).name, options)).rejects.toMatchObject({ code: 'request.aborted' });
      expect(await count([block(1), block(2)])).toBe(1);
    });

    test('rejects calls with `closed` after it was closed; closing it again is not an error', async () => {
      await put(cache, block(1));
      await cache.close();
      await cache.close();
      await expect(cache.get(block(1).name)).rejects.toMatchObject({ code: 'closed' });
      await expect(put(cache, block(1))).rejects.toMatchObject({ code: 'closed' });
      await expect(cache.delete(block(1).name)).rejects.toMatchObject({ code: 'closed' });
    });
  });
}

/** Tests blocks that consist of several parts. `open` returns an empty cache each time. */
export function partsConformance(name: string, open: () => Promise<TestTier>): void {
  describe(`${name} has parts of blocks`, () => {
    const large = block(1, 2.5 * partBytes);
    const of = large.bytes.byteLength;
    const middle = { from: partBytes, to: 2 * partBytes, of };
    const end = { from: partBytes, to: of, of };
    let cache: CacheTier;
    let dispose: () => Promise<void>;

    beforeEach(async () => {
      ({ cache, dispose } = await open());
    });
    afterEach(() => dispose());

    async function expectRange(range: ByteRange): Promise<void> {
      const found = await cache.get(large.name, { range });
      expect(found && equalBytes(found, large.bytes.subarray(range.from, range.to))).toBe(true);
    }

    test('ranges of a block that was stored as a whole', async () => {
      await put(cache, large);
      expect(await countIn(cache, [large])).toBe(1);
      for (const range of [middle, end]) await expectRange(range);
      expect(await cache.cachedBytes(large.name, of)).toBe(of);
      await cache.delete(large.name, { blockBytes: of });
      expect(await cache.cachedBytes(large.name, of)).toBe(0);
    });

    test('only the parts that were stored', async () => {
      await cache.put(large.name, large.bytes.subarray(end.from), { range: end });
      for (const range of [middle, end]) await expectRange(range);
      expect(await cache.get(large.name)).toBeUndefined();
      expect(await cache.get(large.name, { range: { from: 0, to: of, of } })).toBeUndefined();
      expect(await cache.cachedBytes(large.name, of)).toBe(1.5 * partBytes);
    });

    test('pinned blocks as well', async () => {
      await cache.put(large.name, large.bytes, { isPinned: true });
      expect(await countIn(cache, [large])).toBe(1);
    });
  });
}
