import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { safetensorsOf } from '../../../test/support/safetensors.ts';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { KiB, MiB } from '../../base/units.ts';
import { withVolumeFaults } from '../volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';

test('a copy that decrypts leaves memory for its writes, however far it reads ahead', async () => {
  const schedule = new FaultSchedule({ seed: 1, rates: { 'read:delay': 1 }, maxDelayMs: 50 });
  const clock = systemClock;
  const { store } = await startMemoryStorage({
    volumes: 3,
    limits: { largeTensorBytes: 1024 },
    openVolume: async (id) => withVolumeFaults(new MemoryVolume({ id, clock }), { schedule, clock }),
  });
  await store.createBucket('small-blocks', { set: { blockBytes: 1280 * KiB } });
  await store.createBucket('bucket', { set: { blockBytes: 64 * MiB } });
  // The writes of the small tensors need little memory, so the reads take the rest before the large one begins.
  const sizes = [...Array.from({ length: 40 }, () => 256 * KiB), 40 * MiB];
  const content = safetensorsOf(sizes.map((bytes, at) => ({ name: `tensor${at}`, data: randomBytes(bytes) })));
  const object = { body: bodyOf(content), headers: { metadata: {} }, encryption: { kind: 'sse-s3' } } as const;
  await store.put('small-blocks', 'source', object);
  await store.copy({ bucket: 'small-blocks', key: 'source' }, { bucket: 'bucket', key: 'target' });
  expect((await readAll(await store.get('bucket', 'target'))).equals(content)).toBe(true);
});
