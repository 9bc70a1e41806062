/**
 * Keeps running totals of a snapshot's versions, so that an increment need not count the whole store. The change log
 * does not say what a deleted version was, so a local file remembers the size and the needed key of each one. That file
 * is only a cache of the segments: another node, or one that finds it damaged, builds it anew from them.
 */
import type { DatabaseSync } from 'node:sqlite';
import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { allVersions, versionCodec } from '../../store/catalog/records/version.ts';
import { verifiedValue, withChecksum } from '../../store/kv/checksum.ts';
import { keyOf, NeededKeys } from './needed-keys.ts';
import { openCache, removeCache } from './repository/local-database.ts';
import type { Repository } from './repository.ts';
import { type ChangedRecord, type Snapshot, segmentCodec } from './snapshot.ts';

const schema = 'CREATE TABLE IF NOT EXISTS entries (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID';
const totalsKey = Uint8Array.of(0);
const countedDecoder = versionCodec.only('bytes', 'encryption');

/** These are the totals after `segment`. `uses` has the number of versions that need each key. */
type Totals = { segment?: string; versions: number; bytes: number; uses: Record<string, number> };
type Counted = [bytes: number, neededKey?: string];
type Measures = Pick<Snapshot, 'versions' | 'bytes' | 'neededKeys'>;

/** Reads only the segments that the cache has not seen. Rejects with `conflict` if one of them is lost. */
export async function measure(
  repository: Repository,
  segments: readonly string[],
  call: CallOptions,
): Promise<Measures> {
  const name = `totals-${repository.cacheName}.db`;
  const attempt = async () => {
    using database = openCache(repository.workDir, name, schema);
    return await new TotalsFile(database, repository, call).follow(segments);
  };
  const measures = await attempt().catch((error: unknown) => {
    // Damage to the cache shows as a wrong checksum, or as any error of SQLite.
    if (error instanceof CopysetError && error.code !== 'catalog.damaged') throw error;
  });
  if (measures !== undefined) return measures;
  await removeCache(repository.workDir, name);
  return present(await attempt(), 'the totals of a new cache');
}

/** The error for a file that was retired or deleted while a backup relied on it. */
export function vanished({ files }: Repository, name: string): CopysetError {
  return new CopysetError('conflict', `${name} in ${files.url} was pruned or lost during the backup`, {
    details: { hint: 'give each store a backup-url of its own, and check that no lifecycle rule deletes files there' },
  });
}

class TotalsFile {
  readonly #database: DatabaseSync;
  readonly #repository: Repository;
  readonly #call: CallOptions;
  readonly #statements;
  readonly #totals: Totals;

  constructor(database: DatabaseSync, repository: Repository, call: CallOptions) {
    this.#database = database;
    this.#repository = repository;
    this.#call = call;
    this.#statements = {
      get: database.prepare('SELECT value FROM entries WHERE key = ?'),
      put: database.prepare('INSERT OR REPLACE INTO entries VALUES (?, ?)'),
      delete: database.prepare('DELETE FROM entries WHERE key = ?'),
    };
    this.#totals = this.#get<Totals>(totalsKey) ?? { versions: 0, bytes: 0, uses: {} };
  }

  /** Resolves with undefined if the file has counted other segments than these. */
  async follow(segments: readonly string[]): Promise<Measures | undefined> {
    const totals = this.#totals;
    const done = segments.indexOf(totals.segment ?? '') + 1;
    if (done === 0 && this.#database.prepare('SELECT 1 FROM entries LIMIT 1').get() !== undefined) return undefined;
    const steps = new Steps(this.#repository.clock);
    for (const segment of segments.slice(done)) {
      const { content } = await this.#repository.documents.read(`catalog/${segment}`, this.#call);
      if (content === undefined) throw vanished(this.#repository, `catalog/${segment}`);
      // After an error, closing the file ends the transaction.
      this.#database.exec('BEGIN');
      for (const record of segmentCodec.decode(content).records) {
        if (record.key[0] === allVersions.from[0]) this.#apply(record);
        if (steps.isPauseDue()) await steps.pause(this.#call);
      }
      this.#put(totalsKey, { ...totals, segment });
      this.#database.exec('COMMIT');
    }
    const used = Object.keys(totals.uses).filter((key) => totals.uses[key] !== 0);
    return { versions: totals.versions, bytes: totals.bytes, neededKeys: new NeededKeys(used).list };
  }

  #apply({ key, value }: ChangedRecord): void {
    const before = this.#get<Counted>(key);
    if (before !== undefined) this.#count(before, -1);
    if (value === undefined) return void this.#statements.delete.run(key);
    const { bytes, encryption } = countedDecoder.decode(value);
    const neededKey = keyOf(encryption);
    const after: Counted = neededKey === undefined ? [bytes] : [bytes, neededKey];
    this.#count(after, 1);
    this.#put(key, after);
  }

  #count([bytes, neededKey]: Counted, sign: number): void {
    const totals = this.#totals;
    totals.versions += sign;
    totals.bytes += sign * bytes;
    if (neededKey !== undefined) totals.uses[neededKey] = (totals.uses[neededKey] ?? 0) + sign;
  }

  #get<T>(key: Uint8Array): T | undefined {
    const row = this.#statements.get.get(key);
    return row && JSON.parse(fromUtf8(verifiedValue(key, row.value as Uint8Array)) ?? '');
  }

  #put(key: Uint8Array, value: Totals | Counted): void {
    this.#statements.put.run(key, withChecksum(key, utf8(JSON.stringify(value))));
  }
}
