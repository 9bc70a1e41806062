/** The cost of backups, and what they do on a store that is large and busy. */

import { globSync, writeFileSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { blockPageOffset, pageOffsetOf } from '../../../src/base/memory/aligned-memory.ts';
import { dayMs, MiB } from '../../../src/base/units.ts';
import { createSnapshot, renewBase } from '../../../src/features/backup/create-snapshot.ts';
import { requireOwnSnapshots } from '../../../src/features/backup/prune.ts';
import { readRecords } from '../../../src/features/backup/records.ts';
import type { RepositoryFiles } from '../../../src/features/backup/repository-files.ts';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { Repositories } from '../../../src/features/backup/service/repositories.ts';
import type { Progress } from '../../../src/features/backup/snapshot.ts';
import { drillPositionCodec, verifySnapshot } from '../../../src/features/backup/verify.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { keyOf } from '../../../src/store/catalog/codec.ts';
import { JobPosition, trimChanges } from '../../../src/store/catalog/positions.ts';
import { requestQuota } from '../../../src/store/catalog/quotas.ts';
import { allVersions, versionCodec } from '../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { withFailingCalls } from '../../support/failing-calls.ts';
import { Backups, startStore, stateOf, withHook } from './in-memory.ts';

/** With these limits, every store counts as large. */
const large = { scope: 'store', limits: { largeVersions: 0, followEveryMs: 0 } } as const;

async function startWith(objects: number, bytes = 100): Promise<Backups> {
  const backups = await Backups.start();
  for (let at = 0; at < objects; at++) await backups.put(`key ${at}`, bytes);
  return backups;
}

/** Makes a backup, and counts the versions that it scans and its passes over the whole catalog. */
async function backUpCounting({ source, repository: own }: Backups, repository = own) {
  const { kv, calls } = withFailingCalls(source.kv, () => false);
  let scanned = 0;
  const range: typeof kv.range = async (query) => {
    const page = await kv.range(query);
    if (query.from[0] === allVersions.from[0]) scanned += page.entries.length;
    return page;
  };
  const { snapshot } = await createSnapshot(repository, { ...source, kv: { ...kv, range } }, large);
  return { ...snapshot, scanned, confirmations: calls.confirmReads };
}

test('an increment reads only the changes, although the log is trimmed, and has exact totals', async () => {
  const backups = await startWith(20);
  let segmentReads = 0;
  const get: typeof backups.files.get = (name, ...rest) => {
    if (name.startsWith('catalog/')) segmentReads += 1;
    return backups.files.get(name, ...rest);
  };
  const repository = backups.open({ files: { ...backups.files, get } });
  await backups.backUp(repository);
  for (let round = 1; round <= 4; round++) {
    await backups.put('key 0', 1000);
    await backups.storage.store.delete('runs', `key ${round}`);
    await trimChanges(backups.storage.kv, 1);
    segmentReads = 0;
    const totals = { versions: 20 - round, bytes: 2900 - 100 * round };
    expect(await backUpCounting(backups, repository)).toMatchObject({ ...totals, scanned: 0, confirmations: 0 });
    // The earlier segments are checked once, and only the new one is read for the totals.
    expect(segmentReads).toBe(round + 1);
  }
});

test('the totals are rebuilt if their cache is damaged, or on another node', async () => {
  const backups = await startWith(3);
  await backups.backUp();
  writeFileSync(globSync(`${backups.repository.workDir}/totals-*.db`).join(), 'not a database');
  await backups.storage.store.delete('runs', 'key 0');
  for (const repository of [backups.repository, backups.open()])
    expect(await backUpCounting(backups, repository)).toMatchObject({ versions: 2, bytes: 200, scanned: 0 });
});

test('neither an interrupted increment nor an unreadable object makes the next backup scan', async () => {
  const backups = await startWith(1);
  const { volume } = backups;
  await backups.backUp();
  await backups.put('lost', 'content');
  for (const { address } of await volume.list({ limit: 100 }))
    await volume.delete(address, { token: await volume.deleteToken() });
  await backups.backUp();
  await backups.put('new');
  let isFailing = true;
  const files = withHook(backups.files, (_, name) => {
    if (isFailing && name.startsWith('catalog/')) throw new CopysetError('closed', 'the server is stopping');
  });
  const repository = backups.open({ files });
  await expect(backups.backUp(repository)).rejects.toMatchObject({ code: 'closed' });
  isFailing = false;
  expect(await backUpCounting(backups, repository)).toMatchObject({ unreadable: 1, scanned: 0 });
  await backups.put('the same block', 'content');
  const healed = await backUpCounting(backups, repository);
  expect(healed).toMatchObject({ unreadable: 0, scanned: 0 });
  expect((await backups.restore(healed)).report).toMatchObject({ restored: 4, damage: [] });
});

test('a first backup survives a failed page, and follows the log while it copies', async () => {
  const backups = await startWith(40);
  const { kv, store } = backups.storage;
  let [scans, rounds] = [0, 0];
  const failing = withFailingCalls(kv, (method, number) => method === 'range' && number === 2).kv;
  const range: typeof kv.range = (query) => {
    if (query.from[0] === allVersions.from[0]) scans += 1;
    return failing.range(query);
  };
  const changes: typeof kv.changes = async (after, limit) => {
    await kv.trim(after);
    if (++rounds < 30) await backups.put(`key ${rounds}`);
    return kv.changes(after, limit);
  };
  const { snapshot } = await createSnapshot(
    backups.repository,
    { ...backups.source, kv: { ...failing, range, changes } },
    large,
  );
  expect([scans, rounds > 30]).toEqual([1, true]);
  expect((await backups.restore(snapshot)).state).toEqual(await stateOf(store));
});

test('an increment does not believe a damaged row of the index', async () => {
  const backups = await startWith(0);
  await backups.put('key', 'content');
  await backups.backUp();
  {
    using index = new DatabaseSync(globSync(`${backups.repository.workDir}/index-*.db`).join());
    index.exec('UPDATE blocks SET at = 7');
  }
  await backups.put('copy', 'content');
  await expect(backUpCounting(backups)).rejects.toThrow('The local index');
  expect(await backUpCounting(backups)).toMatchObject({ versions: 2, scanned: 0 });
});

test('a copy of the catalog gets a new base only when its increments are as long as the last one', async () => {
  const backups = await startWith(0);
  for (let at = 0; at < 7; at++)
    await backups.storage.kv.commit({
      put: [{ key: keyOf('event', Uint8Array.of(at)), value: new Uint8Array(400_000) }],
    });
  const options = { scope: 'catalog', limits: { addedSegments: 1 } } as const;
  const increments: number[] = [];
  for (let copy = 0; copy < 5; copy++) {
    await backups.put('key');
    increments.push((await createSnapshot(backups.repository, backups.source, options)).snapshot.increments);
  }
  expect(increments).toEqual([0, 1, 2, 3, 0]);
});

test('a copy of the catalog stays current while it gets a new base, which then lacks nothing', async () => {
  const backups = await startWith(1);
  const repository = backups.open({ isInVolume: true });
  const old = (await createSnapshot(repository, backups.source, { scope: 'catalog' })).snapshot;
  const newest = async () => {
    const snapshot = present((await repository.snapshots()).snapshots.at(-1), 'a snapshot');
    const { length } = await Array.fromAsync(readRecords(repository, snapshot, ['object']));
    return { objects: length, hasOldBase: snapshot.segments[0] === old.segments[0] };
  };
  // The base has read all records when it asks for this confirmation.
  const confirmReads = async () => {
    await backups.put('late');
    await expect.poll(newest, { timeout: 20_000 }).toEqual({ objects: 2, hasOldBase: true });
    await trimChanges(backups.storage.kv, 1);
  };
  const kv = { ...withFailingCalls(backups.source.kv, () => false).kv, confirmReads };
  await renewBase(repository, { ...backups.source, kv }, { periodMs: 20, update: (add) => add() });
  expect(await newest()).toEqual({ objects: 2, hasOldBase: false });
});

test('the increments of a large copy of the catalog read no segments, and rarely list them', async () => {
  const backups = await startWith(0);
  const { files, source } = backups;
  for (let at = 0; at < 7; at++)
    await source.kv.commit({ put: [{ key: keyOf('event', Uint8Array.of(at)), value: new Uint8Array(400_000) }] });
  let copy = 0;
  const listing = new Set<number>();
  const list: typeof files.list = (folder, call) => {
    if (folder === 'catalog') listing.add(copy);
    return files.list(folder, call);
  };
  const get: typeof files.get = (name, ...rest) =>
    name.startsWith('catalog/') ? expect.unreachable('a segment was read') : files.get(name, ...rest);
  const repository = backups.open({ files: { ...files, list, get }, isInVolume: true });
  for (; copy < 8; copy++)
    await createSnapshot(repository, source, { scope: 'catalog', limits: { listedSegments: 1 } });
  expect([...listing]).toEqual([0, 1, 4, 7]);
});

test('a backup survives losing the answer to the commit that records it', async () => {
  const { repository, source } = await startWith(1);
  let isLost = false;
  const kv = withCommit(source.kv, async (commit) => {
    const result = await source.kv.commit(commit);
    if (isLost || (await repository.snapshots()).snapshots.length === 0) return result;
    isLost = true;
    throw new CopysetError('kv.unknown_outcome', 'no answer');
  });
  const { snapshot } = await createSnapshot(repository, { ...source, kv }, large);
  expect([isLost, (await repository.snapshots()).snapshots]).toMatchObject([true, [{ id: snapshot.id }]]);
});

test('the caches of a repository go two weeks after its last backup', async () => {
  const backups = await startWith(1);
  await backups.backUp();
  const { workDir } = backups.repository;
  const leftAfter = async (days: number) => {
    await new Repositories(workDir).removeUnused(systemClock.wallMs() + days * dayMs);
    return globSync(`${workDir}/*.db`).length;
  };
  expect([await leftAfter(13), await leftAfter(15)]).toEqual([2, 0]);
});

test('an interrupted drill continues with the packs that it has not read', async () => {
  const backups = await startWith(1, 600_000);
  const snapshot = await backups.backUp();
  let nowMs = 0;
  const deps = { kv: backups.storage.kv, clock: { ...systemClock, monotonicMs: () => nowMs } };
  const options = { share: 1, position: new JobPosition(deps, { job: 'drill', codec: drillPositionCodec }) };
  const onProgress = ({ done, total }: Progress) => {
    nowMs += 1000;
    if (done === total) throw new CopysetError('closed', 'the server is stopping');
  };
  await expect(verifySnapshot(backups.repository, snapshot, { ...options, onProgress })).rejects.toThrow('stopping');
  expect((await verifySnapshot(backups.repository, snapshot, options)).readBytes).toBeLessThan(200_000);
  expect((await verifySnapshot(backups.repository, snapshot, options)).readBytes).toBeGreaterThan(600_000);
});

async function flipByte({ files }: Backups, name: string, at: number): Promise<void> {
  const file = present(await files.get(name, undefined, {}), name);
  await files.put(name, [file.with(at, (file[at] ?? 0) ^ 1)], {});
}

test('a backup does not build on a damaged segment, wherever that is in a large catalog', async () => {
  const backups = await startWith(0);
  const { kv } = backups.storage;
  for (let at = 0; at < 54; at++)
    await kv.commit({ put: [{ key: keyOf('accessKey', Uint8Array.of(at)), value: new Uint8Array(400_000) }] });
  const { segments } = await backups.backUp();
  for (const copy of [1, 2]) await flipByte(backups, `catalog/${segments.at(-1)}.${copy}`, 20);
  expect((await backups.restore(await backUpCounting(backups))).report.buckets).toEqual(['runs']);
});

test('the next backup stores a manifest again that pruning has found damaged', async () => {
  const backups = await startWith(1, 5000);
  await backups.backUp();
  const [version] = await collectRecords(backups.storage.kv, versionCodec, allVersions);
  for (const { pack, at } of backups.repository.index.find(present(version?.manifest?.name, 'the manifest')))
    await flipByte(backups, backups.repository.packs.nameOf(pack.id), pack.start + at);
  await expect(backups.prune()).rejects.toMatchObject({ code: 'format.damaged' });
  expect((await backups.restore(await backups.backUp())).report).toMatchObject({ restored: 1, damage: [] });
});

test('a restore sets a quota that was still pending', async () => {
  const backups = await startWith(1);
  expect(await requestQuota(backups.storage.kv, 'runs', 1000, { clock: systemClock })).toBe('pending');
  const { storage } = await backups.restore(await backups.backUp());
  expect((await findBucket(storage.kv, 'runs')).record.quotaBytes).toBe(1000);
});

test('a restore stays unfinished after a failover, even if none of its calls has failed', async () => {
  const [backups, { context }] = [await startWith(1), await startStore()];
  const { kv, calls } = withFailingCalls(context.kv, () => false);
  const status = async () => ({ ...(await kv.status()), incarnation: calls.commit < 2 ? 'old' : 'new' });
  const restoring = restoreObjects(backups.open(), await backups.backUp(), { ...context, kv: { ...kv, status } }, {});
  await expect(restoring).rejects.toThrow('failed over');
  expect((await findBucket(kv, 'runs')).record.restore).toMatchObject({ bucket: 'runs' });
});

test('the search for missing snapshots looks at each snapshot once', async () => {
  const backups = await startWith(1, 100);
  const snapshot = await backups.backUp();
  const ids = Array.from({ length: 1_000 }, () => backups.repository.newId());
  let looks = 0;
  const snapshots = ids.slice(1).map((id) => ({
    ...snapshot,
    get id() {
      looks += 1;
      return id;
    },
  }));
  const noted = new Map(ids.map((id) => [id, true]));
  const view = { snapshots, own: snapshots, damaged: [], noted, isContested: false, record: { snapshot: ids.at(-1) } };
  expect(() => requireOwnSnapshots(backups.repository, view, { isScheduled: true })).toThrow('lacks 1 snapshot');
  expect(looks).toBe(snapshots.length);
});

test('a restore reads large blocks into reused memory, and gives back that of a damaged one, too', async () => {
  const backups = await Backups.start();
  await backups.storage.store.createBucket('large', { set: { blockBytes: MiB } });
  for (const key of ['a', 'b', 'c']) await backups.put(key, 200_000, 'large');
  const snapshot = await backups.backUp();
  const offsets: number[] = [];
  const get: RepositoryFiles['get'] = async (...args) => {
    const bytes = await backups.files.get(...args);
    if (bytes?.buffer instanceof SharedArrayBuffer && offsets.push(pageOffsetOf(bytes) ?? -1) === 1) bytes.fill(0);
    return bytes;
  };
  const { report, storage } = await backups.restore(snapshot, {}, backups.open({ files: { ...backups.files, get } }));
  expect(report).toMatchObject({ restored: 2, damagedVersions: 1 });
  expect(offsets).toEqual(Array(3).fill(blockPageOffset));
  expect(storage.context.blockMemory).toMatchObject({ usedBytes: 0, forgottenBytes: 0 });
});
