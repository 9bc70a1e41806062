/** The queries that read the tables, and the verification of the rows that they return. */
import { asBuffer } from '../../../base/bytes.ts';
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

export const headColumn = 'CASE WHEN head.checksum = head.revision + head.trimmed_to THEN head.revision END AS head';
export const entryColumns = 'key, value, CASE WHEN revision = revision_copy THEN revision END AS revision';

function headOf(row: HeadRow | undefined): Revision {
  if (row === undefined || row.head === null) throw damage('has a damaged row in its table `head`');
  return Number(row.head);
}

type Head = Omit<KvStatus, 'incarnation'> & { readonly revisionSum: bigint };

export async function readHead(session: Session, { head }: Names): Promise<Head> {
  const [row] = await session.read<HeadRow & { readonly sum: string }>({
    name: 'status',
    text: `SELECT ${headColumn}, trimmed_to, round(revision_sum) AS sum FROM ${head} AS head`,
    values: [],
  });
  return { revision: headOf(row), trimmedTo: Number(row?.trimmed_to), revisionSum: BigInt(row?.sum ?? 0) };
}

export function rangeStatement({ entries, head }: Names, { from, to, limit }: RangeQuery): Statement {
  return {
    name: `range ${to === undefined}`,
    text: `SELECT ${headColumn}, found.* FROM ${head} AS head LEFT JOIN LATERAL (
             SELECT ${entryColumns} FROM ${entries}
             WHERE key >= $1 ${to === undefined ? '' : 'AND key < $3'} ORDER BY key LIMIT $2
           ) AS found ON true ORDER BY found.key`,
    values: [asBuffer(from), limit + 1, ...(to === undefined ? [] : [asBuffer(to)])],
  };
}

/** `rows` were read with a greater limit. An empty range has one row without a key. */
export function rangeOf(rows: readonly (HeadRow & EntryRow)[], query: RangeQuery): RangeResult {
  const found = rows.filter(({ key }) => key !== null).map(entryOf);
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
