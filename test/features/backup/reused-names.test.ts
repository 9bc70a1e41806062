import { expect, test } from 'vitest';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { isGranted } from '../../../src/store/catalog/records/attachment.ts';
import { Backups } from './in-memory.ts';

test('a restored bucket counts as the original, and another bucket of its name does not', async () => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  const grant = await store.headBucket('runs');
  const hasGrant = async (name: string) => isGranted([grant], (await findBucket(context.kv, name)).record);
  const snapshot = await backups.backUp();
  const restore = (into?: string) => restoreObjects(backups.open(), snapshot, context, { bucket: 'runs', into });

  await store.deleteBucket('runs');
  await store.createBucket('runs');
  await expect(restore()).rejects.toThrow('only fills a new bucket');
  expect(await hasGrant('runs')).toBe(false);

  await store.deleteBucket('runs');
  for (const into of [undefined, 'renamed']) await restore(into);
  expect([await hasGrant('runs'), await hasGrant('renamed')]).toEqual([true, false]);
});
