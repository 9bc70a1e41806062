import { expect, test } from 'vitest';
import { afterIteration, systemClock } from '../../base/clock.ts';
import { KiB, MiB } from '../../base/units.ts';
import { type Transfer, TransferMemory } from './transfer-memory.ts';

const newMemory = (maxWaitMs: number) =>
  new TransferMemory({ clock: systemClock, capacityBytes: 2 * MiB, largestBytes: MiB, maxWaitMs });

function transferOf(
  key: string,
  clientWait = { isWaiting: false, totalMs: 0 },
  interrupt = (): void => undefined,
): Transfer {
  return {
    requester: { key, team: key, address: '192.0.2.1' },
    signal: new AbortController().signal,
    link: { clientWait, interrupt },
  };
}

test('bodies that arrive side by side all finish, although together they are far larger than the memory', async () => {
  const memory = newMemory(600_000);
  let [heldBytes, mostBytes] = [0, 0];
  const receive = async (key: string) => {
    using hold = memory.hold(transferOf(key), MiB);
    for (let bytes = 64 * KiB; bytes <= MiB; bytes += 64 * KiB) {
      await hold.cover(bytes);
      heldBytes += 64 * KiB;
      mostBytes = Math.max(mostBytes, heldBytes);
      await new Promise<void>(afterIteration);
    }
    heldBytes -= MiB;
  };
  await Promise.all(Array.from({ length: 12 }, (_, at) => receive(`key-${at % 4}`)));
  expect(mostBytes).toBeLessThanOrEqual(2 * MiB);
});

test.concurrent.for([
  { waiter: 'another', isWaiting: true, isCut: true },
  { waiter: 'another', isWaiting: false, isCut: false },
  { waiter: 'holder', isWaiting: true, isCut: false },
])('a slow holder is cut off only for another key, and only while it stalls: %j', async (given, { expect }) => {
  const memory = newMemory(1500);
  const clientWait = { isWaiting: given.isWaiting, totalMs: 0 };
  const hold = memory.hold(
    transferOf('holder', clientWait, () => hold.release()),
    MiB,
  );
  await hold.cover(MiB);
  clientWait.totalMs = 2000;
  const waiting = memory.hold(transferOf(given.waiter), MiB).cover(MiB);
  expect(await Promise.allSettled([waiting])).toMatchObject([{ status: given.isCut ? 'fulfilled' : 'rejected' }]);
});
