import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { startCodedStorage } from '../../../../test/support/coded-blocks.ts';
import { newFileVolume, sentParts } from '../../../../test/support/file-volumes.ts';
import { noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { BlockMemory } from '../../../base/memory/block-memory.ts';
import { libc } from '../../../base/os/libc.ts';
import { MiB } from '../../../base/units.ts';

test.runIf(libc !== undefined)('a healthy download is one file range for each data fragment', async () => {
  const root = await mkdtemp(join(tmpdir(), 'copyset-fragments-'));
  const blockMemory = new BlockMemory({ budgetBytes: 16 * MiB });
  const { store, classId, registry, context } = await startCodedStorage('4+2', {
    // Time stands still, so that a busy machine causes no stragglers, no hedges and no volumes that count as slow.
    clock: { ...systemClock, monotonicMs: () => 0, timer: () => () => undefined },
    blockMemory,
    openVolume: (id) => newFileVolume(join(root, id), id, blockMemory),
    bucketDefaults: { blockBytes: 4 * MiB },
  });
  onTestFinished(async () => {
    await Promise.all(registry.local().map((volume) => volume.close()));
    await rm(root, { recursive: true });
  });
  const content = context.random.bytes(4 * MiB + 700_001);
  await store.createBucket('bucket', { classId });
  await store.put('bucket', 'key', { body: bodyOf(content), headers: noHeaders });
  const download = async () => {
    const { bytes, kinds } = await sentParts(await store.get('bucket', 'key'));
    expect(bytes.equals(content)).toBe(true);
    return kinds.filter((kind) => kind === 'file').length;
  };
  // The first download opens the segments, and the second one verifies the fragments in them. That must be repeated if
  // the kernel evicts them.
  await expect.poll(download, { timeout: 20_000 }).toBe(8);
  for (const registered of registry.all().slice(0, 2)) registered.isOffline = true;
  expect(await download()).toBeLessThan(8);
  expect(equalBytes(await readAll(await store.get('bucket', 'key')), content)).toBe(true);
});
