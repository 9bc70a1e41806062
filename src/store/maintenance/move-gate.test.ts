import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { present } from '../../base/assert.ts';
import { systemClock } from '../../base/clock.ts';
import { parseCode } from '../../base/erasure-code.ts';
import { classWithCode } from '../replica/coded-classes.ts';
import type { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { MoveGate } from './move-gate.ts';

test('a conversion waits for an offline volume, and after each GiB for the collector if space is short', async () => {
  const { kv, store, registry, repair, collector } = await startMemoryStorage({ volumes: 4, graceMs: 0 });
  const classId = await classWithCode(kv, { code: parseCode('2+2') }, {});
  await store.createBucket('models', { set: { copies: 4 } });
  await store.put('models', 'old', { body: bodyOf(Buffer.alloc(100)), headers: { metadata: {} } });
  let nowMs = 0;
  const gate = new MoveGate({ ...repair, clock: { ...systemClock, monotonicMs: () => nowMs } });
  const obstacleAfter = (bytes: number) => {
    gate.count(bytes);
    return gate.obstacle(classId);
  };
  const first = present(registry.all()[0], 'a volume');
  first.isOffline = true;
  expect(await obstacleAfter(0)).toContain(first.entry.id);
  first.isOffline = false;
  expect(await obstacleAfter(2 ** 30)).toBeUndefined();

  (first.volume as MemoryVolume).setCapacity(2 ** 20);
  expect(await obstacleAfter(2 ** 29)).toBeUndefined();
  for (const bytes of [2 ** 29, 0]) expect(await obstacleAfter(bytes)).toContain('garbage collection');
  await store.delete('models', 'old');
  await expect.poll(async () => (await collector.collect()).purged).toBe(1);
  expect(await obstacleAfter(0)).toBeUndefined();

  expect(await obstacleAfter(2 ** 30)).toContain('garbage collection');
  nowMs += 10 * 60_000;
  expect(await obstacleAfter(0)).toBeUndefined();
});
