import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import { maxSliceBytes, minSliceBytes } from '../../replica/piece.ts';
import { checkEveryMs } from './lend-pieces.ts';

/** The lender's checks run only when the test says so. An early one would recall a piece before its first slice. */
function clockWithChecks() {
  const checks = new Set<() => void>();
  let skippedMs = 0;
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => systemClock.monotonicMs() + skippedMs,
    timer: (ms, act) => {
      if (ms !== checkEveryMs) return systemClock.timer(ms, act);
      checks.add(act);
      return () => void checks.delete(act);
    },
  };
  const stall = (ms: number) => {
    for (const endMs = skippedMs + ms; skippedMs < endMs; skippedMs += checkEveryMs) for (const act of checks) act();
  };
  return { clock, stall };
}

const content = seededRandom(1).bytes(4 * MiB);

test.each([
  [256 * MiB, maxSliceBytes, 6000],
  [8 * MiB, maxSliceBytes, 500],
  [4 * MiB, minSliceBytes, 500],
])(
  'with a budget of %d bytes, a stalled client loses its blocks and pays for a slice of %d after %d ms',
  async (memoryBytes, sliceBytes, stalledMs) => {
    const { clock, stall } = clockWithChecks();
    const bucketDefaults = { copies: 1, writeQuorum: 1, blockBytes: 2 * MiB };
    const { store, context } = await startMemoryStorage({ volumes: 1, clock, memoryBytes, bucketDefaults });
    await store.createBucket('bucket');
    await store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    const received: Uint8Array[] = [];
    for await (const { bytes } of (await store.get('bucket', 'key')).buffers) {
      if (received.push(bytes) > 1) continue;
      stall(stalledMs);
      await expect.poll(() => context.memory.inUse).toBe(2 * sliceBytes);
    }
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
