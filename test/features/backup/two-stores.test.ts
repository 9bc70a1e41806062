/** Two stores, or two copies of one store, that have the same `backup-url`. */
import { expect, test } from 'vitest';
import { dayMs } from '../../../src/base/units.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { type PruneOptions, prune } from '../../../src/features/backup/prune.ts';
import { removeSnapshots } from '../../../src/features/backup/remove-snapshots.ts';
import { chooseSnapshot } from '../../../src/features/backup/service/snapshots.ts';
import type { Source } from '../../../src/features/backup/write-access.ts';
import { rangeOf } from '../../../src/store/catalog/codec.ts';
import { Backups, startStore, stateOf, withHook } from './in-memory.ts';

const keep = { allForMs: 0, daily: 0, weekly: 0 };

async function twoStores() {
  const backups = await Backups.start();
  await backups.put('key', 20_000);
  const other: Source = { ...(await startStore()).context, storeId: 'second' };
  return {
    backups,
    other,
    backUpOther: async () => (await createSnapshot(backups.open(), other, { scope: 'store' })).snapshot,
    pruneOther: (options: Partial<PruneOptions> = {}) =>
      prune(backups.open(), other, { keep, nowMs: Date.now() + 1_000, ...options }),
    /** Gives the second store what the first one remembers about the repository. */
    clone: async () => {
      const { entries } = await backups.source.kv.range({ ...rangeOf('repository'), limit: 10 });
      await other.kv.commit({ put: entries });
    },
    /** Makes a backup of the first store, and runs `meanwhile` before it writes the first file of `folder`. */
    backUpWith: (folder: string, meanwhile: () => Promise<unknown>) => {
      let ran: Promise<unknown> | undefined;
      const files = withHook(backups.files, async (_, name) => {
        if (name.startsWith(folder)) ran ??= meanwhile();
        await ran;
      });
      return backups.backUp(backups.open({ files }));
    },
    expectIntact: async (snapshot: Parameters<Backups['restore']>[0]) =>
      expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store)),
  };
}

test('each store expires only its own series, which stays until it is removed', async () => {
  const { backups, backUpOther, pruneOther, expectIntact } = await twoStores();
  const [first, second] = [await backups.backUp(), await backups.backUp()];
  const [expired] = [await backUpOther(), await backUpOther()];
  expect((await pruneOther()).removed).toMatchObject([{ id: expired.id }]);
  await expectIntact(first);
  expect(await removeSnapshots(backups.open(), { series: first.series, force: true })).toEqual([first.id, second.id]);
  expect((await pruneOther()).freedBytes).toBeGreaterThan(20_000);
});

test("a backup fails if another store's pruning takes its files before it has written its intent", async () => {
  const { backups, pruneOther, backUpWith, expectIntact } = await twoStores();
  await expect(backUpWith('pending', pruneOther)).rejects.toThrow('pruned or lost during the backup');
  expect((await backups.repository.snapshots()).snapshots).toEqual([]);
  await expectIntact(await backups.backUp());
});

test("an intent keeps another store's pruning from deleting, and the next backup is a base", async () => {
  const { backups, pruneOther, backUpWith, expectIntact } = await twoStores();
  const snapshot = await backUpWith('snapshots', pruneOther);
  await expectIntact(snapshot);
  expect((await backups.backUp()).increments).toBe(0);
});

test('two stores that find the repository empty both continue', async () => {
  const { backups, backUpOther, backUpWith } = await twoStores();
  await backUpWith('repository', backUpOther);
  expect([(await backUpOther()).increments, (await backups.backUp()).increments]).toEqual([1, 1]);
});

test("a store neither restores nor expires its clone's snapshots, and begins a new series", async () => {
  const { backups, clone, backUpOther } = await twoStores();
  const choose = async () => (await chooseSnapshot(backups.open(), {}, { kv: backups.source.kv })).snapshot.id;
  const { series } = await backups.backUp();
  await clone();
  expect((await backUpOther()).series).toBe(series);
  await expect(choose()).rejects.toThrow('a clone of this store');
  await backups.prune();
  await expect(choose()).rejects.toThrow("not this store's");
  const own = await backups.backUp();
  await backUpOther();
  expect([own.series === series, await choose(), (await backups.prune()).removed]).toEqual([false, own.id, []]);
  await expect(chooseSnapshot(backups.open(), {}, {})).rejects.toThrow('has 2 series');
});

test('a backup that stops after it has written its snapshot does not end the series', async () => {
  const { backups } = await twoStores();
  const files = withHook(backups.files, (_, name) => {
    if (/^snapshots.*2$/.test(name)) throw new Error('crash');
  });
  await expect(backups.backUp(backups.open({ files }))).rejects.toThrow('crash');
  await backups.backUp();
  expect((await backups.prune()).removed).toHaveLength(1);
});

test('the schedule does not prune while another series is younger than a day', async () => {
  const { backups, backUpOther, pruneOther } = await twoStores();
  const { atMs } = await backups.backUp();
  await backUpOther();
  await backUpOther();
  const removedAfter = async (ms: number) => (await pruneOther({ isScheduled: true, nowMs: atMs + ms })).removed.length;
  expect([await removedAfter(dayMs - 1), await removedAfter(dayMs)]).toEqual([0, 1]);
});

test('a dry run writes nothing', async () => {
  const { backups, pruneOther } = await twoStores();
  await pruneOther({ dryRun: true });
  expect(await backups.fileSizes()).toEqual(new Map());
});
