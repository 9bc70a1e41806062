/**
 * The database is rolled back under a running collector, without a restart. No object is lost by that, which makes it
 * hard to notice.
 */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { openCursor } from '../../../src/store/catalog/positions.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { startCollectedStore } from './collected-store.ts';

async function startSite() {
  const database = new MemoryKv({ random: seededRandom(2) });
  const store = await startCollectedStore(database);
  /** Returns the function that rolls the database back to this moment. */
  const save = async () => {
    await store.history.round();
    const { revision } = await database.status();
    return () => {
      database.file.rollbackTo(revision);
      expect(database.file.status.revision).toBe(revision);
    };
  };
  return { ...store, database, save };
}

test.each(['the PUT', 'a purge'])('a running PUT keeps a block that %s had taken out of the trash', async (remover) => {
  const { history, collector, fillTrash, beginPut, purge, expectObject, save } = await startSite();
  await fillTrash();
  await collector.collect();
  const rollBack = await save();
  if (remover === 'a purge') await purge();
  const finishPut = await beginPut('again');
  await history.round();
  rollBack();
  await expect(purge()).rejects.toThrow('no blocks are deleted');

  await history.accept();
  const purging = purge();
  await expect.poll(() => collector.waitingFor()).toMatch('running writes');
  await Promise.all([finishPut(), purging]);
  await expectObject('again');
});

test.each([0, 20])('a pass fails after a rollback during its scan and %i more commits', async (commits) => {
  const { database, collector, hooks, put, save } = await startSite();
  const rollBack = await save();
  for (let count = 0; count < 5; count++) await openCursor(database, 'heartbeat');
  hooks.afterVersions = async () => {
    rollBack();
    await put('new');
    for (let count = 0; count < commits; count++) await openCursor(database, 'heartbeat');
  };
  await expect(collector.collect()).rejects.toMatchObject({ code: 'kv.compacted' });
});
