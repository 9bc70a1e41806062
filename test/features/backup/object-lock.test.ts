/** A restore brings locks back. */

import { expect, test } from 'vitest';
import { Backups } from './in-memory.ts';

const locked = { code: 'object.locked' };

async function lockedBackup() {
  const backups = await Backups.start();
  const { store } = backups.storage;
  const objectLock = { defaultRetention: { mode: 'COMPLIANCE', days: 1 } } as const;
  await store.changeBucket('runs', { versioning: 'enabled', objectLock });
  await backups.put('key', 'saved');
  return { backups, objectLock, saved: await store.head('runs', 'key'), snapshot: await backups.backUp() };
}

test('a restored bucket has its object lock, and its versions have their locks', async () => {
  const { backups, objectLock, saved, snapshot } = await lockedBackup();
  const { store } = (await backups.restore(snapshot)).storage;
  expect((await store.headBucket('runs')).objectLock).toEqual(objectLock);
  await expect(store.delete('runs', 'key', { versionId: saved.versionId })).rejects.toMatchObject(locked);
});
