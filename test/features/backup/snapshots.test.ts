/** Creating, restoring and pruning backups. */

import { describe, expect, test } from 'vitest';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { chooseKept } from '../../../src/features/backup/retention.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import { bodyOf } from '../../support/bodies.ts';
import { hideRecord } from '../../support/hidden-record.ts';
import { lifecycleOf, passesOf } from '../../support/lifecycle.ts';
import { Backups, startStore, stateOf, withHook } from './in-memory.ts';

const sum = (files: Map<string, number>) => [...files.values()].reduce((left, right) => left + right, 0);

describe('a backup', () => {
  test('has all versions and settings, also after the store has deleted them', async () => {
    const backups = await Backups.start();
    const { store, kv, context } = backups.storage;
    await backups.put('before versioning', 5000);
    await store.changeBucket('runs', { versioning: 'enabled', policy: 'a policy' });
    for (const bytes of [0, 10, 9000]) await backups.put('key', bytes);
    await store.delete('runs', 'key');
    await store.createBucket('limited');
    await setQuota(kv, 'limited', 2000, context);
    await backups.put('other', 900, 'limited');
    const [first, firstState] = [await backups.backUp(), await stateOf(store)];
    await store.delete('runs', 'before versioning', { versionId: 'null' });
    await backups.put('later');
    await backups.collect();
    const second = await backups.backUp();
    expect([first.versions, second.increments, second.addedBytes < 2000]).toEqual([6, 1, true]);
    expect((await backups.restore(first)).state).toEqual(firstState);
    const { state, storage } = await backups.restore(second);
    expect(state).toEqual(await stateOf(store));
    const tooMuch = { headers: { metadata: {} }, body: bodyOf(new Uint8Array(200)) };
    await expect(storage.store.put('limited', 'more', tooMuch)).rejects.toThrow('quota');
  });

  test('is restored with its lifecycle rules disabled, so that they do not delete what was restored', async () => {
    const backups = await Backups.start();
    await backups.storage.store.changeBucket('runs', { lifecycle: lifecycleOf({ expireAtMs: 0 }) });
    await backups.put('key');
    const { store, context } = (await backups.restore(await backups.backUp())).storage;
    await passesOf(context).round();
    expect((await store.head('runs', 'key')).bytes).toBe(300);
    expect((await store.headBucket('runs', { withRules: true })).lifecycle).toEqual(
      lifecycleOf({ expireAtMs: 0, isEnabled: false }),
    );
  });

  test('is one moment, although objects are replaced and collected while it runs', async () => {
    const backups = await Backups.start();
    const { store, kv, collector } = backups.storage;
    for (let at = 0; at < 60; at++) await backups.put(`key ${at + 40}`, 3000);
    const states = [await stateOf(store)];
    let changes = Promise.resolve();
    const change = async () => {
      if (states.length > 3) return;
      for (let at = 0; at < 10; at++) await backups.put(`key ${109 - at - 10 * states.length}`, 3000);
      await backups.collect();
      // The change log no longer reaches back to the first round.
      await kv.trim((await kv.status()).revision);
      states.push(await stateOf(store));
    };
    const files = withHook(backups.files, () => (changes = changes.then(change)));
    const snapshot = await backups.backUp(backups.open({ files }));
    await collector.collect();
    expect([snapshot.unreadable, states.length]).toEqual([0, 4]);
    expect((await backups.restore(snapshot)).state).toEqual(states.at(-1));
  });

  test.each([
    ['succeeds if its blocks are still there', false],
    ['fails if one of its blocks is gone', true],
  ])('lets garbage collection go on when space is short, and %s', async (_, deletes) => {
    const backups = await Backups.start();
    await backups.put('first');
    let packs = 0;
    const files = withHook(backups.files, async (_, name) => {
      if (!name.startsWith('packs/')) return;
      const number = ++packs;
      // These objects are left to the last round, whose first pack is slow.
      if (number === 1) for (let at = 100; at < 200; at++) await backups.put(`key ${at}`, 3000);
      if (number !== 2) return;
      if (deletes) await backups.storage.store.delete('runs', 'key 199');
      collecting = backups.collect();
      await collecting;
    });
    let collecting: Promise<void> | undefined;
    const slow = withHook(files, () => collecting);
    const source = { ...backups.source, isSpaceShort: async () => true };
    const creating = createSnapshot(backups.open({ files: slow }), source, {
      scope: 'store',
      limits: { checkSpaceEveryMs: 1 },
    });
    if (deletes) await expect(creating).rejects.toThrow('cannot keep up');
    else expect((await creating).snapshot).toMatchObject({ versions: 101, unreadable: 0 });
    expect(collecting).toBeDefined();
  });

  test.each(['store', 'catalog'] as const)('of the %s fails instead of lacking a hidden record', async (scope) => {
    const backups = await Backups.start();
    await backups.put('key');
    await hideRecord(backups.storage.kv, 'object');
    await expect(createSnapshot(backups.repository, backups.source, { scope })).rejects.toThrow('checksum');
    expect((await backups.repository.snapshots({})).snapshots).toEqual([]);
  });

  test('names the objects that the store cannot read, and has all others', async () => {
    const backups = await Backups.start();
    await backups.put('lost', 5000);
    const { volume } = backups;
    for (const { address } of await volume.list({ limit: 100 }))
      await volume.delete(address, { token: await volume.deleteToken() });
    await backups.put('intact');
    const { snapshot, unreadable } = await createSnapshot(backups.repository, backups.source, { scope: 'store' });
    expect(unreadable).toMatchObject([{ bucket: 'runs', key: 'lost' }]);
    expect((await backups.restore(snapshot)).report).toMatchObject({ restored: 1, damage: [{ key: 'lost' }] });
  });

  test('leaves out buckets, also new ones, and is a base when their list changes', async () => {
    const backups = await Backups.start();
    const { store } = backups.storage;
    const backUp = async (...excludedBuckets: string[]) =>
      (await createSnapshot(backups.repository, backups.source, { scope: 'store', excludedBuckets })).snapshot;
    await backups.put('key');
    const state = await stateOf(store);
    await store.createBucket('old');
    await backups.put('key', 50_000, 'old');
    expect((await backUp('old', 'new')).addedBytes).toBeLessThan(5_000);
    await store.createBucket('new');
    await backups.put('key', 50_000, 'new');
    const second = await backUp('new', 'old');
    expect(second).toMatchObject({ increments: 1, versions: 1, excludedBuckets: ['new', 'old'] });
    expect((await backups.restore(second)).state).toEqual(state);
    expect((await backups.restore(await backUp())).state).toEqual(await stateOf(store));
  });

  test('is refused with another key, and by a full repository', async () => {
    const backups = await Backups.start();
    await backups.put('key');
    const snapshot = await backups.backUp();
    const files = await backups.fileSizes();
    await expect(backups.backUp(backups.open({ key: 'x'.repeat(40) }))).rejects.toThrow('made with another key');
    await backups.put('large', 100_000);
    backups.disk.setCapacity(sum(files));
    await expect(backups.backUp()).rejects.toMatchObject({ code: 'disk.full' });
    expect([await backups.fileSizes(), (await backups.restore(snapshot)).report.restored]).toEqual([files, 1]);
  });
});

describe('a restore', () => {
  test('that was interrupted keeps clients out, and continues where it stopped', async () => {
    const backups = await Backups.start();
    for (let at = 0; at < 400; at++) await backups.put(`key ${at}`, 100);
    const snapshot = await backups.backUp();
    const { store, context } = await startStore();
    const stop = new AbortController();
    const onProgress = ({ done }: { done: number }) => void (done > 35_000 && stop.abort());
    await expect(
      restoreObjects(backups.repository, snapshot, context, { signal: stop.signal, onProgress }),
    ).rejects.toThrow('abort');
    const object = { headers: { metadata: {} }, body: bodyOf(new Uint8Array(1)) };
    await expect(store.put('runs', 'key 399', object)).rejects.toThrow('is being restored');
    expect((await restoreObjects(backups.repository, snapshot, context, {})).unchanged).toBeGreaterThan(0);
    expect(await stateOf(store)).toEqual(await stateOf(backups.storage.store));
  });
});

describe('pruning', () => {
  test('frees what only removed backups needed', async () => {
    const backups = await Backups.start();
    for (let at = 0; at < 60; at++) await backups.put(`key ${at}`, 1000);
    await backups.backUp();
    for (let at = 0; at < 60; at++) if (at % 5 > 0) await backups.storage.store.delete('runs', `key ${at}`);
    const snapshot = await backups.backUp();
    const before = sum(await backups.fileSizes());
    expect((await backups.prune()).removed).toHaveLength(1);
    expect(sum(await backups.fileSizes())).toBeLessThan(before / 2);
    expect((await backups.restore(snapshot)).state).toEqual(await stateOf(backups.storage.store));
  });

  test.each(['retired', 'packs'])('by a paused job harms no later backup (paused at %s)', async (folder) => {
    const backups = await Backups.start();
    await backups.put('key', 'content');
    await backups.backUp();
    await backups.storage.store.delete('runs', 'key');
    await backups.backUp();
    let later: ReturnType<Backups['backUp']> | undefined;
    const files = withHook(backups.files, async (_, name) => {
      if (name.startsWith(folder)) later ??= backups.put('again', 'content').then(() => backups.backUp());
      await later;
    });
    await backups.prune(backups.open({ files })).catch(() => undefined);
    const snapshot = await (later as NonNullable<typeof later>);
    expect((await backups.restore(snapshot)).report).toMatchObject({ restored: 1, damage: [] });
    await backups.prune(backups.open());
    expect((await backups.restore(snapshot)).report).toMatchObject({ restored: 1, damage: [] });
  });

  test('keeps recent, daily and weekly backups, and the newest that is complete', () => {
    const at = (time: string, unreadable = 0) => ({ time, atMs: Date.parse(`2026-03-${time}:00Z`), unreadable });
    const snapshots = [
      at('01T23:00'),
      at('07T10:00'),
      at('08T23:00'),
      at('09T01:00'),
      at('10T01:00'),
      at('10T02:00'),
      at('11T01:00', 1),
      at('11T02:00', 1),
    ];
    const kept = (allForMs: number, daily: number, weekly: number) =>
      [...chooseKept(snapshots, { allForMs, daily, weekly }, Date.parse('2026-03-11T03:00:00Z'))]
        .map(({ time }) => time)
        .sort();
    expect(kept(0, 0, 0)).toEqual(['10T02:00', '11T02:00']);
    expect(kept(3 * 3_600_000, 3, 2)).toEqual(['08T23:00', '09T01:00', '10T02:00', '11T01:00', '11T02:00']);
  });
});

test('nothing is pruned while the last snapshot is away, until the next backup', async () => {
  const backups = await Backups.start();
  await backups.backUp();
  await backups.put('new');
  const { id } = await backups.backUp();
  await backups.repository.documents.delete(`snapshots/${id}`, {});
  const before = await backups.fileSizes();
  await expect(backups.prune()).rejects.toThrow('Nothing was pruned');
  expect(await backups.fileSizes()).toEqual(before);

  await backups.backUp();
  expect((await backups.prune()).removed).toHaveLength(1);
});

test('pruning keeps the snapshot of an interrupted restore until that has ended', async () => {
  const backups = await Backups.start();
  await backups.put('key');
  const snapshot = await backups.backUp();
  const restore = (onProgress?: () => void) =>
    restoreObjects(backups.open(), snapshot, backups.storage.context, { bucket: 'runs', into: 'copy', onProgress });
  await expect(restore(() => expect.unreachable('interrupted'))).rejects.toThrow('interrupted');
  await backups.backUp();
  expect((await backups.prune()).removed).toEqual([]);

  await restore();
  expect((await backups.prune()).removed).toMatchObject([{ id: snapshot.id }]);
});
