import { expect, test } from 'vitest';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { copysetNow, putBlock } from '../../../test/support/replicated-blocks.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import { sealNamed } from '../volume/stored-form.ts';
import type { Volume } from '../volume/volume.ts';
import { setVolumeState } from './change-volumes.ts';

test('reads the last copy from any volume, even a retired one', async () => {
  const storage = await startMemoryStorage({ volumes: 5 });
  await storage.store.createBucket('models');
  const address = await putBlock(storage, 'models', 'weights');
  const copyset = await copysetNow(storage, address);
  const outside = storage.registry.all().find(({ entry }) => !copyset.includes(entry.id))?.entry.id as VolumeId;
  const volumeOf = (id: VolumeId) => storage.registry.volume(id) as Volume;
  const bytes = await readWholeBlock(volumeOf(copyset[0] as VolumeId), address);
  await volumeOf(outside).put(sealNamed(address.name, [bytes], address.classId));
  await setVolumeState(storage.kv, outside, { state: 'retired', reason: 'a test' });
  for (const id of copyset) await deleteBlock(volumeOf(id), address);
  expect(await storage.context.blocks.read(address)).toEqual(bytes);
  await deleteBlock(volumeOf(outside), address);
  await expect(storage.context.blocks.read(address)).rejects.toMatchObject({ code: 'block.unavailable' });
});
