import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startCodedStorage } from '../../../test/support/coded-blocks.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { newFileVolume } from '../../../test/support/file-volumes.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { present } from '../../base/assert.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import { MiB } from '../../base/units.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { repairBlock } from './repair-block.ts';
import { scrubVolume } from './scrub.ts';

test.each(['copies', 'fragments'])('repair, confirmation and scrub of %s give all their memory back', async (kind) => {
  const root = await mkdtemp(join(tmpdir(), 'copyset-memory-'));
  const blockMemory = new BlockMemory({ budgetBytes: 16 * MiB });
  const options = { blockMemory, openVolume: (id: VolumeId) => newFileVolume(join(root, id), id, blockMemory) };
  const { context, registry, repair, classId } =
    kind === 'copies'
      ? { ...(await startMemoryStorage({ ...options, volumes: 3 })), classId: 3 }
      : await startCodedStorage('2+2', options);
  onTestFinished(async () => {
    await Promise.all(registry.local().map((volume) => volume.close()));
    await rm(root, { recursive: true });
  });
  const block = context.blocks.seal([context.random.bytes(MiB)], classId);
  const { ref, copyset } = await context.blocks.write(block, { quorum: 4 });
  const volume = present(registry.volume(copyset[0] as VolumeId), 'a volume');
  for (const { address } of await volume.list({ limit: 1 })) await deleteBlock(volume, address);

  expect(await repairBlock(repair, block.address, { verify: true })).toMatchObject({ written: [volume.id] });
  await context.blocks.confirm(ref, { classId, quorum: 4 });
  expect(await scrubVolume(repair, volume, async () => undefined)).toMatchObject({ findings: [] });
  expect([blockMemory.usedBytes, blockMemory.forgottenBytes]).toEqual([0, 0]);
});
