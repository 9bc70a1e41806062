/**
 * Reads of the catalog file: single entries, ranges, changes and snapshots. They use connections of their own, so they
 * see only accepted commits.
 */
import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { assert } from '../../../base/assert.ts';
import { successor } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Change, Entry, Put, RangeQuery, Revision } from '../kv.ts';
import { entryBatches } from '../staging.ts';
import { newestRevision, openConnection, sqliteError, translated } from './catalog-file.ts';

export class SqliteReader {
  readonly #database: DatabaseSync;
  readonly #get: StatementSync;
  readonly #changes: StatementSync;
  readonly #ranges: Ranges;

  constructor(database: DatabaseSync) {
    this.#database = database;
    this.#get = database.prepare('SELECT value, revision FROM entries WHERE key = ?');
    this.#get.setReturnArrays(true);
    this.#changes = database.prepare(
      'SELECT revision, key, value FROM log WHERE revision > ? AND revision <= ? ORDER BY revision, place',
    );
    this.#ranges = new Ranges(database);
  }

  get(key: Uint8Array): Entry | undefined {
    const row = this.#get.get(key) as unknown as readonly [Uint8Array, Revision] | undefined;
    return row === undefined ? undefined : { key: key.slice(), value: row[0], revision: row[1] };
  }

  /** Returns up to `limit` + 1 entries. The extra entry shows that the range has more. */
  range(query: RangeQuery): Entry[] {
    return this.#ranges.read(query);
  }

  /** Revisions have no gaps, so the limit is a span of revisions. */
  changes(after: Revision, limit: number): Change[] {
    const changes: { revision: Revision; puts: Put[]; deletes: Uint8Array[] }[] = [];
    for (const row of this.#changes.iterate(after, after + limit)) {
      const revision = row.revision as number;
      if (changes.at(-1)?.revision !== revision) changes.push({ revision, puts: [], deletes: [] });
      const key = row.key as Uint8Array;
      if (row.value === null) changes.at(-1)?.deletes.push(key);
      else changes.at(-1)?.puts.push({ key, value: row.value as Uint8Array });
    }
    return changes;
  }

  close(): void {
    this.#database.close();
  }
}

/** All entries in key order, read on demand. */
function* allEntries(database: DatabaseSync): Generator<Entry> {
  for (const row of database.prepare('SELECT key, value, revision FROM entries ORDER BY key').iterate()) {
    yield { key: row.key as Uint8Array, value: row.value as Uint8Array, revision: row.revision as Revision };
  }
}

/**
 * The maximum number of rows that are packed into one blob. It keeps the blob far below SQLite's limit of 1 GB per
 * value.
 */
const pageRows = 512;

type Bounds = { readonly from: Uint8Array; readonly to: Uint8Array | undefined };

/**
 * Range queries. SQLite allocates memory for each blob that it returns, which costs more than finding the row. A page
 * of rows is therefore returned as one blob, plus the lengths that are needed to split it. For a thousand rows, that
 * takes a fifth of the time. The entries of a page are views of the same buffer.
 */
class Ranges {
  readonly #two: RangeStatement;
  readonly #page: RangeStatement;

  constructor(database: DatabaseSync) {
    this.#two = new RangeStatement(database, (where) => `${selected(where)} LIMIT 2`);
    this.#page = new RangeStatement(database, (where) => packed(`${selected(where)} LIMIT ?`));
  }

  /** Returns up to `limit` + 1 entries. The extra entry shows that the range has more. */
  read({ from, to, limit }: RangeQuery): Entry[] {
    if (limit === 1) return this.#firstTwo({ from, to });
    const entries: Entry[] = [];
    for (let start = from; ; start = successor((entries.at(-1) as Entry).key)) {
      const rows = Math.min(pageRows, limit + 1 - entries.length);
      const page = this.#readPage({ from: start, to }, rows);
      for (const entry of page) entries.push(entry);
      if (page.length < rows || entries.length > limit) return entries;
    }
  }

  /**
   * Reads the first two entries. The limit is part of the SQL text, because SQLite plans a query again whenever its
   * limit is bound as a parameter.
   */
  #firstTwo(bounds: Bounds): Entry[] {
    return this.#two.all(bounds).map(([key, value, revision]) => ({ key, value, revision }) as Entry);
  }

  #readPage(bounds: Bounds, rows: number): Entry[] {
    const [bytes, numbers] = this.#page.all(bounds, rows)[0] as [Uint8Array, string] | [null, null];
    return bytes === null ? [] : splitPage(bytes, JSON.parse(`[${numbers}]`) as number[]);
  }
}

/** Two prepared statements: with and without an upper bound. */
class RangeStatement {
  readonly #closed: StatementSync;
  readonly #open: StatementSync;

  constructor(database: DatabaseSync, sql: (where: string) => string) {
    this.#closed = database.prepare(sql('key >= ? AND key < ?'));
    this.#open = database.prepare(sql('key >= ?'));
    this.#closed.setReturnArrays(true);
    this.#open.setReturnArrays(true);
  }

  all({ from, to }: Bounds, ...rest: readonly number[]): unknown[][] {
    const rows = to === undefined ? this.#open.all(from, ...rest) : this.#closed.all(from, to, ...rest);
    return rows as unknown as unknown[][];
  }
}

function selected(where: string): string {
  return `SELECT key, value, revision FROM entries WHERE ${where} ORDER BY key`;
}

/**
 * Returns a query that concatenates the rows into one blob. SQLite stores UTF-8 text and blobs as the same bytes, so
 * the casts neither validate nor change them.
 */
function packed(rows: string): string {
  const numbers = `length(key) || ',' || length(value) || ',' || revision`;
  return `SELECT CAST(group_concat(key || value, '') AS BLOB), group_concat(${numbers}) FROM (${rows})`;
}

/** Splits a packed page into entries. `numbers` contains the key length, value length and revision of each row. */
function splitPage(bytes: Uint8Array, numbers: readonly number[]): Entry[] {
  const entries: Entry[] = [];
  let at = 0;
  for (let index = 0; index < numbers.length; index += 3) {
    const valueAt = at + (numbers[index] as number);
    const end = valueAt + (numbers[index + 1] as number);
    const revision = numbers[index + 2] as number;
    entries.push({ key: bytes.subarray(at, valueAt), value: bytes.subarray(valueAt, end), revision });
    at = end;
  }
  assert(at === bytes.byteLength, 'the rows of a page are as long as they say');
  return entries;
}

/**
 * Each snapshot reads through its own connection, which closes after the last batch or with the store.
 */
export class Snapshots {
  readonly #path: string;
  readonly #open = new Set<DatabaseSync>();

  constructor(path: string) {
    this.#path = path;
  }

  /** All entries at the time of the call. */
  take(): AsyncGenerator<readonly Entry[]> {
    const database = openConnection(this.#path, { readOnly: true });
    this.#open.add(database);
    translated(this.#path, () => {
      database.exec('BEGIN');
      newestRevision(database); // The first read pins the state that the transaction sees.
    });
    return this.#batchesOf(database);
  }

  close(): void {
    for (const database of this.#open) database.close();
    this.#open.clear();
  }

  async *#batchesOf(database: DatabaseSync): AsyncGenerator<readonly Entry[]> {
    try {
      for (const batch of entryBatches(allEntries(database))) {
        yield batch;
        await nextTurn();
        if (!this.#open.has(database)) throw new CopysetError('closed', 'the store was closed');
      }
    } catch (error) {
      throw sqliteError(error, this.#path);
    } finally {
      if (this.#open.delete(database)) database.close();
    }
  }
}
