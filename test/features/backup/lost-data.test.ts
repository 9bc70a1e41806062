/** A restore makes objects readable whose data the store has lost. */

import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { comparingDuplicates } from '../../../src/store/volume/compare-duplicates.ts';
import type { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import { readAll } from '../../support/bodies.ts';
import { Backups } from './in-memory.ts';

test.each(['runs', 'other'])('blocks have damage that no reader has met yet (into %s)', async (into) => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  const content = Buffer.from(backups.random.bytes(2000));
  await backups.put('model', content);
  const snapshot = await backups.backUp();
  const volume = backups.volume as MemoryVolume;
  present(backups.storage.registry.get(volume.id), 'the volume').volume = comparingDuplicates(volume);
  for (const { address } of await volume.list({ limit: 100 })) volume.corrupt(address, (stored) => stored.fill(0, -50));

  await restoreObjects(backups.open(), snapshot, context, { bucket: 'runs', into });
  expect(Buffer.from(await readAll(await store.get(into, 'model')))).toEqual(content);
});
