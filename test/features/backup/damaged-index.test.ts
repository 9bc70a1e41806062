/** The local index says which blocks a backup can leave out, and which packs pruning can delete. */
import { globSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished, test } from 'vitest';
import { Repository } from '../../../src/features/backup/repository.ts';
import { Backups, secret, stateOf } from './in-memory.ts';

function damageIndex({ workDir }: Repository, statement: string): void {
  using database = new DatabaseSync(globSync(`${workDir}/index-*.db`).join());
  database.exec(statement);
}

test.each([
  'DELETE FROM blocks',
  'UPDATE blocks SET name = zeroblob(33)',
  'UPDATE blocks SET pack = pack + 2',
  'UPDATE blocks SET bytes = 0',
  'DROP TABLE blocks',
])('pruning deletes nothing that is needed after %s', async (statement) => {
  const backups = await Backups.start();
  await backups.put('key');
  const snapshot = await backups.backUp();
  damageIndex(backups.repository, statement);
  await backups.prune();
  expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store));
});

test.each(['prune', 'backUp'] as const)('%s stops if the index is damaged while it runs', async (job) => {
  const backups = await Backups.start();
  await backups.put('key');
  const snapshot = await backups.backUp();
  let isDamaging = true;
  const get: typeof backups.files.get = (name, ...rest) => {
    if (isDamaging && name.startsWith('catalog/')) damageIndex(repository, 'DELETE FROM blocks');
    return backups.files.get(name, ...rest);
  };
  const repository = backups.open({ files: { ...backups.files, get } });
  await expect(backups[job](repository)).rejects.toThrow('The local index');
  isDamaging = false;
  await backups[job](repository);
  expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store));
});

test('an index in which a pack has lost its id is rebuilt after a restart', async () => {
  const backups = await Backups.start();
  await backups.put('key');
  await backups.backUp();
  const { files, workDir, clock, random } = backups.repository;
  damageIndex(backups.repository, 'UPDATE packs SET id = NULL');
  const restarted = new Repository({ files, workDir, clock, random, secret });
  onTestFinished(() => restarted.close());
  expect((await backups.backUp(restarted)).increments).toBe(1);
});
