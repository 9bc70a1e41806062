/** The queries that read the tables, and the verification of the rows that they return. */
import pg from 'pg';
import { asBuffer } from '../../../base/bytes.ts';
import type { CopysetError } from '../../../base/errors.ts';
import { bytesOfEntry, decodeChanges } from '../change-codec.ts';
import { checksumBytes, verifiedValue } from '../checksum.ts';
import {
  type Change,
  type Entry,
  type KvStatus,
  maxPageBytes,
  type RangeQuery,
  type RangeResult,
  type Revision,
} from '../kv.ts';
import { checkNotTrimmed } from '../log-rules.ts';
import { firstPage } from '../pages.ts';
import { checkComplete, checkKeyOrder, damage } from '../single-copy.ts';
import { changeChecksum, lacksChecksums, type Names } from './schema.ts';
import type { Session, Statement } from './session.ts';

export type Reader = Pick<Session, 'read'>;

const deletesPerStatement = 5_000;

/** In both kinds of rows, the revision is null if it is damaged. */
export type HeadRow = { readonly head: string | null; readonly trimmed_to?: string };
export type EntryRow = { readonly key: Buffer | null; readonly value: Buffer; readonly revision: string | null };
export type RangeRow = HeadRow & EntryRow & { readonly was_missed?: boolean | null };

export const headColumn = 'CASE WHEN head.checksum = head.revision + head.trimmed_to THEN head.revision END AS head';
export const entryColumns = 'key, value, CASE WHEN revision = revision_copy THEN revision END AS revision';

/**
 * These counters are stored twice, and the lesser copy counts until the next trim rewrites both. A value that is too
 * low loses nothing, whereas one that is too high would stop all trimming, or cut off the readers of the log.
 */
const deletedTo = 'greatest(0, least(deleted_to, deleted_to_copy))';
const logBytes = 'greatest(0, least(log_bytes, log_bytes_copy))';

/** The row is found through its index, because a long transaction, such as a dump, leaves the table large for good. */
export function headRow({ head }: Names): string {
  return `(SELECT * FROM ${head} WHERE id = 1) AS head`;
}

function headOf(row: HeadRow | undefined): Revision {
  if (row === undefined || row.head === null) throw damage('has a damaged row in its table `head`');
  return Number(row.head);
}

type Head = Required<Omit<KvStatus, 'incarnation'>> & {
  /** The rows of the log up to this revision are deleted. */
  readonly deletedTo: Revision;
  readonly revisionSum: bigint;
  /** The number of the file that has the index of the records. It changes when the index or the table is rebuilt. */
  readonly indexFile: number | undefined;
};

export async function readHead(session: Reader, names: Names): Promise<Head> {
  const [row] = await session.read<HeadRow & Record<'sum' | 'deleted_to' | 'log_bytes', string> & { file: number }>({
    name: 'status',
    text: `SELECT ${headColumn}, trimmed_to, ${deletedTo} AS deleted_to, ${logBytes} AS log_bytes,
           round(revision_sum) AS sum, (
             SELECT pg_relation_filenode(indexrelid) FROM pg_index
             WHERE indrelid = ${pg.escapeLiteral(names.entries)}::regclass AND indisprimary
           ) AS file FROM ${headRow(names)}`,
    values: [],
  });
  const revisionSum = BigInt(row?.sum ?? 0);
  return {
    revision: headOf(row),
    trimmedTo: Number(row?.trimmed_to),
    deletedTo: Number(row?.deleted_to),
    logBytes: Number(row?.log_bytes),
    revisionSum,
    indexFile: row?.file,
  };
}

export function damagedIndex({ entries }: Names): CopysetError {
  return damage(`has a damaged index; run REINDEX TABLE ${entries} in PostgreSQL`);
}

/**
 * Returns a query for a range, given as SQL expressions. A scan stops at the first key in the index that is beyond its
 * bound, even if that key is damaged and belongs to no row. After a short page, the query therefore looks for the next
 * row without a bound. It selects that row's value, so that the key comes from the table and not from the index.
 */
export function boundedScan({ entries }: Names, { from, to, limit }: Record<'from' | 'to' | 'limit', string>): string {
  const afterPage = `(SELECT key || decode('00', 'hex') FROM page ORDER BY key DESC LIMIT 1)`;
  return `WITH page AS (
            SELECT ${entryColumns} FROM ${entries} WHERE key >= ${from} AND key < ${to} ORDER BY key LIMIT ${limit}
          )
          SELECT *, false AS was_missed FROM page
          UNION ALL
          SELECT *, true FROM (
            SELECT ${entryColumns} FROM ${entries} WHERE key >= coalesce(${afterPage}, ${from}) ORDER BY key LIMIT 1
          ) AS next WHERE ${lacksChecksums} AND key < ${to} AND (SELECT count(*) FROM page) < ${limit}`;
}

/**
 * Selects a page and the row after it. PostgreSQL knows the length of a large value without reading the value. The
 * lengths are added in the order of the scan, because sorting could move a damaged key beyond the page, unverified.
 */
export function rangeStatement(names: Names, { from, to, limit }: RangeQuery): Statement {
  const scan =
    to === undefined
      ? `SELECT ${entryColumns} FROM ${names.entries} WHERE key >= $1 ORDER BY key LIMIT $2`
      : boundedScan(names, { from: '$1', to: '$3', limit: '$2' });
  return {
    name: `range ${to === undefined}`,
    text: `SELECT ${headColumn}, found.* FROM ${headRow(names)} LEFT JOIN (
             SELECT *, sum(length(key) + length(value) - ${checksumBytes})
               OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING) >= ${maxPageBytes} AS is_beyond
             FROM (${scan}) AS scanned
           ) AS found ON is_beyond IS NOT TRUE ORDER BY found.key`,
    values: [asBuffer(from), limit + 1, ...(to === undefined ? [] : [asBuffer(to)])],
  };
}

/** `rows` were read with a greater limit. An empty range has one row without a key. */
export function rangeOf(names: Names, rows: readonly RangeRow[], query: RangeQuery): RangeResult {
  const found = rows.filter(({ key }) => key !== null).map(entryOf);
  if (rows.some((row) => row.was_missed === true)) throw damagedIndex(names);
  checkKeyOrder(found, query);
  const entries = firstPage(found.slice(0, query.limit), bytesOfEntry);
  return { entries, revision: headOf(rows[0]), more: found.length > entries.length };
}

export function entryOf(row: EntryRow): Entry {
  if (row.key === null || row.revision === null) throw damage('has a record with a damaged revision');
  const key = plainBytes(row.key);
  return { key, value: verifiedValue(key, plainBytes(row.value)), revision: Number(row.revision) };
}

type LoggedChange = {
  readonly change: Change;
  /** For each put and then each delete, the revision that its key had before, or 0. */
  readonly replaced: readonly string[];
};

/** Returns a query for the first page of the rows of the log that meet the condition. */
function logPage({ log }: Names, condition: string, limit: string): string {
  return `SELECT * FROM (
            SELECT *, sum(length(change)) OVER (ORDER BY revision ROWS UNBOUNDED PRECEDING) - length(change) AS earlier
            FROM (SELECT * FROM ${log} WHERE ${condition} ORDER BY revision LIMIT ${limit}) AS scanned
          ) AS summed WHERE earlier < ${maxPageBytes}`;
}

/** Deletes a page of the changes in (after, upTo], and returns the revision up to which the log is deleted. */
export async function deleteLogPage(session: Reader, names: Names, after: Revision, upTo: Revision): Promise<Revision> {
  const page = logPage(names, `revision > ${after} AND revision <= ${upTo}`, String(deletesPerStatement));
  const end = `greatest(${deletedTo}, (TABLE last), ${after + 1})`;
  const rest = `greatest(0, ${logBytes} - (SELECT coalesce(sum(bytes), 0) FROM deleted))`;
  const [row] = await session.read<{ deleted_to: string }>({
    text: `WITH last AS (
             SELECT least(max(revision), ${upTo}) FROM (${page}) AS page
           ), deleted AS (
             DELETE FROM ${names.log} WHERE revision > ${after} AND revision <= (TABLE last)
             RETURNING length(change) AS bytes
           ) UPDATE ${names.head} SET deleted_to = ${end}, deleted_to_copy = ${end},
             log_bytes = ${rest}, log_bytes_copy = ${rest}
           WHERE id = 1 RETURNING deleted_to`,
  });
  return Number(row?.deleted_to);
}

/** A row that fails its checksum is not returned, which `checkComplete` notices. */
export async function readLog(session: Reader, names: Names, after: Revision, limit: number): Promise<LoggedChange[]> {
  const rows = await session.read<HeadRow & { change: Buffer | null; replaced: string[] }>({
    name: 'changes',
    text: `SELECT ${headColumn}, head.trimmed_to, found.replaced,
             CASE WHEN found.checksum = ${changeChecksum} THEN change END AS change
           FROM ${headRow(names)} LEFT JOIN (${logPage(names, 'revision > $1', '$2')}) AS found ON true
           ORDER BY found.revision`,
    values: [after, limit],
  });
  const newest = headOf(rows[0]);
  checkNotTrimmed(after, { trimmedTo: Number(rows[0]?.trimmed_to) });
  const logged = rows.flatMap(({ change, replaced }) =>
    change === null ? [] : { change: changeOf(change), replaced },
  );
  const changes = logged.map(({ change }) => change);
  const isFull = rows.reduce((sum, { change }) => sum + (change?.byteLength ?? 0), 0) >= maxPageBytes;
  checkComplete(changes, after, Math.min(after + (isFull ? rows.length : limit), newest));
  return logged;
}

function changeOf(encoded: Buffer): Change {
  const change = decodeChanges(plainBytes(encoded))[0] as Change;
  return { ...change, puts: change.puts.map(({ key, value }) => ({ key, value: verifiedValue(key, value) })) };
}

/** Returns a plain Uint8Array view of the buffer, without copying. */
function plainBytes({ buffer, byteOffset, byteLength }: Buffer): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}
