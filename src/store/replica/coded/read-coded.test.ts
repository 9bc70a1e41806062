import { setImmediate } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import {
  exchangeSlots,
  forgeFragment,
  fragmentOf,
  startCodedStorage,
  writeCodedBlock,
} from '../../../../test/support/coded-blocks.ts';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { raceAbort } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { findRepair } from '../../catalog/repair-queue.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { checkCodedBlock, rebuildFragments } from './check-block.ts';
import { subsets } from './codec.ts';

async function storedBlock(size: number) {
  const time = new SimTime();
  const storage = await startCodedStorage('4+2', {
    clock: time.clock(),
    blockMemory: new BlockMemory({ budgetBytes: 8 * MiB }),
  });
  const bytes = storage.context.random.bytes(size);
  const block = await writeCodedBlock(storage, bytes);
  const { blocks, blockMemory } = storage.context;
  const expectRange = async (from: number, to: number) => {
    const read = await blocks.read(block, { range: { from, to, of: size } });
    expect(equalBytes(read, bytes.subarray(from, to)), `bytes ${from} to ${to}`).toBe(true);
    give(read);
  };
  const fragment = (index: number) => fragmentOf(storage, block, index);
  const traffic = { bytes: 0 };
  for (const index of [0, 1, 2, 3, 4, 5]) {
    const { registered, volume } = fragment(index);
    const read: typeof volume.read = async (...args) => {
      const stored = await volume.read(...args);
      traffic.bytes += stored.byteLength;
      const pooled = blockMemory.take(stored.byteLength);
      pooled.set(stored);
      return pooled;
    };
    registered.volume = wrapVolume(volume, { read });
  }
  const queued = async () => {
    await storage.settle();
    return (await findRepair(storage.kv, block))?.volumes;
  };
  return {
    time,
    traffic,
    queued,
    storage,
    bytes,
    block,
    blocks,
    expectRange,
    fragment,
    coding: storage.repair.read.coding,
  };
}

test.each([1, 128 * KiB - 1, 128 * KiB, 512 * KiB + 1, 600_001])(
  'any range of a block of %i bytes is read without any two volumes',
  async (size) => {
    const { storage, bytes, block, blocks, expectRange, fragment, coding } = await storedBlock(size);
    const { random } = storage.context;
    for (const away of [[], ...subsets([0, 1, 2, 3, 4, 5].map(fragment), 2)]) {
      for (const { registered } of away) registered.volume = undefined;
      // The reference to a manifest has the size of the whole object.
      expect(equalBytes(await blocks.read({ ...block, bytes: 2 ** 40 }), bytes)).toBe(true);
      await expectRange(0, size);
      if (away.length === 0) expect(coding.counts.decodedReads).toBe(0);
      await expectRange(size - 1, size);
      await expectRange(Math.floor(size * 0.49), Math.ceil(size * 0.51));
      for (let count = 0; count < 6; count++) {
        const from = random.integer(size);
        await expectRange(from, from + random.integer(size - from + 1));
      }
      for (const { registered, volume } of away) registered.volume = volume;
    }
    expect(coding.readPool.inUse).toBe(0);
  },
);

describe('a read', () => {
  test.each([
    ['one fragment', 0, 100 * KiB],
    ['the end of one fragment and the start of the next', 150 * KiB, 330 * KiB],
    ['all fragments', 0, MiB],
  ])('of %s gives its memory back, whenever it is aborted', async (_, from, to) => {
    const { storage, block, blocks } = await storedBlock(MiB);
    let isDone = false;
    for (let ticks = 0; !isDone; ticks++) {
      const abort = new AbortController();
      const reading = blocks.read(block, { range: { from, to, of: MiB }, signal: abort.signal }).then(
        (bytes) => {
          isDone = !abort.signal.aborted;
          give(bytes);
        },
        (error) => expect(error).toMatchObject({ code: 'request.aborted' }),
      );
      for (let tick = 0; tick < ticks; tick++) await Promise.resolve();
      abort.abort();
      await reading;
      await setImmediate();
      expect(storage.context.blockMemory.usedBytes, `after ${ticks} ticks`).toBe(0);
    }
  });

  test('decodes nothing while the fragments are in their slots, or are being moved', async () => {
    const { storage, block, expectRange, coding, traffic, queued } = await storedBlock(MiB);
    await expectRange(0, MiB);
    await exchangeSlots(storage, block, { isMoving: true });
    await expectRange(0, MiB);
    expect(coding.counts.decodedReads).toBe(0);
    expect(traffic.bytes / MiB).toBeCloseTo(2);
    expect(await queued()).toBeUndefined();
  });

  test('costs k fragments or k chunks if a fragment is missing, and queues the block', async () => {
    const { expectRange, fragment, traffic, queued } = await storedBlock(MiB);
    await deleteBlock(fragment(1).volume, fragment(1).address);
    await expectRange(0, MiB);
    expect(traffic.bytes / MiB).toBeCloseTo(1);
    await expectRange(330 * KiB, 331 * KiB);
    expect(traffic.bytes / MiB).toBeCloseTo(1.25);
    expect(await queued()).toEqual([fragment(1).volume.id]);
  });

  test.each([2, 4])('does not decode from the wrong fragment %i, and queues it', async (wrong) => {
    const { expectRange, fragment, queued } = await storedBlock(MiB);
    await forgeFragment(fragment(wrong));
    fragment(0).registered.volume = undefined;
    await expectRange(0, 10);
    await expectRange(0, MiB);
    expect(await queued()).toEqual([fragment(wrong).volume.id]);
  });

  test('fails if only a wrong fragment makes k, and succeeds when another returns', async () => {
    const { expectRange, fragment, queued } = await storedBlock(MiB);
    await forgeFragment(fragment(4));
    const { registered, volume } = fragment(1);
    fragment(0).registered.volume = undefined;
    registered.volume = undefined;
    await expect(expectRange(0, 10)).rejects.toMatchObject({ code: 'block.unavailable' });
    expect(await queued()).toBeDefined();
    registered.volume = volume;
    await expectRange(0, 10);
  });

  test('finds fragments that the layout does not expect', async () => {
    const { storage, block, expectRange, fragment } = await storedBlock(MiB);
    await exchangeSlots(storage, block, { isMoving: false });
    fragment(5).registered.volume = undefined;
    await expectRange(5, MiB);
  });

  test('is hedged around a slow volume, but only for a share of the small ranges', async () => {
    const { time, storage, expectRange, fragment, coding } = await storedBlock(MiB);
    const { registered, volume } = fragment(0);
    const read: typeof volume.read = (address, range, call) =>
      storage.context.clock.sleep(5_000, call).then(() => volume.read(address, range));
    registered.volume = wrapVolume(volume, { read });
    const readMany = async () => {
      for (let count = 0; count < 100; count++) await expectRange(0, 10);
    };
    await time.run(readMany(), 600_000, 'small reads');
    // The first 32 hedges were saved up.
    expect(coding.counts.decodedReads).toBe(32 + 9);
    for (let count = 0; count < 3; count++) await time.run(expectRange(0, MiB), 1_001, 'a whole block');
    registered.isUnreliable = true;
    await time.run(readMany(), 1, 'reads around an unreliable volume');
  });

  test('ends and releases its memory when it is aborted', async () => {
    const { time, storage, block, blocks, fragment, coding } = await storedBlock(MiB);
    for (const { registered, volume } of [0, 1, 2].map(fragment))
      registered.volume = wrapVolume(volume, {
        read: (...args) => raceAbort(new Promise(() => undefined), args[2]?.signal),
      });
    const stop = new AbortController();
    storage.context.clock.timer(3_000, () => stop.abort());
    const read = blocks.read(block, { signal: stop.signal });
    await expect(time.run(read, 3_001, 'the read')).rejects.toMatchObject({ code: 'request.aborted' });
    expect(coding.readPool.inUse).toBe(0);
  });
});

describe('the full check', () => {
  test('replaces a wrong fragment and writes a missing one', async () => {
    const { storage, block, expectRange, fragment, coding, queued } = await storedBlock(MiB);
    const [wrong, missing] = [fragment(0), fragment(5)];
    await forgeFragment(wrong);
    // This read makes the store remember the checksums of the wrong fragment.
    await expectRange(1, 10);
    await deleteBlock(missing.volume, missing.address);
    expect(await checkCodedBlock(storage.repair, block)).toMatchObject({
      written: [wrong.volume.id, missing.volume.id],
      wrong: [wrong.volume.id],
      unrepaired: [],
    });
    expect(await checkCodedBlock(storage.repair, block)).toMatchObject({ written: [], unrepaired: [] });
    await expectRange(0, 10);
    expect(coding.counts).toEqual({ decodedReads: 0, wrongFragments: 1 });
    expect(await queued()).toBeUndefined();
  });

  test('changes nothing if no k fragments match the name', async () => {
    const { storage, block, fragment } = await storedBlock(128 * KiB);
    const [right] = await rebuildFragments(storage.repair, block);
    for (const index of [0, 3, 4]) await forgeFragment(fragment(index));
    await expect(checkCodedBlock(storage.repair, block)).rejects.toThrow('no 4 of the 6 available fragments');
    if (right !== undefined) await fragment(0).volume.put(right, { replace: true });
    expect((await checkCodedBlock(storage.repair, block)).wrong).toEqual([
      fragment(3).volume.id,
      fragment(4).volume.id,
    ]);
  });

  test('fences what it relies on, and does not vouch for a volume that is offline', async () => {
    const { storage, block, fragment } = await storedBlock(100);
    const { volume, address } = fragment(2);
    const token = await volume.deleteToken();
    fragment(0).registered.isOffline = true;
    const away = [fragment(0).volume.id];
    expect(await checkCodedBlock(storage.repair, block)).toMatchObject({ unrepaired: away, unchecked: away });
    expect(await volume.delete(address, { token })).toBe(false);
  });
});
