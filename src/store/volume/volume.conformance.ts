/** Tests the guarantees of volume.ts for every driver and wrapper. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { copyInto, equalBytes } from '../../base/bytes.ts';
import { afterIteration, systemClock } from '../../base/clock.ts';
import { BlockMemory, give } from '../../base/memory/block-memory.ts';
import { pick, seededRandom } from '../../base/random.ts';
import { addressKey, type BlockAddress, compareAddresses } from '../../contracts/storage/block-address.ts';
import { nameOfDigest, partitionOf } from '../../contracts/storage/block-name.ts';
import { comparingDuplicates } from './compare-duplicates.ts';
import { DeleteGate, type DeleteToken } from './delete-gate.ts';
import { hasCopies } from './has-copies.ts';
import { readBlockRange, readSealed, readWholeBlock } from './read-block.ts';
import { chunkBytes, findDamage, type SealedBlock, sealAt, sealBlock, storedBytesOf } from './stored-form.ts';
import type { Volume } from './volume.ts';

export type OpenedVolume = {
  readonly volume: Volume;
  /** Changes the capacity of the volume's device. Only drivers whose device can be filled up provide this. */
  readonly setCapacity?: (bytes: number) => void;
  /** The resolution of the volume's write times, if it is coarser than a millisecond. */
  readonly timeStepMs?: number;
  readonly dispose: () => Promise<void>;
};

/** Creates a block whose bytes are determined by `number`. */
function blockOf(number: number, bytes = 100): SealedBlock {
  return sealBlock([seededRandom(number).bytes(bytes)], 3);
}

/**
 * `open` must return a new, empty volume on every call. `dispose` must remove it, whether or not it has been closed.
 */
export function volumeConformance(name: string, open: () => Promise<OpenedVolume>): void {
  describe(`${name} keeps the promises of a volume`, () => {
    let volume: Volume;
    let opened: OpenedVolume;

    beforeEach(async () => {
      opened = await open();
      volume = opened.volume;
    });
    afterEach(() => opened.dispose());

    async function expectWhole(block: SealedBlock): Promise<void> {
      const stored = await volume.read(block.address);
      expect(findDamage(stored, { address: block.address, volumeId: volume.id })).toBeUndefined();
    }

    async function listAll(): Promise<BlockAddress[]> {
      return (await volume.list({ limit: 1e6 })).map(({ address }) => address);
    }

    test.each([0, 1, 4096, chunkBytes, 3 * chunkBytes + 1, 2_000_000])(
      'gives back a block of %d bytes',
      async (bytes) => {
        const block = blockOf(bytes, bytes);
        expect(await volume.put(block)).toBe('stored');
        expect(equalBytes(await readWholeBlock(volume, block.address), block.payload[0] as Uint8Array)).toBe(true);
      },
    );

    test('accepts a payload in pieces', async () => {
      const whole = seededRandom(1).bytes(100_000);
      const block = sealBlock([whole.subarray(0, 7), new Uint8Array(0), whole.subarray(7)], 3);
      await volume.put(block);
      expect(equalBytes(await readWholeBlock(volume, block.address), whole)).toBe(true);
    });

    test('reads ranges of the stored form, cut at its end', async () => {
      const block = blockOf(1, chunkBytes + 10);
      await volume.put(block);
      const whole = await volume.read(block.address);
      const end = whole.byteLength;
      for (const [from, to] of [
        [0, 1],
        [5, 5],
        [100, 70_000],
        [end - 3, end],
        [end - 3, end + 9],
        [end + 1, end + 9],
      ]) {
        const range = { from: from as number, to: to as number };
        expect(equalBytes(await volume.read(block.address, range), whole.slice(from, to))).toBe(true);
      }
      const range = { from: 10, to: chunkBytes + 3 };
      const read = await readBlockRange(volume, block.address, range, { payloadBytes: block.payloadBytes });
      expect(equalBytes(read, (block.payload[0] as Uint8Array).subarray(10, chunkBytes + 3))).toBe(true);
    });

    test('readNow returns the same bytes as read, or nothing', async () => {
      const block = blockOf(1, 100_000);
      const into = new Uint8Array(Buffer.allocUnsafeSlow(50_000).buffer);
      const readNow = (from: number) => volume.pageCache?.readNow(block.address, from, into) ?? false;
      expect(readNow(0)).toBe(false);
      await volume.put(block);
      const whole = await volume.read(block.address);
      if (readNow(1000)) expect(equalBytes(into, whole.subarray(1000, 51_000))).toBe(true);
      // This range extends one byte past the end of the block.
      expect(readNow(whole.byteLength - 49_999)).toBe(false);
      await deleteBlock(volume, block.address);
      expect(readNow(0)).toBe(false);
      await volume.close();
      expect(readNow(0)).toBe(false);
    });

    test('returned bytes can be changed by the caller', async () => {
      const block = blockOf(1);
      await volume.put(block);
      (await volume.read(block.address)).fill(0);
      await expectWhole(block);
    });

    test('an aborted put never stores reused memory, and lets go of it in the end', async () => {
      const memory = new BlockMemory({ budgetBytes: 2 ** 24, poisons: true });
      const blocks = [0, 1, 2, 3].map((number) => blockOf(number, 300_000));
      for (const [iterations, block] of blocks.entries()) {
        const bytes = memory.take(block.payloadBytes, { leadBytes: 192 * iterations });
        copyInto(bytes, block.payload[0] as Uint8Array);
        const caller = new AbortController();
        const put = Promise.allSettled([volume.put({ ...block, payload: [bytes] }, { signal: caller.signal })]);
        for (let iteration = 0; iteration < iterations; iteration++) await new Promise<void>(afterIteration);
        caller.abort();
        await put;
        give(bytes);
      }
      await expect.poll(() => memory.usedBytes, { timeout: 30_000 }).toBe(0);
      for (const block of blocks) {
        // This put keeps whatever the aborted one has stored.
        await volume.put(block);
        await expectWhole(block);
      }
    });

    test('says which of many copies it has', async () => {
      const [kept, deleted, missing] = [blockOf(1), blockOf(2), blockOf(3)];
      for (const block of [kept, deleted]) await volume.put(block);
      await deleteBlock(volume, deleted.address);
      const addresses = [missing, kept, deleted].map(({ address }) => address);
      expect(await hasCopies(volume, addresses, {})).toEqual([false, true, false]);
    });

    test('reports missing blocks', async () => {
      const { address } = blockOf(1);
      await volume.put(blockOf(2));
      await expect(volume.read(address)).rejects.toMatchObject({ code: 'block.missing' });
      expect(await volume.stat(address)).toBeUndefined();
      expect(await deleteBlock(volume, address)).toBe(false);
    });

    test('separates classes and fragments of the same block', async () => {
      const block = blockOf(1);
      const others = [
        { ...block.address, classId: 2 },
        { ...block.address, fragment: 1 },
      ];
      await volume.put(block);
      for (const address of others) expect(await volume.stat(address)).toBeUndefined();
      for (const address of others) await volume.put(sealAt(address, block.payload));
      expect(await listAll()).toEqual([others[0], block.address, others[1]]);
      expect(await deleteBlock(volume, block.address)).toBe(true);
      expect(await listAll()).toEqual(others);
    });

    test('stores fragments, which do not hash to their name and can be empty', async () => {
      const { address, payload } = blockOf(1);
      for (const [index, pieces] of [[], [...payload, ...payload]].entries()) {
        const fragment = sealAt({ ...address, fragment: index + 1 }, pieces, { blockBytes: 7 });
        await volume.put(fragment);
        expect(await readSealed(volume, fragment.address)).toMatchObject({
          blockBytes: 7,
          payloadBytes: fragment.payloadBytes,
        });
      }
    });

    test('stores a block once, and again only with `replace`', async () => {
      const block = blockOf(1);
      expect(await volume.put(block)).toBe('stored');
      expect(await volume.put(block)).toBe('present');
      expect(await volume.put(block, { replace: true })).toBe('stored');
      expect(await volume.usage()).toMatchObject({ blocks: 1, liveBytes: storedBytesOf(100) });
      await expectWhole(block);
    });

    test('a put joins a running one of the same address', async () => {
      const block = blockOf(1);
      const results = await Promise.all([volume.put(block), volume.put(block), volume.put(block)]);
      expect(results).toEqual(['stored', 'present', 'present']);
      await expectWhole(block);
    });

    test('deletes a block once, and accepts it again afterwards', async () => {
      const block = blockOf(1);
      await volume.put(block);
      expect(await deleteBlock(volume, block.address)).toBe(true);
      expect(await deleteBlock(volume, block.address)).toBe(false);
      await expect(volume.read(block.address)).rejects.toMatchObject({ code: 'block.missing' });
      expect(await listAll()).toEqual([]);
      expect(await volume.put(block)).toBe('stored');
      await expectWhole(block);
    });

    test('a delete keeps a block that was written after its token was issued', async () => {
      const block = blockOf(1);
      const { address } = block;
      await volume.put(block);
      const token = await volume.deleteToken();
      expect(await volume.put(block)).toBe('present');
      expect(await volume.delete(address, { token })).toBe(false);
      await expectWhole(block);
      expect(await volume.delete(address, { token: await volume.deleteToken() })).toBe(true);
      expect(await volume.put(block)).toBe('stored');
      expect(await volume.delete(address, { token })).toBe(false);
      await expectWhole(block);
    });

    test('a concurrent delete and put keep the block, in any order', async () => {
      const block = blockOf(1);
      await volume.put(block);
      const token = await volume.deleteToken();
      await Promise.all([volume.put(block), volume.delete(block.address, { token })]);
      await expectWhole(block);
      const next = await volume.deleteToken();
      await Promise.all([volume.delete(block.address, { token: next }), volume.put(block)]);
      await expectWhole(block);
    });

    test('a token is plain data, and is valid only for the opening that issued it', async () => {
      const { address } = blockOf(1);
      await volume.put(blockOf(1));
      const token: DeleteToken = JSON.parse(JSON.stringify(await volume.deleteToken()));
      const foreign = { ...token, opening: new DeleteGate().issueToken().opening };
      expect(await volume.delete(address, { token: foreign })).toBe(false);
      expect(await volume.delete(address, { token })).toBe(true);
    });

    describe.each([100, 1_100_000])('with a block of %d bytes', (bytes) => {
      const block = blockOf(1, bytes);
      const { address } = block;

      test('a compared put replaces a damaged copy', async () => {
        const compared = comparingDuplicates(volume);
        await volume.put(sealAt(address, [new Uint8Array(bytes)]));
        expect([await compared.put(block), await compared.put(block)]).toEqual(['stored', 'present']);
        await expectWhole(block);
      });

      test('a compared put neither replaces nor accepts an intact fragment with other bytes', async () => {
        const compared = comparingDuplicates(volume);
        const right = sealAt({ ...address, fragment: 1 }, block.payload);
        await volume.put(right);
        const wrong = sealAt(right.address, [new Uint8Array(bytes)]);
        await expect(compared.put(wrong)).rejects.toMatchObject({ code: 'request.digest_mismatch' });
        expect(await compared.put(right)).toBe('present');
      });

      test('stat fences deletes only with `keep`', async () => {
        expect(await volume.stat(address, { keep: true })).toBeUndefined();
        await volume.put(block);
        const token = await volume.deleteToken();
        expect(await volume.stat(address, { keep: true })).toEqual((await volume.list({ limit: 1 }))[0]);
        expect(await volume.delete(address, { token })).toBe(false);
        const next = await volume.deleteToken();
        await volume.stat(address);
        expect(await volume.delete(address, { token: next })).toBe(true);
      });

      test('stat with `keep` never reports a block that a running delete removes', async () => {
        for (const iterations of [0, 1, 2, 5]) {
          await volume.put(block);
          const deleting = volume.delete(address, { token: await volume.deleteToken() });
          for (let iteration = 0; iteration < iterations; iteration++) await new Promise<void>(afterIteration);
          const kept = await volume.stat(address, { keep: true });
          expect(await deleting).toBe(kept === undefined);
          expect(await volume.stat(address)).toEqual(kept);
        }
      });
    });

    test('only one of two concurrent deletes finds the block', async () => {
      const { address } = blockOf(1);
      await volume.put(blockOf(1));
      const token = await volume.deleteToken();
      const results = await Promise.all([volume.delete(address, { token }), volume.delete(address, { token })]);
      expect(results).toEqual([true, false]);
      expect(await volume.stat(address)).toBeUndefined();
    });

    test('stat and list return size and time of the put', async () => {
      const before = Math.floor(systemClock.wallMs());
      const block = blockOf(1, 70_000);
      await volume.put(block);
      const stat = await volume.stat(block.address);
      expect(stat).toMatchObject({ address: block.address, storedBytes: storedBytesOf(70_000) });
      expect(stat?.writtenAtMs).toBeGreaterThan(before - (opened.timeStepMs ?? 1));
      expect(stat?.writtenAtMs).toBeLessThanOrEqual(systemClock.wallMs());
      expect(await volume.list({ limit: 2 })).toEqual([stat]);
    });

    test('lists three hundred blocks in address order, and counts them', async () => {
      const blocks = Array.from({ length: 300 }, (_, number) => blockOf(number, 20));
      const sorted = blocks.map(({ address }) => address).sort(compareAddresses);
      await Promise.all(blocks.map((block) => volume.put(block)));

      // It lists them page by page.
      const pages: BlockAddress[] = [];
      for (let after: BlockAddress | undefined; ;) {
        const page = await volume.list({ after, limit: 7 });
        pages.push(...page.map(({ address }) => address));
        if (page.length < 7) break;
        after = page.at(-1)?.address;
      }
      expect(pages).toEqual(sorted);

      // It lists after a missing address.
      const missing = { ...(sorted[100] as BlockAddress), classId: 4 };
      expect((await volume.list({ after: missing, limit: 1 }))[0]?.address).toEqual(sorted[101]);
      expect(await volume.list({ after: ends.last, limit: 1 })).toEqual([]);
      expect(await volume.list({ limit: 0 })).toEqual([]);

      // It lists one partition.
      const number = partitionOf((sorted[150] as BlockAddress).name);
      const expected = sorted.filter(({ name: blockName }) => partitionOf(blockName) === number);
      const listed = await volume.list({ partition: number, limit: 1000 });
      expect(listed.map(({ address }) => address)).toEqual(expected);
      const rest = await volume.list({ partition: number, after: expected[0], limit: 1000 });
      expect(rest.map(({ address }) => address)).toEqual(expected.slice(1));
      expect(await volume.list({ partition: number, after: ends.last, limit: 1000 })).toEqual([]);
      expect(await volume.list({ partition: number, after: ends.first, limit: 1000 })).toEqual(listed);

      // It counts them.
      const usage = await volume.usage();
      expect(usage).toMatchObject({ blocks: 300, liveBytes: 300 * storedBytesOf(20) });
      expect(volume.blocks).toBe(300);
      expect(usage.usedBytes).toBeGreaterThanOrEqual(usage.liveBytes);
    });

    test('behaves like a map in which a put wins over concurrent deletes', async () => {
      const random = seededRandom(7);
      const blocks = Array.from({ length: 12 }, (_, number) => blockOf(number, 1 + 4000 * (number % 3)));
      const model = new Map<string, SealedBlock>();
      for (let round = 0; round < 60; round++) {
        const token = await volume.deleteToken();
        const written = new Set<string>();
        const work = Array.from({ length: 1 + random.integer(8) }, () => {
          const block = pick(random, blocks);
          const key = addressKey(block.address);
          if (random.integer(3) > 0) {
            model.set(key, block);
            written.add(key);
            return volume.put(block, { replace: random.integer(3) === 0 });
          }
          if (!written.has(key)) model.delete(key);
          return volume.delete(block.address, { token });
        });
        await Promise.all(work);
        expect((await listAll()).map(addressKey)).toEqual([...model.keys()].sort());
      }
      for (const block of model.values()) await expectWhole(block);
      const liveBytes = [...model.values()].reduce((sum, block) => sum + storedBytesOf(block.payloadBytes), 0);
      expect(await volume.usage()).toMatchObject({ blocks: model.size, liveBytes });
      expect(volume.blocks).toBe(model.size);
    });

    test('a full volume rejects puts, still reads and deletes, and recovers', async ({ skip }) => {
      const { setCapacity } = opened;
      if (setCapacity === undefined) return skip('its device cannot be filled');
      const kept = blockOf(1, 10_000);
      await volume.put(kept);
      setCapacity(0);
      await expect(volume.put(blockOf(2, 10_000))).rejects.toMatchObject({ code: 'disk.full' });
      expect(await volume.usage()).toMatchObject({ blocks: 1, freeBytes: 0 });
      await expectWhole(kept);
      setCapacity(2 ** 30);
      expect(await volume.put(blockOf(2, 10_000))).toBe('stored');
      expect(await deleteBlock(volume, kept.address)).toBe(true);
    });

    test('an aborted call rejects immediately', async () => {
      const block = blockOf(1);
      const token = await volume.deleteToken();
      const options = { signal: AbortSignal.abort() };
      const calls = [
        volume.put(block, options),
        volume.read(block.address, undefined, options),
        volume.stat(block.address, options),
        volume.delete(block.address, { ...options, token }),
        volume.list({ limit: 1 }, options),
        volume.usage(options),
        volume.check(options),
      ];
      for (const call of calls) await expect(call).rejects.toMatchObject({ code: 'request.aborted' });
      await volume.put(block);
      await expectWhole(block);
    });

    test('a call that is aborted while it runs rejects and leaves the volume consistent', async () => {
      const block = blockOf(1, 50_000);
      const abort = new AbortController();
      const put = volume.put(block, { signal: abort.signal });
      const joined = volume.put(block);
      abort.abort();
      await Promise.allSettled([put]);
      expect(['stored', 'present']).toContain(await joined);
      await expectWhole(block);
      expect(await listAll()).toEqual([block.address]);
    });

    test('close finishes running calls, and later calls reject with `closed`', async () => {
      await volume.check();
      const block = blockOf(1);
      const put = volume.put(block);
      await volume.close();
      expect(await put).toBe('stored');
      await volume.close();
      for (const call of [volume.put(block), volume.read(block.address), volume.list({ limit: 1 }), volume.check()]) {
        await expect(call).rejects.toMatchObject({ code: 'closed' });
      }
    });
  });
}

/** Addresses that sort before and after all other addresses. */
const ends = {
  first: { name: nameOfDigest(new Uint8Array(32)), classId: 0, fragment: 0 },
  last: { name: nameOfDigest(new Uint8Array(32).fill(255)), classId: 9, fragment: 9 },
};
