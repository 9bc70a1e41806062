/** The queries that read the tables, and the verification of the rows that they return. */
import pg from 'pg';
import { asBuffer } from '../../../base/bytes.ts';
import type { CopysetError } from '../../../base/errors.ts';
import { decodeChanges } from '../change-codec.ts';
import { verifiedValue } from '../checksum.ts';
import type { Change, Entry, KvStatus, RangeQuery, RangeResult, Revision } from '../kv.ts';
import { checkNotTrimmed } from '../log-rules.ts';
import { checkComplete, checkKeyOrder, damage } from '../single-copy.ts';
import { changeChecksum, type Names } from './schema.ts';
import type { Session, Statement } from './session.ts';

/** In both kinds of rows, the revision is null if it is damaged. */
export type HeadRow = { readonly head: string | null; readonly trimmed_to?: string };
export type EntryRow = { readonly key: Buffer | null; readonly value: Buffer; readonly revision: string | null };
export type RangeRow = HeadRow & EntryRow & { readonly was_missed?: boolean | null };

export const headColumn = 'CASE WHEN head.checksum = head.revision + head.trimmed_to THEN head.revision END AS head';
export const entryColumns = 'key, value, CASE WHEN revision = revision_copy THEN revision END AS revision';

function headOf(row: HeadRow | undefined): Revision {
  if (row === undefined || row.head === null) throw damage('has a damaged row in its table `head`');
  return Number(row.head);
}

type Head = Omit<KvStatus, 'incarnation'> & {
  readonly revisionSum: bigint;
  /** The number of the file that has the index of the records. It changes when the index or the table is rebuilt. */
  readonly indexFile: number | undefined;
};

export async function readHead(session: Session, { head, entries }: Names): Promise<Head> {
  const [row] = await session.read<HeadRow & { readonly sum: string; readonly file: number }>({
    name: 'status',
    text: `SELECT ${headColumn}, trimmed_to, round(revision_sum) AS sum, (
             SELECT pg_relation_filenode(indexrelid) FROM pg_index
             WHERE indrelid = ${pg.escapeLiteral(entries)}::regclass AND indisprimary
           ) AS file FROM ${head} AS head`,
    values: [],
  });
  const revisionSum = BigInt(row?.sum ?? 0);
  return { revision: headOf(row), trimmedTo: Number(row?.trimmed_to), revisionSum, indexFile: row?.file };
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
          ) AS next WHERE key < ${to} AND (SELECT count(*) FROM page) < ${limit}`;
}

export function rangeStatement(names: Names, { from, to, limit }: RangeQuery): Statement {
  const scan =
    to === undefined
      ? `SELECT ${entryColumns} FROM ${names.entries} WHERE key >= $1 ORDER BY key LIMIT $2`
      : boundedScan(names, { from: '$1', to: '$3', limit: '$2' });
  return {
    name: `range ${to === undefined}`,
    text: `SELECT ${headColumn}, found.* FROM ${names.head} AS head
           LEFT JOIN LATERAL (${scan}) AS found ON true ORDER BY found.key`,
    values: [asBuffer(from), limit + 1, ...(to === undefined ? [] : [asBuffer(to)])],
  };
}

/** `rows` were read with a greater limit. An empty range has one row without a key. */
export function rangeOf(names: Names, rows: readonly RangeRow[], query: RangeQuery): RangeResult {
  const found = rows.filter(({ key }) => key !== null).map(entryOf);
  if (rows.some((row) => row.was_missed === true)) throw damagedIndex(names);
  checkKeyOrder(found, query);
  return { entries: found.slice(0, query.limit), revision: headOf(rows[0]), more: found.length > query.limit };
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

/** A row that fails its checksum is not returned, which `checkComplete` notices. */
export async function readLog(session: Session, names: Names, after: Revision, limit: number): Promise<LoggedChange[]> {
  const rows = await session.read<HeadRow & { change: Buffer | null; replaced: string[] }>({
    name: 'changes',
    text: `SELECT ${headColumn}, head.trimmed_to, found.change, found.replaced
           FROM ${names.head} AS head LEFT JOIN LATERAL (
             SELECT * FROM ${names.log} WHERE revision > $1 ORDER BY revision LIMIT $2
           ) AS found ON found.checksum = ${changeChecksum} ORDER BY found.revision`,
    values: [after, limit],
  });
  const newest = headOf(rows[0]);
  checkNotTrimmed(after, { trimmedTo: Number(rows[0]?.trimmed_to) });
  const logged = rows.flatMap(({ change, replaced }) =>
    change === null ? [] : { change: changeOf(change), replaced },
  );
  const changes = logged.map(({ change }) => change);
  checkComplete(changes, after, Math.min(after + limit, newest));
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
