/** Backups that meet lost packs, full repositories and unusual objects. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { partitionCount } from '../../../src/contracts/storage/block-name.ts';
import { pruneCopy } from '../../../src/features/backup/catalog-copy/prune-copy.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import type { RepositoryFiles } from '../../../src/features/backup/repository-files.ts';
import { type RestoreOptions, restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { noteDamage, verifySnapshot } from '../../../src/features/backup/verify.ts';
import { addBucket as addNewBucket, changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { findCurrent } from '../../../src/store/catalog/find-version.ts';
import { changeVersion } from '../../../src/store/catalog/versions.ts';
import { setFormatLevel } from '../hub/stored-state.ts';
import { Backups, startStore, stateOf } from './in-memory.ts';

const packsOf = async (backups: Backups) =>
  [...(await backups.fileSizes()).keys()].filter((n) => n.startsWith('packs/'));
const read = async (backups: Backups, name: string) => (await backups.files.get(name, undefined, {})) as Uint8Array;
const version = (backups: Backups, versioning: 'enabled' | 'suspended') =>
  backups.storage.store.changeBucket('runs', { versioning });

test('a repeated restore of a whole store adds nothing to a finished bucket, and names what that lacks', async () => {
  const backups = await Backups.start();
  await version(backups, 'enabled');
  await backups.put('a');
  await backups.backUp();
  const [pack = ''] = await packsOf(backups);
  await backups.put('a');
  const snapshot = await backups.backUp();
  const bytes = await read(backups, pack);
  await backups.files.delete(pack, {});
  const { storage, report, state } = await backups.restore(snapshot);
  expect(report.damagedVersions).toBe(1);
  await backups.files.put(pack, [bytes], {});
  const repeated = await restoreObjects(backups.open(), snapshot, storage.context, {});
  expect(repeated).toMatchObject({ restored: 0, unchanged: 1, damagedVersions: 1 });
  expect(await stateOf(storage.store)).toEqual(state);
});

test('a restored fork stays that fork only if it has all its objects', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  await backups.backUp();
  const [pack = ''] = await packsOf(backups);
  await backups.put('b');
  const { kv, context } = backups.storage;
  await setFormatLevel(kv);
  const fork = { id: '0123456789abcdef', bucket: 'data', prefix: '', atMs: 1, isReadOnly: true };
  await changeBucket(kv, 'runs', (bucket) => ({ ...bucket, fork }));
  const snapshot = await backups.backUp();
  const forkAfter = async (into: string, options: RestoreOptions = {}) => {
    await restoreObjects(backups.open(), snapshot, context, { ...options, bucket: 'runs', into });
    return (await findBucket(kv, into)).record.fork;
  };
  expect(await forkAfter('whole')).toEqual(fork);

  const stop = new AbortController();
  const addBucket: RestoreOptions['addBucket'] = (bucket) => addNewBucket(kv, bucket).then(() => stop.abort());
  await expect(forkAfter('resumed', { addBucket, signal: stop.signal })).rejects.toThrow();
  const hint = expect.stringMatching(/delete the bucket with `copyset bucket rm resumed`$/);
  await expect(forkAfter('resumed', { prefix: 'a' })).rejects.toMatchObject({ details: { hint } });
  const other = await startStore();
  await setFormatLevel(other.kv);
  await restoreObjects(backups.open(), await backups.backUp(), other.context, { bucket: 'resumed' });
  expect((await findBucket(other.kv, 'resumed')).record.fork).toBeUndefined();
  expect(await forkAfter('resumed')).toEqual(fork);

  await backups.files.delete(pack, {});
  expect(await forkAfter('damaged')).toBeUndefined();
});

test('a backup after a lost pack is restorable on another coordinator', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  await backups.backUp();
  for (const pack of await packsOf(backups)) await backups.files.delete(pack, {});
  const snapshot = await backups.backUp(backups.open());
  expect(snapshot.unreadable).toBe(0);
  expect((await backups.restore(snapshot)).report.damagedVersions).toBe(0);
});

test('pruning while one pack is away deletes no other data of a kept backup', async () => {
  const backups = await Backups.start();
  await backups.put('big', 60_000);
  const snapshot = await backups.backUp();
  const saved = new Map<string, Uint8Array>();
  for (const pack of await packsOf(backups)) saved.set(pack, await read(backups, pack));
  let worst = 0;
  for (const [pack, bytes] of saved) {
    await backups.files.delete(pack, {});
    await backups.prune().catch(() => undefined);
    await backups.files.put(pack, [bytes], {});
    worst = (await backups.restore(snapshot)).report.damagedVersions;
    if (worst > 0) break;
  }
  expect(worst).toBe(0);
});

/** Returns a repository without a cache, whose storage answers the reads of some files with an error. */
function withReadErrors(backups: Backups, fails: (name: string) => boolean) {
  const get: RepositoryFiles['get'] = (name, ...rest) =>
    fails(name) ? Promise.reject(new CopysetError('disk.io', 'bad sector')) : backups.files.get(name, ...rest);
  return backups.open({ files: { ...backups.files, get } });
}

test('a read error costs only the objects of its pack, and never makes a prune delete them', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  await backups.backUp();
  const [pack = ''] = await packsOf(backups);
  await backups.put('b');
  const snapshot = await backups.backUp();
  const repository = withReadErrors(backups, (name) => name === pack || name.endsWith('.1'));
  const into = { bucket: 'runs', into: 'again' };
  const report = await restoreObjects(repository, snapshot, backups.storage.context, into);
  expect(report).toMatchObject({ restored: 1, damage: [{ key: 'a' }] });
  const { damagedFiles } = await verifySnapshot(repository, snapshot, { share: 1 });
  expect(damagedFiles).toContain(pack);
  await noteDamage(repository, backups.source, damagedFiles);
  await backups.prune(repository);
  expect((await backups.restore(snapshot)).report.damagedVersions).toBe(0);
});

test('a repository that fails as a whole ends a restore, and is not reported as damage', async () => {
  const backups = await Backups.start();
  for (const key of ['a', 'b', 'c']) {
    await backups.put(key);
    await backups.backUp();
  }
  const snapshot = await backups.backUp();
  let readsLeft = (await packsOf(backups)).length;
  const repository = withReadErrors(backups, (name) => name.startsWith('packs/') && readsLeft-- <= 0);
  const restore = restoreObjects(repository, snapshot, backups.storage.context, { bucket: 'runs', into: 'again' });
  await expect(restore).rejects.toThrow('bad sector');
});

test('drills recover from a pack that was cut to nothing', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  let snapshot = await backups.backUp();
  const [pack = ''] = await packsOf(backups);
  await backups.files.put(pack, [new Uint8Array(10)], {});
  let files: readonly string[] = [];
  for (let i = 0; i < 3; i++) {
    files = (await verifySnapshot(backups.repository, snapshot, { share: 1 })).damagedFiles;
    if (files.length > 0) await noteDamage(backups.repository, backups.source, files);
    snapshot = await backups.backUp();
    await backups.prune();
  }
  expect(files).toEqual([]);
});

test('a check of a small share does not pass a snapshot in which a drill has found damage', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  const snapshot = await backups.backUp();
  const [pack = ''] = await packsOf(backups);
  backups.disk.corrupt(pack, 150, new Uint8Array(8));
  await noteDamage(backups.repository, backups.source, [pack]);
  expect((await verifySnapshot(backups.repository, snapshot, { share: 0 })).damagedVersions).toBe(1);
});

test('a damaged snapshot does not stop the pruning of the copies of a catalog', async () => {
  const backups = await Backups.start();
  const repository = backups.open({ isInVolume: true });
  const copy = () => createSnapshot(repository, backups.source, { scope: 'catalog' });
  const { snapshot } = await copy();
  for (const at of [1, 2]) backups.disk.corrupt(`snapshots/${snapshot.id}.${at}`, 20, new Uint8Array(8));
  await copy();
  await pruneCopy(repository, backups.source, { beforeMs: 0 });
  expect(await repository.snapshots()).toMatchObject({ snapshots: [{}], damaged: [] });
});

test('pruning keeps the only intact copy of a block', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  await backups.backUp();
  const [first = ''] = await packsOf(backups);
  const flip = async (name: string, at: number) => {
    const bytes = Uint8Array.from(await read(backups, name));
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    await backups.files.put(name, [bytes], {});
  };
  await flip(first, 10);
  await noteDamage(backups.repository, backups.source, [first]);
  const snapshot = await backups.backUp();
  await flip((await packsOf(backups)).find((n) => n !== first) ?? '', 150);
  expect((await backups.restore(snapshot)).report.damagedVersions).toBe(0);
  await backups.prune();
  expect((await backups.restore(snapshot)).report.damagedVersions).toBe(0);
});

test('pruning frees the packs of a failed backup in a full repository', async () => {
  const backups = await Backups.start();
  await backups.backUp();
  await backups.put('big', 60_000);
  backups.disk.setCapacity(100_000);
  await expect(backups.backUp()).rejects.toMatchObject({ code: 'disk.full' });
  expect(await packsOf(backups)).not.toEqual([]);
  const { totalBytes, freeBytes } = await backups.disk.space();
  backups.disk.setCapacity(totalBytes - freeBytes);
  await backups.prune();
  expect(await packsOf(backups)).toEqual([]);
});

test('a backup fails if all earlier ones have disappeared', async () => {
  const backups = await Backups.start();
  await backups.backUp();
  for (const name of (await backups.fileSizes()).keys()) await backups.files.delete(name, {});
  await expect(backups.backUp()).rejects.toThrow('does not have the repository');
});

test('a restore brings back the lost blocks of versions that the store still lists', async () => {
  const backups = await Backups.start();
  const { storage, volume } = backups;
  await version(backups, 'enabled');
  for (const text of ['old', 'new'.repeat(2_000)]) await backups.put('a', text);
  await backups.put('b', 'same');
  const snapshot = await backups.backUp();
  await backups.put('b', 'same');
  const before = await stateOf(storage.store);
  for (const { address } of await volume.list({ limit: partitionCount }))
    await volume.delete(address, { token: await volume.deleteToken() });
  await expect(stateOf(storage.store)).rejects.toMatchObject({ code: 'block.unavailable' });
  const report = await restoreObjects(backups.repository, snapshot, storage.context, { bucket: 'runs', into: 'copy' });
  expect(report).toMatchObject({ restored: 3 });
  expect(await stateOf(storage.store)).toEqual(expect.arrayContaining(before));
});

test('an unfinished bucket is not finished by restoring a part of it, and its backup says so', async () => {
  const backups = await Backups.start();
  for (const key of ['a', 'b']) await backups.put(key);
  const snapshot = await backups.backUp();
  const { context } = backups.storage;
  const stop = new AbortController();
  const restore = (options: RestoreOptions) =>
    restoreObjects(backups.repository, snapshot, context, { bucket: 'runs', into: 'copy', ...options });
  await expect(restore({ signal: stop.signal, onProgress: () => stop.abort() })).rejects.toThrow('abort');
  await expect(restore({ prefix: 'a' })).rejects.toThrow('in the middle of another restore');
  expect((await backups.restore(await backups.backUp())).report.unfinished).toEqual(['copy']);
  await restore({});
  expect((await backups.restore(await backups.backUp())).report.unfinished).toEqual([]);
});

test('a restore under another name makes no object public', async () => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  await backups.put('a');
  const bucket = await findBucket(context.kv, 'runs');
  const { current } = await findCurrent(context.kv, bucket.record, 'a');
  await changeVersion(context.kv, present(current, 'a version'), {
    bucket,
    stamps: context.stamps,
    change: { acl: 'public-read' },
  });
  await restoreObjects(backups.repository, await backups.backUp(), context, { bucket: 'runs', into: 'private' });
  await expect(store.head('private', 'a', { acls: ['public-read'] })).rejects.toMatchObject({ code: 'access.denied' });
});

test('a drill finds a zeroed pack of an older snapshot, as a check on another machine does', async () => {
  const backups = await Backups.start();
  await backups.put('a');
  await backups.backUp();
  const [pack = ''] = await packsOf(backups);
  await backups.storage.store.delete('runs', 'a');
  const snapshot = await backups.backUp();
  await backups.files.put(pack, [new Uint8Array((await read(backups, pack)).byteLength)], {});
  const damagedFor = async (repository = backups.open()) =>
    (await verifySnapshot(repository, snapshot, { share: 1 })).damagedFiles;
  expect([await damagedFor(), await damagedFor(backups.repository)]).toEqual([[pack], [pack]]);
  await noteDamage(backups.repository, backups.source, [pack]);
  expect(await damagedFor()).toEqual([]);
});
