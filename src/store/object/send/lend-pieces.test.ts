import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { maxSliceBytes, minSliceBytes } from '../content/block-sizes.ts';
import { checkEveryMs } from './lend-pieces.ts';

const clock: Clock = { ...systemClock, timer: (ms, act) => systemClock.timer(ms === checkEveryMs ? 1 : ms, act) };
const content = seededRandom(1).bytes(4 * MiB);

test.each([
  [8 * MiB, maxSliceBytes],
  [4 * MiB, minSliceBytes],
])(
  'with a budget of %d bytes, a stalled client loses its blocks and pays for a slice of %d',
  async (memoryBytes, sliceBytes) => {
    const bucketDefaults = { copies: 1, writeQuorum: 1, blockBytes: 2 * MiB };
    const { store, context } = await startMemoryStorage({ volumes: 1, clock, memoryBytes, bucketDefaults });
    await store.createBucket('bucket');
    await store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    const received: Uint8Array[] = [];
    for await (const { bytes } of (await store.get('bucket', 'key')).buffers)
      if (received.push(bytes) === 1) await expect.poll(() => context.memory.inUse).toBe(2 * sliceBytes);
    expect(received[0]).toHaveLength(sliceBytes);
    expect([Buffer.compare(Buffer.concat(received), content), context.memory.inUse]).toEqual([0, 0]);
  },
);

test('a large piece from a cache is lent in block memory, which its release frees', async () => {
  const bucketDefaults = { copies: 1, writeQuorum: 1, blockBytes: MiB };
  const { store, context } = await startMemoryStorage({ volumes: 1, bucketDefaults });
  await store.createBucket('bucket');
  await store.put('bucket', 'key', { body: bodyOf(content.subarray(0, MiB)), headers: { metadata: {} } });
  const usedMiB: number[] = [];
  for await (const piece of (await store.get('bucket', 'key')).pieces()) {
    usedMiB.push(Math.floor(context.blockMemory.usedBytes / MiB));
    piece.release({ end: MiB });
  }
  expect([...usedMiB, context.blockMemory.usedBytes]).toEqual([1, 0]);
});

test('a stalled client loses its pieces after a while even if memory is plentiful', async () => {
  let skippedMs = 0;
  const { store, context } = await startMemoryStorage({
    volumes: 1,
    clock: { ...clock, monotonicMs: () => clock.monotonicMs() + skippedMs },
    memoryBytes: 256 * MiB,
    bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: 2 * MiB },
  });
  await store.createBucket('bucket');
  await store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
  const received: Uint8Array[] = [];
  for await (const { bytes } of (await store.get('bucket', 'key')).buffers) {
    if (received.push(bytes) > 1) continue;
    skippedMs = 10_000;
    await expect.poll(() => context.memory.inUse).toBe(2 * maxSliceBytes);
  }
  expect(Buffer.compare(Buffer.concat(received), content)).toBe(0);
});
