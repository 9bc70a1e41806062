/** An upgraded store and the repository that an earlier release has left. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { prune } from '../../../src/features/backup/prune.ts';
import { keysOf } from '../../../src/features/backup/service/operations.ts';
import { chooseSnapshot, listSnapshots } from '../../../src/features/backup/service/snapshots.ts';
import { noteDamage, verifySnapshot } from '../../../src/features/backup/verify.ts';
import type { Source } from '../../../src/features/backup/write-access.ts';
import { rangeOf } from '../../../src/store/catalog/codec.ts';
import { MemoryDisk } from '../../../src/store/disk/memory/memory-disk.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { asFormerRelease } from './former-release.ts';
import { Backups, secret, startStore, stateOf } from './in-memory.ts';

const pruning = { keep: { allForMs: 0, daily: 0, weekly: 0 }, nowMs: Number.MAX_SAFE_INTEGER };

/** Only the first snapshot needs `gone`, which fills some packs and most of the one that has `small`. */
async function withTwoSnapshots() {
  const backups = await Backups.start();
  await backups.put('a-small', 500);
  await backups.put('gone', 30_000);
  const first = await backups.backUp();
  await backups.storage.store.delete('runs', 'gone');
  await backups.put('kept', 20_000);
  return { backups, first, second: await backups.backUp() };
}

async function upgraded() {
  const made = await withTwoSnapshots();
  await asFormerRelease(made.backups);
  return made;
}

async function packsOf(backups: Backups) {
  const files = [...(await backups.fileSizes()).keys()].filter((name) => name.startsWith('packs/'));
  const isFormer = (name: string) => name.split('/').length === 2;
  return { former: files.filter(isFormer), current: files.filter((name) => !isFormer(name)) };
}

function idsOf(snapshots: readonly { readonly id: string }[]): string[] {
  return snapshots.map(({ id }) => id);
}

async function expectNewestIsCurrent(backups: Backups): Promise<void> {
  const { snapshot } = await chooseSnapshot(backups.open(), {}, { kv: backups.source.kv });
  expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store));
}

test('the first backup is a base that stores no block again, and the next one is an increment', async () => {
  const { backups } = await upgraded();
  const before = await packsOf(backups);
  expect(await backups.backUp()).toMatchObject({ series: 'original', increments: 0 });
  expect(await packsOf(backups)).toEqual(before);
  await backups.put('new');
  expect(await backups.backUp()).toMatchObject({ series: 'original', increments: 1 });
  expect((await packsOf(backups)).current).toHaveLength(1);
  await expectNewestIsCurrent(backups);
});

test('the copy of a catalog does not build on an old one', async () => {
  const backups = await Backups.start();
  const copy = async () =>
    (await createSnapshot(backups.open({ isInVolume: true }), backups.source, { scope: 'catalog' })).snapshot;
  await copy();
  await asFormerRelease(backups);
  expect([(await copy()).increments, (await copy()).increments]).toEqual([0, 1]);
});

test('the old snapshots expire, and so do the old packs that no snapshot needs', async () => {
  const { backups, first, second } = await upgraded();
  const before = await packsOf(backups);
  await backups.backUp();
  const { removed, freedBytes, otherSeries } = await backups.prune();
  expect([idsOf(removed), otherSeries]).toEqual([[first.id, second.id], []]);
  expect(freedBytes).toBeGreaterThan(30_000);
  const after = await packsOf(backups);
  expect([before.former.length - after.former.length, after.current.length]).toEqual([4, 1]);
  await expectNewestIsCurrent(backups);
});

test('before the first new backup, a pruning keeps the last old snapshot, and moves none of its blocks', async () => {
  const { backups, first } = await upgraded();
  const { kv } = backups.source;
  expect((await listSnapshots(backups.open(), { kv })).ownSeries).toBe('original');
  const dryRun = await prune(backups.open(), backups.source, { ...pruning, dryRun: true });
  expect([idsOf(dryRun.removed), idsOf((await backups.prune()).removed)]).toEqual([[first.id], [first.id]]);
  expect((await packsOf(backups)).current).toEqual([]);
  await expectNewestIsCurrent(backups);
});

test('the schedule notices that an inherited snapshot has disappeared', async () => {
  const { backups, first } = await upgraded();
  await backups.backUp();
  await backups.repository.documents.delete(`snapshots/${first.id}`, {});
  const scheduled = prune(backups.open(), backups.source, { ...pruning, isScheduled: true });
  await expect(scheduled).rejects.toThrow('1 snapshot that this store has not expired');
});

test('the series is inherited from a repository that has moved', async () => {
  const { backups } = await upgraded();
  const moved = backups.open({ files: { ...backups.files, url: '/elsewhere' } });
  expect((await backups.backUp(moved)).series).toBe('original');
});

test.each([1, 2, 3, 4])('the series is inherited although the first job stops at its commit %d', async (failing) => {
  const { backups } = await upgraded();
  let commits = 0;
  const kv = withCommit(backups.source.kv, async (commit, options) => {
    if (++commits === failing) throw new Error('crash');
    return await backups.source.kv.commit(commit, options);
  });
  await expect(createSnapshot(backups.open(), { ...backups.source, kv }, { scope: 'store' })).rejects.toThrow('crash');
  expect((await backups.backUp()).series).toBe('original');
});

test("a store inherits none of another store's snapshots, and keeps their data", async () => {
  const backups = await Backups.start();
  await backups.put('key', 20_000);
  const theirs = [await backups.backUp(), await backups.backUp()];
  const successor: Source = { ...(await startStore()).context, storeId: 'successor' };
  const backUp = async () => (await createSnapshot(backups.open(), successor, { scope: 'store' })).snapshot;
  const own = await backUp();
  await asFormerRelease(backups, [backups.source, successor]);
  await backUp();
  const { removed, otherSeries } = await prune(backups.open(), successor, pruning);
  expect([idsOf(removed), idsOf(otherSeries)]).toEqual([[own.id], ['original']]);
  for (const snapshot of theirs)
    expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store));
});

test.each(['before', 'after'])('a clone that was made %s the last old backup expires nothing', async (when) => {
  const { backups } = await withTwoSnapshots();
  const clone: Source = { ...(await startStore()).context, storeId: 'original' };
  await clone.kv.commit({ put: (await backups.source.kv.range({ ...rangeOf('repository'), limit: 10 })).entries });
  if (when === 'before') await backups.backUp();
  await asFormerRelease(backups, [backups.source, clone]);
  if (when === 'after') await backups.backUp();
  expect((await createSnapshot(backups.open(), clone, { scope: 'store' })).snapshot.series).not.toBe('original');
  expect((await prune(backups.open(), clone, pruning)).removed).toEqual([]);
  expect((await backups.backUp()).series).toBe('original');
});

test('an empty directory does not pass for the old repository', async () => {
  const { backups } = await upgraded();
  backups.disk = new MemoryDisk();
  await expect(backups.backUp(backups.open())).rejects.toThrow('does not have the repository');
  expect(await backups.fileSizes()).toEqual(new Map());
  await createSnapshot(backups.open(), backups.source, { scope: 'store', acceptsNewRepository: true });
  expect((await backups.open().snapshots()).snapshots).toHaveLength(1);
});

test('nothing is pruned while the last old snapshot is away', async () => {
  const { backups, second } = await upgraded();
  await backups.repository.documents.delete(`snapshots/${second.id}`, {});
  await expect(backups.prune()).rejects.toThrow("lacks this store's last snapshot");
});

test('a damaged old pack is named and retired, and its blocks are stored again', async () => {
  const { backups, second } = await upgraded();
  const name = present((await packsOf(backups)).former.at(-1), 'a pack');
  await backups.files.put(name, [new Uint8Array(100)], {});
  const { damagedFiles } = await verifySnapshot(backups.repository, second, { share: 1 });
  expect(damagedFiles).toEqual([name]);
  await noteDamage(backups.repository, backups.source, damagedFiles);
  await backups.backUp();
  await backups.prune();
  expect((await packsOf(backups)).former).not.toContain(name);
  await expectNewestIsCurrent(backups);
});

test('another key is told from damage', async () => {
  const { backups } = await upgraded();
  await expect(backups.open({ key: `${secret}!` }).snapshots()).rejects.toThrow('made with another key');
  for (const [name, bytes] of await backups.fileSizes()) {
    if (!name.startsWith('snapshots/')) continue;
    await backups.files.put(name, [present(await backups.files.get(name, { from: 0, to: bytes - 1 }, {}), name)], {});
  }
  expect((await backups.open().snapshots()).damaged).toHaveLength(2);
});

test('a snapshot that does not list its keys needs those that a pruning has found', () => {
  const snapshots = [{}, { neededKeys: ['new'] }];
  expect(keysOf(snapshots, undefined)).toBeUndefined();
  expect(keysOf(snapshots, ['old'])).toEqual(['new', 'old']);
  expect(keysOf(snapshots.slice(1), ['old'])).toEqual(['new']);
});
