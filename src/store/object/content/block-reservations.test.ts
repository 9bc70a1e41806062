import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { BlockReservations } from './block-reservations.ts';

const blockBytes = 8 * MiB;

/** An upload that has reserved a block while another request waits for memory. Its timers run only in `runLoop`. */
async function startUpload() {
  const { context } = await startMemoryStorage({ volumes: 3, memoryBytes: blockBytes });
  const timers = new Set<{ readonly atMs: number; readonly act: () => void }>();
  let nowMs = 0;
  const timer: Clock['timer'] = (ms, act) => {
    const entry = { atMs: nowMs + ms, act };
    timers.add(entry);
    return () => timers.delete(entry);
  };
  const body = { ...bodyOf(new Uint8Array()), declaredBytes: blockBytes };
  const upload = new BlockReservations({ ...context, clock: { ...systemClock, timer } }, body, { blockBytes });
  await upload.next();
  void context.memory.acquireMore(blockBytes);
  /** Simulates 100 iterations of the event loop, in each of which the upload receives `bytes`. */
  const runLoop = ({ iterationMs, bytes }: { readonly iterationMs: number; readonly bytes: number }) => {
    for (let iteration = 0; iteration < 100 && upload.blockBytes === blockBytes; iteration++) {
      nowMs += iterationMs;
      upload.countReceived(bytes);
      for (const due of [...timers].filter(({ atMs }) => atMs <= nowMs)) {
        timers.delete(due);
        due.act();
      }
    }
  };
  return { upload, runLoop };
}

test('a slow client gets a short block', async () => {
  const { upload, runLoop } = await startUpload();
  runLoop({ iterationMs: 15, bytes: 2 * KiB });
  expect(upload.blockBytes).toBe(256 * KiB);
});

test('a client does not count as slow because the server rarely reads from it', async () => {
  const { upload, runLoop } = await startUpload();
  runLoop({ iterationMs: 100, bytes: 64 * KiB });
  expect(upload.blockBytes).toBe(blockBytes);
});

test('a client does not count as slow while its upload waits for the server', async () => {
  const { upload, runLoop } = await startUpload();
  void upload.waitForServer(new Promise(() => undefined));
  runLoop({ iterationMs: 15, bytes: 0 });
  expect(upload.blockBytes).toBe(blockBytes);
});
