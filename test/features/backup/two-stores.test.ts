/** Two stores, or two copies of one store, that have the same `backup-url`. */
import { expect, test } from 'vitest';
import { type CreateOptions, createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { directoryFiles } from '../../../src/features/backup/drivers/directory.ts';
import { prune } from '../../../src/features/backup/prune.ts';
import type { Source } from '../../../src/features/backup/write-access.ts';
import { rangeOf } from '../../../src/store/catalog/codec/keys.ts';
import { MemoryDisk } from '../../../src/store/disk/memory/memory-disk.ts';
import { Backups, startStore, stateOf, withHook } from './in-memory.ts';

const keep = { allForMs: 0, daily: 0, weekly: 0 };

async function twoStores(storeId = 'second') {
  const backups = await Backups.start();
  await backups.put('key', 20_000);
  const other: Source = { ...(await startStore()).context, storeId };
  return {
    backups,
    other,
    backUpOther: (options: Partial<CreateOptions> = {}) =>
      createSnapshot(backups.open(), other, { scope: 'store', ...options }),
    pruneOther: (dryRun = false) => prune(backups.open(), other, { keep, nowMs: 0, dryRun }),
    /** Makes a backup of the first store, and runs `meanwhile` before it writes the first file of `folder`. */
    backUpWith: (folder: string, meanwhile: () => Promise<unknown>) => {
      let ran: Promise<unknown> | undefined;
      const files = withHook(backups.files, async (_, name) => {
        if (name.startsWith(folder)) ran ??= meanwhile();
        await ran;
      });
      return backups.backUp(backups.open({ files }));
    },
  };
}

test.each(['second', 'original'])('store %s leaves a first backup alone that is still running', async (storeId) => {
  const { backups, backUpOther, pruneOther, backUpWith } = await twoStores(storeId);
  const snapshot = await backUpWith('catalog', async () => {
    await expect(pruneOther()).rejects.toThrow('belong to another');
    await expect(backUpOther()).rejects.toThrow('belong to another');
  });
  expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store));
});

test('of two stores that find the repository empty, only one continues', async () => {
  const { backups, backUpOther, backUpWith } = await twoStores();
  await expect(backUpWith('owner', backUpOther)).rejects.toThrow('Another job has begun');
  await backUpOther();
  expect((await backups.repository.snapshots()).snapshots.map(({ storeId }) => storeId)).toEqual(['second', 'second']);
});

test.each(['catalog', 'snapshots'])('an adoption ends a backup that has reached %s', async (folder) => {
  const { backups, backUpOther, backUpWith } = await twoStores();
  await expect(backUpWith(folder, () => backUpOther({ adopts: true }))).rejects.toThrow('Another job has begun');
  expect((await backups.repository.snapshots()).snapshots).toMatchObject([{ storeId: 'second' }]);
  await expect(backups.backUp()).rejects.toThrow('belong to another store');
});

test('a store and its clone never continue the same backups in turns', async () => {
  const { backups, other, backUpOther } = await twoStores('original');
  await backups.backUp();
  const { entries } = await backups.source.kv.range({ ...rangeOf('backupRun'), limit: 10 });
  await other.kv.commit({ put: entries });
  for (let count = 0; count < 3; count++) await backups.backUp();
  for (let count = 0; count < 5; count++) await expect(backUpOther()).rejects.toThrow('another copy of this store');
  await backUpOther({ adopts: true });
  await expect(backups.backUp()).rejects.toThrow('another copy of this store');
});

test('a dry run does not bind the repository to a store', async () => {
  const { backups, pruneOther } = await twoStores();
  await pruneOther(true);
  expect((await backups.backUp()).versions).toBe(1);
});

test('a backup fails if something that ignores job files deletes its packs', async () => {
  const { backups, backUpWith } = await twoStores();
  const deletePacks = async () => {
    for (const name of (await backups.fileSizes()).keys()) await backups.files.delete(name, {});
  };
  await expect(backUpWith('catalog', deletePacks)).rejects.toThrow('during the backup');
  expect((await backups.repository.snapshots()).snapshots).toEqual([]);
  expect((await backups.restore(await backups.backUp())).state).toEqual(await stateOf(backups.storage.store));
});

test('a clone is still refused after it has made many backups elsewhere', async () => {
  const { backups, other, pruneOther } = await twoStores('original');
  await backups.backUp();
  const elsewhere = backups.open({ files: { ...directoryFiles(new MemoryDisk()), url: '/elsewhere' } });
  for (let count = 0; count < 2; count++) await createSnapshot(elsewhere, other, { scope: 'store' });
  await expect(pruneOther()).rejects.toThrow('another copy of this store');
});

test('a store owns its backups under each of their URLs', async () => {
  const { backups } = await twoStores();
  for (const url of ['/a', '/b', '/b', '/a']) await backups.backUp(backups.open({ files: { ...backups.files, url } }));
  expect((await backups.repository.snapshots()).snapshots).toHaveLength(4);
});

test('a store that adopts a full repository can prune it', async () => {
  const { backups, other, pruneOther } = await twoStores();
  await backups.backUp();
  await backups.backUp();
  const files = withHook(backups.files, (_, name) => {
    if (name.startsWith('snapshots')) throw new Error('no space');
  });
  const adoption = createSnapshot(backups.open({ files }), other, { scope: 'store', adopts: true });
  await expect(adoption).rejects.toThrow('no space');
  await expect(pruneOther()).resolves.toBeDefined();
  await expect(backups.prune()).rejects.toThrow('belong to another store');
});
