import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { earlierRecords, earlierStoreId, keptLines, linesIn, linesOf } from '../../../test/support/earlier-catalog.ts';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { becauseOf } from '../../base/error-subcodes.ts';
import { CopysetError } from '../../base/errors.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom, systemRandom } from '../../base/random.ts';
import { newId, type ProcessId, type StoreId } from '../../contracts/storage/ids.ts';
import { findBucket } from '../catalog/buckets.ts';
import { lockCatalog } from '../catalog/catalog-lock.ts';
import { readFormatLevel } from '../catalog/format-level.ts';
import { takeLease } from '../catalog/lease.ts';
import { barrierKey, nodeKeys } from '../catalog/records/lease.ts';
import { storeKey } from '../catalog/records/store-entry.ts';
import { allVersions, versionCodec } from '../catalog/records/version.ts';
import { collectRecords } from '../catalog/stored.ts';
import { type Kv, type Put, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { migrateCopy, migrateFormat, type Progress } from './catalog.ts';
import { showingProgress } from './progress.ts';
import { migrateSharedFormat } from './shared-catalog.ts';

const records = earlierRecords(300);

async function catalogWith(put: readonly Put[]): Promise<Kv> {
  const kv = new MemoryKv({ random: seededRandom(1) });
  for (const record of put) await kv.commit({ put: [record] });
  return kv;
}

async function newMigration() {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-migration-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const process = newId<ProcessId>(systemRandom);
  return { directory, clock: systemClock, log: silentLog, process, storeId: earlierStoreId };
}

async function migratedLines(): Promise<string[]> {
  const kv = await catalogWith(records);
  await migrateCopy(kv, { clock: systemClock });
  return linesIn(kv);
}

test('all records are mapped, and the catalog as it was is kept for its owner alone', async () => {
  const kv = await catalogWith([...records, { key: barrierKey, value: Uint8Array.of(1) }]);
  const migration = await newMigration();
  const progress: Progress[] = [];
  await migrateFormat(kv, { ...migration, onProgress: (each) => progress.push(each) });

  expect(await readFormatLevel(kv)).toBe(14);
  expect((await findBucket(kv, 'runs')).record.md5Etags).toBe(false);
  const versions = await collectRecords(kv, versionCodec, allVersions);
  expect(versions.map(({ partBytes }) => partBytes)).toEqual(Array(300).fill([5, 2]));
  expect(await Promise.all([utf8('Kgc'), utf8('R'), barrierKey].map((key) => kv.get(key)))).toEqual(
    Array(3).fill(undefined),
  );
  expect(progress).toContainEqual({ step: 'rewriting', done: 305, total: 305 });
  expect(keptLines(migration.directory)).toEqual(linesOf(records));
  expect((await stat(join(migration.directory, 'catalog-level-6.gz'))).mode & 0o777).toBe(0o600);
  await expect(kv.changes(1, 1)).rejects.toMatchObject({ code: 'kv.compacted' });

  const { revision } = await kv.status();
  await migrateFormat(kv, migration);
  expect((await kv.status()).revision).toBe(revision);
});

test.each([true, false])('a crash at any commit is harmless (the commit is applied: %s)', async (isApplied) => {
  const expected = await migratedLines();
  let crashAt = 0;
  for (; ; crashAt++) {
    const kv = await catalogWith(records);
    const migration = await newMigration();
    let commits = 0;
    const crashing = withCommit(kv, async (commit) => {
      if (commits++ < crashAt) return kv.commit(commit);
      if (isApplied) await kv.commit(commit);
      throw new CopysetError('kv.unknown_outcome', 'crash');
    });
    const hasCrashed = await migrateFormat(crashing, migration).then(
      () => false,
      () => true,
    );
    if (!hasCrashed) break;

    // No release takes a store record of version 4.
    const isUntouched = (await linesIn(kv)).join() === linesOf(records).join();
    if (!isUntouched && (await readFormatLevel(kv)) < 14) expect((await kv.get(storeKey))?.value[0]).toBe(4);
    await migrateFormat(kv, migration);
    expect(await linesIn(kv)).toEqual(expected);
    expect(keptLines(migration.directory)).toEqual(linesOf(records));
  }
  expect(crashAt).toBeGreaterThan(5);
});

test('a record that cannot be migrated is named, and the store is left to its release', async () => {
  const kv = await catalogWith([...records, { key: utf8('Ulast'), value: Uint8Array.of(1, 1, 9) }]);
  const [migration, { revision }] = [await newMigration(), await kv.status()];

  await expect(migrateFormat(kv, migration)).rejects.toThrow('the key Ulast cannot be migrated');
  expect((await kv.status()).revision).toBe(revision);
  expect(await readdir(migration.directory)).toEqual([]);
});

test('nothing is migrated unless its copy can be kept', async () => {
  const kv = await catalogWith(records);
  const migration = await newMigration();
  const failing = migrateFormat(kv, { ...migration, directory: join(migration.directory, 'missing') });
  await expect(failing).rejects.toThrow('its copy cannot be written');
  expect(await linesIn(kv)).toEqual(linesOf(records));
});

test('nodes that start together migrate the catalog once, and nobody else can lock it before', async () => {
  const kv = await catalogWith(records);
  const nodes = await Promise.all([newMigration(), newMigration(), newMigration()]);
  const locking = lockCatalog({ ...nodes[0], kv, durationMs: 1_000, endpoint: 'a command' });
  await expect(locking).rejects.toThrow('has the format of an earlier release');

  await Promise.all(nodes.map((node) => migrateSharedFormat(kv, node)));
  expect(await linesIn(kv)).toEqual(await migratedLines());
  expect((await Promise.all(nodes.map(({ directory }) => readdir(directory)))).flat()).toHaveLength(1);
});

test('a running node, or the directory of another store, prevents the migration', async () => {
  const kv = await catalogWith(records);
  const [earlier, migration] = [await newMigration(), await newMigration()];
  const other = migrateSharedFormat(kv, { ...migration, storeId: 'ffffffffffffffff' as StoreId });
  await expect(other).rejects.toMatchObject({ code: 'volume.foreign' });

  const holder = { ...earlier, kv, keys: nodeKeys('gpu-1'), durationMs: 500, migratesFormat: true };
  const free = { lease: undefined, heartbeat: undefined };
  const lease = await takeLease(holder, { free, record: { endpoint: 'http://gpu-1:9000' } });
  await expect(migrateSharedFormat(kv, migration)).rejects.toThrow('Stop node gpu-1 at http://gpu-1:9000');
  expect(await linesIn(kv)).toEqual(linesOf(records));
  expect(await readdir(migration.directory)).toEqual([]);

  await lease?.release();
  await migrateSharedFormat(kv, migration);
  expect(await readFormatLevel(kv)).toBe(14);
});

test('a database with a quota needs space before the first change, and a full one gets advice that works', async () => {
  const [kv, migration] = [await catalogWith(records), await newMigration()];
  const usage = { usedBytes: 81, fileBytes: 81, quotaBytes: 100 };
  const tight = { ...withCommit(kv, kv.commit.bind(kv)), space: async () => usage };
  await expect(migrateSharedFormat(tight, migration)).rejects.toThrow('etcd is too full');
  expect(await linesIn(kv)).toEqual(linesOf(records));

  const full = new CopysetError('disk.full', 'the quota is reached', { details: becauseOf('etcd.quota') });
  const filling = withCommit(kv, (commit) => (commit.isEssential ? kv.commit(commit) : Promise.reject(full)));
  const hint = expect.stringContaining('--quota-backend-bytes');
  await expect(migrateSharedFormat(filling, migration)).rejects.toMatchObject({ details: { hint } });
});

test('progress is shown every two seconds', () => {
  let nowMs = 0;
  const shown: string[] = [];
  const report = showingProgress({ ...systemClock, monotonicMs: () => nowMs }, (text) => shown.push(text));
  for (; nowMs < 4_000; nowMs += 1_000) report({ step: 'rewriting', done: 100 * nowMs, total: 800_000 });
  expect(shown).toEqual(['The catalog is being migrated: rewriting, 200,000 of 800,000 records (25%).']);
});
