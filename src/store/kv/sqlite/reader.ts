/** Reads single entries, ranges and changes. The reader has its own connection, so it sees only accepted commits. */
import type { DatabaseSync } from 'node:sqlite';
import { successor } from '../../../base/bytes.ts';
import { bytesOfChange, bytesOfChanges, bytesOfEntry } from '../change-codec.ts';
import { verifiedValue } from '../checksum.ts';
import { type Change, type Entry, maxPageBytes, type RangeQuery, type RangeResult, type Revision } from '../kv.ts';
import { firstPage } from '../pages.ts';
import { checkComplete, checkKeyOrder, damage } from '../single-copy.ts';
import { prepareRows, type RowStatement } from './catalog-file.ts';
import type { Gaps } from './gaps.ts';
import { changeOf } from './rows.ts';
import { Searches } from './searches.ts';

/** The maximum number of rows that are packed into one blob. */
const pageRows = 512;
/** Larger values are read one by one, so that a blob is not much larger than a page. */
const maxPackedValueBytes = maxPageBytes / pageRows;

/** A row of a packed page has only its key if its value is large. */
type PackedRow = Entry | Pick<Entry, 'key'>;

export class SqliteReader {
  readonly #database: DatabaseSync;
  readonly #searches: Searches;
  readonly #changes: RowStatement;
  readonly #boundedPage: RowStatement;
  readonly #openPage: RowStatement;

  constructor(database: DatabaseSync, gaps: Gaps) {
    this.#database = database;
    this.#searches = new Searches(database, gaps);
    this.#changes = prepareRows(
      database,
      'SELECT revision, change FROM log WHERE revision > ? AND revision <= ? ORDER BY revision',
    );
    this.#boundedPage = prepareRows(database, packedPage('key >= ? AND key < ?'));
    this.#openPage = prepareRows(database, packedPage('key >= ?'));
  }

  get(key: Uint8Array): Entry | undefined {
    return this.#searches.find(key)?.entry;
  }

  range(query: RangeQuery): Pick<RangeResult, 'entries' | 'more'> {
    const entries: Entry[] = [];
    let bytes = 0;
    for (const row of query.limit === 1 ? this.#searches.firstTwo(query.from, query.to) : this.#rowsOf(query)) {
      const entry = 'value' in row ? row : this.get(row.key);
      if (entry === undefined) throw damage('has a record that cannot be found by its key');
      if (entries.length === query.limit || bytes >= maxPageBytes) return { entries, more: true };
      entries.push(entry);
      bytes += bytesOfEntry(entry);
    }
    return { entries, more: false };
  }

  /** Returns the first page of these changes. `upTo` must not exceed the newest revision. */
  changes(after: Revision, upTo: Revision): Change[] {
    const changes = firstPage(Iterator.from(this.#changes.iterate(after, upTo)).map(changeOf), bytesOfChange);
    checkComplete(changes, after, bytesOfChanges(changes) < maxPageBytes ? upTo : after + changes.length);
    return changes;
  }

  close(): void {
    this.#database.close();
  }

  /** Yields up to `limit` + 1 rows. The extra row shows that the range has more. */
  *#rowsOf({ from, to, limit }: RangeQuery): Generator<PackedRow> {
    for (let [start, left] = [from, limit + 1]; left > 0; left -= pageRows) {
      const rows = Math.min(pageRows, left);
      const page = this.#readPage({ from: start, to, limit: rows });
      yield* page;
      if (page.length > 0) start = successor((page.at(-1) as PackedRow).key);
      if (page.length === rows) continue;
      // The row at which SQLite stopped may have a damaged key that only seems to lie beyond the range.
      if (this.#searches.firstTwo(start, to).length > 0) throw damage('left out records of a range');
      return;
    }
  }

  #readPage({ from, to, limit }: RangeQuery): PackedRow[] {
    const row = to === undefined ? this.#openPage.get(from, limit) : this.#boundedPage.get(from, to, limit);
    const [bytes, numbers, rows] = row as [Uint8Array | null, string | null, number];
    const page = bytes === null ? [] : splitPage(bytes, JSON.parse(`[${numbers ?? ''}]`) as number[]);
    if (page.length !== rows) throw damage('has an incomplete row');
    checkKeyOrder(page, { from, to });
    this.#searches.verifyRowBefore(from);
    return page;
  }
}

/**
 * SQLite allocates memory for each blob that it returns, which costs more than finding the row. This query therefore
 * returns a page of rows as one blob, plus the lengths that are needed to split it. For a thousand rows, that takes a
 * fifth of the time. SQLite stores UTF-8 text and blobs as the same bytes, so the cast neither validates nor changes
 * them. The rows are counted because `group_concat` skips NULL.
 */
function packedPage(where: string): string {
  const numbers = `length(key) || ',' || length(value) || ',' || CAST(revision AS INTEGER)`;
  const isLarge = `length(value) > ${maxPackedValueBytes}`;
  const columns = `key, iif(${isLarge}, x'', value) AS value, iif(${isLarge}, 0, revision) AS revision`;
  const rows = `SELECT ${columns} FROM entries WHERE ${where} ORDER BY key LIMIT ?`;
  return `SELECT CAST(group_concat(key || value, '') AS BLOB), group_concat(${numbers}), count(*) FROM (${rows})`;
}

/**
 * Splits a packed page into entries, which are views of the same buffer. `numbers` contains the key length, value
 * length and revision of each row.
 */
function splitPage(bytes: Uint8Array, numbers: readonly number[]): PackedRow[] {
  const entries: PackedRow[] = [];
  let at = 0;
  for (let index = 0; index < numbers.length; index += 3) {
    const valueAt = at + (numbers[index] as number);
    const end = valueAt + (numbers[index + 1] as number);
    const [key, revision] = [bytes.subarray(at, valueAt), numbers[index + 2] as number];
    if (end === valueAt) entries.push({ key });
    else entries.push({ key, value: verifiedValue(key, bytes.subarray(valueAt, end), revision), revision });
    at = end;
  }
  return entries;
}
