/**
 * Brings the records of a catalog into the current format. No other process may use the catalog meanwhile.
 *
 * 1. All records are tried out, and kept in a file. A failure up to here leaves the store to the earlier release.
 * 2. One commit notes the migration in the store's record, which earlier releases then refuse.
 * 3. The records are rewritten in key order. Each commit also moves the cursor in the store's record, so that any node
 *    can continue after a crash, and no record is mapped twice.
 * 4. What follows from other records is computed again, and the last commit raises the level.
 */
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { emptyBytes, equalBytes, successor, totalBytes } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import { KiB, MiB } from '../../base/units.ts';
import { lowestFormatLevel, requireReleasedLevel } from '../../contracts/storage/format-level.ts';
import { allLeaseRecords, barrierKey } from '../catalog/records/lease.ts';
import { readStore, type StoreEntry, storeCodec, storeKey } from '../catalog/records/store-entry.ts';
import { beginReads, type Stored, unchanged } from '../catalog/stored.ts';
import { bytesOfEntry } from '../kv/change-codec.ts';
import { mapKey } from '../kv/draft.ts';
import { commonLimits, type Kv, type Put } from '../kv/kv.ts';
import { checkCommit } from '../kv/limits.ts';
import { keepCatalog, keptCatalogPath } from './kept-catalog.ts';
import { deriveRecords } from './records/derive.ts';
import { migrateRecord } from './records/steps.ts';

/** `total` is unknown while the records are read for the first time. */
export type Progress = { readonly step: string; readonly done?: number; readonly total?: number };

type Rewriting = CallOptions & {
  readonly clock: Clock;
  readonly onProgress?: (progress: Progress) => void;
};

export type Migration = Rewriting & {
  /** The data directory, in which the catalog as it was is kept. */
  readonly directory: string;
  readonly log: Log;
};

/** The records of a catalog, in any layout. */
export type Records = Pick<Kv, 'range'>;

const recordsPerPage = 2_000;
const afterAllKeys = Uint8Array.of(0xff);
/** This leaves room in a commit for one more record of maximum size. */
const bytesPerCommit = 512 * KiB;
/** etcd would otherwise reach its quota with the history of the rewritten records. */
export const bytesPerTrim = 16 * MiB;

/** Reads the store's record if the catalog needs a migration. Rejects with `format.unknown_version` if none exists. */
export async function findEarlierStore(records: Records, call: CallOptions): Promise<Stored<StoreEntry> | undefined> {
  const [entry] = (await records.range({ from: storeKey, to: successor(storeKey), limit: 1 }, call)).entries;
  if (entry === undefined) return undefined;
  const record = storeCodec.decode(entry.value);
  return levelOf(record) < lowestFormatLevel ? { key: entry.key, value: entry.value, record } : undefined;
}

function levelOf({ formatLevel }: StoreEntry): number {
  return requireReleasedLevel(formatLevel, 'The catalog');
}

/** Does nothing if the catalog has the current format. After any failure, the call can be repeated. */
export async function migrateFormat(kv: Kv, migration: Migration): Promise<void> {
  const store = await findEarlierStore(kv, migration);
  if (store === undefined) return;
  let begun = store.record;
  if (begun.migration === undefined) {
    const confirmReads = await beginReads(kv, migration);
    begun = await prepareMigration(kv, store.record, migration);
    await confirmReads();
  }
  await rewrite(kv, await replaceStore(kv, store, begun, migration), migration);
  migration.log.warn('The catalog has been migrated.', { from: levelOf(begun), to: lowestFormatLevel });
}

/** Migrates a catalog that was just loaded from a copy. Nothing needs to be kept, because that copy stays. */
export async function migrateCopy(kv: Kv, options: Rewriting): Promise<void> {
  const store = await readStore(kv, options);
  if (levelOf(store.record) < lowestFormatLevel) await rewrite(kv, store, options);
}

/** Step 1. Returns the store's record for step 2. Rejects with the error of a record that cannot be migrated. */
export async function prepareMigration(records: Records, store: StoreEntry, migration: Migration): Promise<StoreEntry> {
  const level = levelOf(store);
  let total = 0;
  async function* triedPages(): AsyncGenerator<readonly Put[]> {
    for await (const page of pagesFrom(records, emptyBytes, migration)) {
      for (const record of page) checkCommit({ put: changeOf(level, record).put }, commonLimits);
      total += page.length;
      migration.onProgress?.({ step: 'keeping a copy', done: total });
      yield page;
    }
  }
  const path = keptCatalogPath(migration.directory, level);
  await keepCatalog(path, triedPages());
  const message = 'The catalog of an earlier release is being migrated. Delete its copy once the store works for you.';
  migration.log.warn(message, { from: level, records: total, copy: path });
  return { ...store, migration: { next: emptyBytes, done: 0, total } };
}

/** Steps 3 and 4. */
async function rewrite(kv: Kv, first: Stored<StoreEntry>, options: Rewriting): Promise<void> {
  const level = levelOf(first.record);
  const { next = emptyBytes, done: doneBefore = 0, total = 0 } = first.record.migration ?? {};
  let [store, done, untrimmedBytes] = [first, doneBefore, 0];
  await trimLog(kv, options);
  for await (const page of pagesFrom(kv, next, options)) {
    for (const batch of batchesOf(page, level, kv.limits.maxOpsPerCommit - 2)) {
      done += batch.records;
      const migration = { next: batch.next, done, total };
      store = await replaceStore(kv, store, { ...store.record, migration }, options, batch);
      untrimmedBytes += batch.bytes;
    }
    options.onProgress?.({ step: 'rewriting', done: Math.min(done, total), total });
    if (untrimmedBytes < bytesPerTrim) continue;
    untrimmedBytes = 0;
    await trimLog(kv, options);
  }
  // The derived records have the current format, so they must not be mapped after a crash.
  store = await replaceStore(kv, store, { ...store.record, migration: { next: afterAllKeys, done, total } }, options);
  options.onProgress?.({ step: 'counting buckets and quotas' });
  await deriveRecords(kv, level, options);
  // The readers of the change log then scan the catalog, instead of meeting records of the earlier format.
  await trimLog(kv, options);
  await replaceStore(kv, store, { ...store.record, formatLevel: lowestFormatLevel, migration: undefined }, options);
}

async function trimLog(kv: Kv, call: CallOptions): Promise<void> {
  await kv.trim((await kv.status(call)).revision, call);
}

async function* pagesFrom(records: Records, first: Uint8Array, call: CallOptions): AsyncGenerator<readonly Put[]> {
  for (let from = first; ;) {
    const { entries, more } = await records.range({ from, limit: recordsPerPage }, call);
    const last = entries.at(-1);
    if (last !== undefined) yield entries;
    if (!more || last === undefined) return;
    from = successor(last.key);
  }
}

type Writes = { readonly put: readonly Put[]; readonly delete: readonly Uint8Array[] };

const noWrites: Writes = { put: [], delete: [] };

function changeOf(level: number, record: Put): Writes {
  // A barrier had one byte in some releases, and means nothing while no node runs.
  if (equalBytes(record.key, barrierKey)) return { put: [], delete: [barrierKey] };
  // The other records of leases have one format in all releases, and change while the migration runs.
  if (record.key[0] === allLeaseRecords.from[0] || equalBytes(record.key, storeKey)) return noWrites;
  const result = migrateRecord(level, record);
  if (result === undefined) return { put: [], delete: [record.key] };
  if (!equalBytes(result.key, record.key)) return { put: [result], delete: [record.key] };
  return equalBytes(result.value, record.value) ? noWrites : { put: [result], delete: [] };
}

/** `next` is the key after the last of the `records` that the writes cover. */
type Batch = { put: Put[]; delete: Uint8Array[]; records: number; bytes: number; next: Uint8Array };

function* batchesOf(page: readonly Put[], level: number, maxWrites: number): Generator<Batch> {
  const existing = new Set(page.map(({ key }) => mapKey(key)));
  const newBatch = (): Omit<Batch, 'next'> => ({ put: [], delete: [], records: 0, bytes: 0 });
  let batch = newBatch();
  for (const record of page) {
    const change = changeOf(level, record);
    const [result] = change.put;
    const hasMoved = result !== undefined && change.delete.length > 0;
    assert(!hasMoved || !existing.has(mapKey(result.key)), 'a migrated record does not replace another one');
    batch.put.push(...change.put);
    batch.delete.push(...change.delete);
    batch.records += 1;
    batch.bytes += (result === undefined ? 0 : bytesOfEntry(result)) + totalBytes(change.delete);
    const canGrow = batch.put.length + batch.delete.length + 2 <= maxWrites && batch.bytes < bytesPerCommit;
    if (canGrow && record !== page.at(-1)) continue;
    yield { ...batch, next: successor(record.key) };
    batch = newBatch();
  }
}

async function replaceStore(
  kv: Kv,
  store: Stored<StoreEntry>,
  record: StoreEntry,
  call: CallOptions,
  writes = noWrites,
): Promise<Stored<StoreEntry>> {
  const next = { key: storeKey, value: storeCodec.encode(record) };
  const commit = { expect: [unchanged(store)], put: [...writes.put, next], delete: writes.delete };
  if ((await kv.commit(commit, call)).committed) return { ...next, record };
  throw new CopysetError('conflict', 'another process is migrating the catalog');
}
