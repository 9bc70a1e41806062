import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { present } from '../../base/assert.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { changePlacement, readPlacement, removeVolumeEntry } from './placement.ts';
import { volumeCodec, volumeKey } from './records/volume-entry.ts';

test('two jobs can remove the same unused volume at once, but none can remove one that is in use', async () => {
  const { kv, registry, store } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('models');
  const { entry } = present(registry.all()[0], 'a volume');
  const id = 'f'.repeat(entry.id.length) as VolumeId;
  await kv.commit({ put: [{ key: volumeKey(id), value: volumeCodec.encode({ ...entry, id, state: 'retired' }) }] });

  await Promise.all([removeVolumeEntry(kv, id), removeVolumeEntry(kv, id)]);
  await expect(removeVolumeEntry(kv, entry.id)).rejects.toThrow('still in use');
  expect((await readPlacement(kv)).volumes).toHaveLength(3);
});

test('an unused volume is removed although a layout changes meanwhile', async () => {
  const { kv, registry, store } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('models');
  const { entry } = present(registry.all()[0], 'a volume');
  const id = 'f'.repeat(entry.id.length) as VolumeId;
  await kv.commit({ put: [{ key: volumeKey(id), value: volumeCodec.encode({ ...entry, id, state: 'retired' }) }] });
  const before = present((await readPlacement(kv)).layouts[0], 'a layout');
  const layouts = [{ before, after: { ...before.record, epoch: before.record.epoch + 1 } }];
  const commitLate: Kv['commit'] = async (commit) => {
    await changePlacement(kv, { volumes: [], layouts });
    return kv.commit(commit);
  };

  await removeVolumeEntry(withCommit(kv, commitLate), id);
  expect((await readPlacement(kv)).volumes).toHaveLength(3);
});
