/** Downloads over a port that delays its messages, amid recalls, evictions, damage and the death of the borrower. */
import { mkdtemp, open, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { delayedChannel } from '../../../test/support/delayed-channel.ts';
import { newFileVolume, readExtent } from '../../../test/support/file-volumes.ts';
import { forgetPages } from '../../../test/support/forget-pages.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import { type FileSpan, libc } from '../../base/os/libc.ts';
import { pick, type Random, seededRandom } from '../../base/random.ts';
import { MiB } from '../../base/units.ts';
import { checkEveryMs } from '../../store/object/send/lend-pieces.ts';
import { buffersOf } from '../../store/object/send/read-pieces.ts';
import { serveStore } from './serve-store.ts';
import { connectStore } from './thread-store.ts';

const death = new CopysetError('closed', 'the thread ended');
const size = 3 * MiB;
const keys = ['plain', 'encrypted'] as const;
/** This makes recalls frequent. */
const clock: Clock = { ...systemClock, timer: (ms, act) => systemClock.timer(ms === checkEveryMs ? 1 : ms, act) };

async function start(random: Random) {
  const root = await mkdtemp(join(tmpdir(), 'copyset-lent-'));
  const blockMemory = new BlockMemory({ budgetBytes: 16 * MiB, poisons: true });
  const storage = await startMemoryStorage({
    volumes: 2,
    clock,
    blockMemory,
    memoryBytes: 6 * MiB,
    maxWaitMs: 60_000,
    openVolume: (id) => newFileVolume(join(root, id), id, blockMemory),
    bucketDefaults: { copies: 2, writeQuorum: 2, blockBytes: 1.25 * MiB },
  });
  onTestFinished(async () => {
    // Closing a volume waits until all its file ranges are released.
    for (const { volume } of storage.registry.all()) await volume?.close();
    await rm(root, { recursive: true });
  });
  await storage.store.createBucket('bucket');
  const contents = { plain: random.bytes(size), encrypted: random.bytes(size) };
  for (const key of keys) {
    const encryption = key === 'plain' ? undefined : ({ kind: 'sse-s3' } as const);
    await storage.store.put('bucket', key, { body: bodyOf(contents[key]), headers: { metadata: {} }, encryption });
  }
  const names = await readdir(root, { recursive: true });
  const segments = names.filter((name) => name.endsWith('.seg')).map((name) => join(root, name));
  await using damaged = await open(pick(random, segments), 'r+');
  for (let count = 0; count < 3; count++) await damaged.write('damage', MiB / 4 + random.integer(5 * MiB));
  return { storage, contents, segments };
}

test.runIf(libc).each([1, 2, 3])('no byte is wrong and everything is released, with seed %i', async (seed) => {
  const random = seededRandom(seed);
  const { storage, contents, segments } = await start(random);
  const download = async () => {
    const channel = delayedChannel(random);
    const [server, remote] = [serveStore(storage.services, channel.port1), connectStore(channel.port2)];
    const key = pick(random, keys);
    const [first, last] = [random.integer(MiB), size - 1 - random.integer(MiB)];
    const reader = await remote.store.get('bucket', key, { range: { kind: 'from', first, last } });
    let at = first;
    const receive = (bytes: Uint8Array) => {
      expect(Buffer.compare(bytes, contents[key].subarray(at, at + bytes.byteLength))).toBe(0);
      at += bytes.byteLength;
      return bytes.byteLength;
    };
    const sendFile = (span: FileSpan) =>
      receive(readExtent({ span }).subarray(0, pick(random, [span.bytes, random.integer(span.bytes)])));
    const buffers = buffersOf(reader.pieces({ sendsFiles: random.integer(3) === 0 }), { sendFile });
    for (let next = await buffers.next(); !next.done; next = await buffers.next()) {
      for (let iterations = random.integer(4); iterations > 0; iterations--) await nextIteration();
      receive(next.value.bytes);
      next.value.release();
      const fate = random.integer(60);
      if (fate === 0) return await buffers.return?.();
      if (fate === 1) return await server.close(death);
      if (fate === 2) segments.forEach(forgetPages);
    }
    return expect(at).toBe(last + 1);
  };
  for (let round = 0; round < 2; round++) await Promise.all(Array.from({ length: 6 }, download));
  await expect.poll(() => storage.context.memory.inUse).toBe(0);
});
