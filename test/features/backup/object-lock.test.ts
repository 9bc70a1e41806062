/** A restore brings locks back, and never removes a locked version. */

import { expect, test } from 'vitest';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { Backups, stateOf } from './in-memory.ts';

const locked = { code: 'object.locked' };

async function lockedBackup() {
  const backups = await Backups.start();
  const { store } = backups.storage;
  const objectLock = { defaultRetention: { mode: 'COMPLIANCE', days: 1 } } as const;
  await store.changeBucket('runs', { versioning: 'enabled', objectLock });
  await backups.put('key', 'saved');
  return { backups, store, objectLock, saved: await store.head('runs', 'key'), snapshot: await backups.backUp() };
}

test('a restored bucket has its object lock, and its versions have their locks', async () => {
  const { backups, objectLock, saved, snapshot } = await lockedBackup();
  const { store } = (await backups.restore(snapshot)).storage;
  expect((await store.headBucket('runs')).objectLock).toEqual(objectLock);
  await expect(store.delete('runs', 'key', { versionId: saved.versionId })).rejects.toMatchObject(locked);
});

test('a restore that overwrites adds a version, and locks it only in a bucket with object lock', async () => {
  const { backups, store, saved, snapshot } = await lockedBackup();
  await backups.put('key', 'newer');
  await store.createBucket('scratch');
  const before = await stateOf(store);
  const restore = (into: string) =>
    restoreObjects(backups.open(), snapshot, backups.storage.context, { bucket: 'runs', into, overwrites: true });
  expect((await restore('runs')).lostSettings).toEqual([]);
  expect((await restore('scratch')).lostSettings).toEqual([expect.stringContaining('lock is off in bucket scratch')]);
  expect(await stateOf(store)).toEqual(expect.arrayContaining(before));
  expect(await store.head('runs', 'key')).toMatchObject({ etag: saved.etag, lock: saved.lock });
  await store.delete('scratch', 'key');
});
