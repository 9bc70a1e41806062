/** Backups in a repository that refuses some calls, or gives wrong answers. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { prune } from '../../../src/features/backup/prune.ts';
import type { ListedFile, RepositoryFiles } from '../../../src/features/backup/repository-files.ts';
import { MemoryDisk } from '../../../src/store/disk/memory/memory-disk.ts';
import { Backups, stateOf, withHook } from './in-memory.ts';

const forced = { keep: { allForMs: 0, daily: 0, weekly: 0 }, nowMs: Number.MAX_SAFE_INTEGER, force: true };

/** Only the first of two snapshots has an object. */
async function withOldObject() {
  const backups = await Backups.start();
  await backups.put('old', 20_000);
  const [first, state] = [await backups.backUp(), await stateOf(backups.storage.store)];
  await backups.storage.store.delete('runs', 'old');
  await backups.backUp();
  return { backups, first, state };
}

function refusing(files: RepositoryFiles, refused: 'put' | 'delete', error: Error): RepositoryFiles {
  return withHook(files, (call) => {
    if (call === refused) throw error;
  });
}

test('backups need no right to delete', async () => {
  const backups = await Backups.start();
  const repository = backups.open({ files: refusing(backups.files, 'delete', new Error('denied')) });
  for (const increments of [0, 1, 2]) {
    await backups.put('key');
    expect(await backups.backUp(repository)).toMatchObject({ increments });
    await expect(backups.prune(repository)).rejects.toThrow('denied');
  }
});

test('over a quota, only a forced pruning deletes packs', async () => {
  const { backups } = await withOldObject();
  const repository = backups.open({ files: refusing(backups.files, 'put', new CopysetError('disk.full', 'quota')) });
  await expect(backups.prune(repository)).rejects.toThrow('quota');
  expect((await prune(repository, backups.source, forced)).freedBytes).toBeGreaterThan(20_000);
});

test('a snapshot that the listings omit keeps its data', async () => {
  const { backups, first, state } = await withOldObject();
  await backups.prune(backups.repository, first);
  const { files } = backups;
  const list: RepositoryFiles['list'] = async function* (folder, options) {
    for await (const file of files.list(folder, options)) if (!file.name.startsWith(first.id)) yield file;
  };
  await backups.prune(backups.open({ files: { ...files, list } }), first);
  expect((await backups.restore(first)).state).toEqual(state);
});

test('the schedule does not prune while a snapshot is away, but the operator can', async () => {
  const { backups, first } = await withOldObject();
  await backups.prune(backups.repository, first);
  await backups.repository.documents.delete(`snapshots/${first.id}`, {});
  const scheduled = () => prune(backups.repository, backups.source, { ...forced, force: false, isScheduled: true });
  await expect(scheduled()).rejects.toThrow('lacks 1 snapshot that this store has not expired');
  expect((await backups.prune()).freedBytes).toBeGreaterThan(20_000);
  for (const _ of [1, 2]) await backups.backUp().then(scheduled);
});

test('the schedule misses snapshots in an older copy of the repository, but not in a new repository', async () => {
  const { backups, first } = await withOldObject();
  const scheduled = () =>
    prune(backups.repository, backups.source, { keep: forced.keep, nowMs: forced.nowMs, isScheduled: true });
  const name = `snapshots/${first.id}.1`;
  const expired = present(await backups.files.get(name, undefined, {}), name);
  for (const _ of [1, 2]) await backups.prune();
  await backups.repository.documents.delete(`snapshots/${(await backups.backUp()).id}`, {});
  await backups.files.put(name, [expired], {});
  expect((await backups.backUp()).series).not.toBe(first.series);
  await expect(scheduled()).rejects.toThrow('lacks 1 snapshot');

  backups.disk = new MemoryDisk();
  backups.repository = backups.open();
  await createSnapshot(backups.repository, backups.source, { scope: 'store', acceptsNewRepository: true });
  await scheduled();
});

test('a lost delete of a snapshot does not end the series', async () => {
  const { backups, first } = await withOldObject();
  const { files } = backups;
  const losing: RepositoryFiles['delete'] = async (name, options) => {
    if (!name.startsWith('snapshots')) await files.delete(name, options);
  };
  await backups.prune(backups.open({ files: { ...files, delete: losing } })).catch(() => undefined);
  expect((await backups.backUp()).series).toBe(first.series);
});

test.each([
  ['omits a pack', () => undefined],
  ['gives a pack too small a size', (file: ListedFile) => ({ ...file, bytes: 1_000 })],
])('a listing that %s loses nothing, even beside an unreadable object', async (_, distort) => {
  const backups = await Backups.start();
  await backups.put('lost', 5_000);
  const { volume, files } = backups;
  for (const { address } of await volume.list({ limit: 100 }))
    await volume.delete(address, { token: await volume.deleteToken() });
  await backups.put('key', 30_000);
  const snapshot = await backups.backUp();
  for (const { name } of await Array.fromAsync(files.list('packs', {}))) {
    const list: RepositoryFiles['list'] = async function* (folder, options) {
      for await (const file of files.list(folder, options)) {
        const shown = file.name === name ? distort(file) : file;
        if (shown !== undefined) yield shown;
      }
    };
    await backups.prune(backups.open({ files: { ...files, list } })).catch(() => undefined);
    expect((await backups.restore(snapshot)).report).toMatchObject({ restored: 1, damage: [{ key: 'lost' }] });
  }
});

test('a damaged retired list stops all jobs until a forced pruning gives it up', async () => {
  const { backups, first, state } = await withOldObject();
  await backups.files.put(`retired/${backups.repository.newId()}.1`, [utf8('garbage')], {});
  await expect(backups.backUp()).rejects.toThrow('are damaged');
  await expect(backups.prune()).rejects.toThrow('are damaged');
  expect((await backups.restore(first)).state).toEqual(state);
  await prune(backups.repository, backups.source, forced);
  expect((await backups.backUp()).increments).toBe(0);
});
