import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import type { ByteSink } from '../../../base/streams/byte-source.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { BodyFiller } from '../fill/body-filler.ts';
import { BlockReservations } from './block-reservations.ts';

const blockBytes = 8 * MiB;

/** Uploads that have reserved all memory. Their timers run only in `runLoop`. */
async function startUploads({ count = 1, waitsForServer = false, othersWait = true } = {}) {
  const { context } = await startMemoryStorage({ volumes: 3, memoryBytes: count * blockBytes });
  const timers = new Set<{ readonly atMs: number; readonly act: () => void }>();
  let nowMs = 0;
  const timer: Clock['timer'] = (ms, act) => {
    const entry = { atMs: nowMs + ms, act };
    timers.add(entry);
    return () => timers.delete(entry);
  };
  const deps = { clock: { ...systemClock, timer }, random: context.random };
  const sinks: ByteSink[] = [];
  const receive = (sink: ByteSink) => new Promise<never>(() => sinks.push(sink));
  const body = { ...bodyOf(new Uint8Array()), buffers: { receive, waitsForServer }, declaredBytes: blockBytes };
  for (let upload = 0; upload < count; upload++) {
    const filler = new BodyFiller(body, { classId: 3, md5Etags: false }, deps);
    void new BlockReservations(context, filler, { classId: 3, blockBytes, maxStoredBytes: blockBytes }).fillNext();
  }
  await expect.poll(() => sinks.length).toBe(count);
  if (othersWait) void context.memory.acquireMore(count * blockBytes);
  /** Simulates 100 iterations of the event loop, in each of which every upload receives `bytes`. */
  const runLoop = ({ iterationMs, bytes }: { readonly iterationMs: number; readonly bytes: number }) => {
    for (let iteration = 0; iteration < 100; iteration++) {
      nowMs += iterationMs;
      if (bytes > 0) for (const sink of sinks) sink.write(new Uint8Array(bytes));
      for (const due of [...timers].filter(({ atMs }) => atMs <= nowMs)) {
        timers.delete(due);
        due.act();
      }
    }
  };
  return { memory: context.memory, runLoop, timers };
}

test('a slow client gets a short block', async () => {
  const { memory, runLoop } = await startUploads();
  runLoop({ iterationMs: 15, bytes: 2 * KiB });
  expect(memory.inUse).toBe(256 * KiB);
});

test('stalled clients keep almost no memory, and share one timer', async () => {
  const { memory, runLoop, timers } = await startUploads({ count: 3 });
  runLoop({ iterationMs: 15, bytes: 0 });
  expect([memory.inUse, timers.size]).toEqual([3 * 16 * KiB, 1]);
});

test('a slow client keeps its block while nobody needs the memory', async () => {
  const { memory, runLoop } = await startUploads({ othersWait: false });
  runLoop({ iterationMs: 15, bytes: 2 * KiB });
  expect(memory.inUse).toBe(blockBytes);
});

test('a client does not count as slow because the server rarely reads from it', async () => {
  const { memory, runLoop } = await startUploads();
  runLoop({ iterationMs: 100, bytes: 64 * KiB });
  expect(memory.inUse).toBe(blockBytes);
});

test('a client does not count as slow while its upload waits for the server', async () => {
  const { memory, runLoop } = await startUploads({ waitsForServer: true });
  runLoop({ iterationMs: 15, bytes: 0 });
  expect(memory.inUse).toBe(blockBytes);
});
