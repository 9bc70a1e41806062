/** Encodes and verifies the rows of the three tables. In a damaged row, any column may have any type. */
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { decodeChanges, encodeChanges } from '../change-codec.ts';
import { checksumIn, verifiedValue, withChecksum } from '../checksum.ts';
import type { Change, Entry, KvStatus } from '../kv.ts';
import { damage } from '../single-copy.ts';

export type Row = readonly unknown[];

/** A summary of all entries. It reveals a record that is missing or outdated, which its own checksum cannot. */
export type Tally = {
  records: number;
  /** The sum of the checksums, modulo 2^32. */
  digest: number;
};

/** Adds a row of `entries` to the tally, or removes it. `stored` ends with the row's checksum. */
export function count(tally: Tally, stored: unknown, sign: 1 | -1): void {
  tally.records += sign;
  tally.digest = (tally.digest + sign * checksumIn(blob(stored))) >>> 0;
}

/** The only row of `meta`, which every transaction updates. */
export type Meta = Required<KvStatus> &
  Tally & {
    readonly format: number;
    /** True if a restore has not finished, so that the tables are incomplete. */
    readonly restoring: boolean;
  };

export const emptyState = { revision: 0, trimmedTo: 0, logBytes: 0, records: 0, digest: 0, restoring: false } as const;

const metaKey = utf8('meta');

export function encodeMeta(meta: Meta): Uint8Array {
  return withChecksum(metaKey, utf8(JSON.stringify(meta)));
}

export function decodeMeta(stored: unknown): Meta {
  return JSON.parse(fromUtf8(verifiedValue(metaKey, blob(stored))) ?? '') as Meta;
}

/** The key and the value come as one blob, because allocating a blob costs more than finding its row. */
export const selectEntries =
  "SELECT CAST(key || value AS BLOB), iif(typeof(key) = 'blob', length(key), NULL), revision FROM entries";

/** Decodes a row of `selectEntries`. */
export function entryOf([bytes, keyBytes, revision]: Row): Entry {
  const key = blob(bytes).subarray(0, integer(keyBytes));
  const value = verifiedValue(key, blob(bytes).subarray(key.byteLength), integer(revision));
  return { key, value, revision } as Entry;
}

const logKey = utf8('log');

export function encodeLogged(change: Change): Uint8Array {
  return withChecksum(logKey, encodeChanges([change]), change.revision);
}

export function changeOf([revision, stored]: Row): Change {
  return decodeChanges(verifiedValue(logKey, blob(stored), integer(revision)))[0] as Change;
}

function blob(column: unknown): Uint8Array {
  if (column instanceof Uint8Array) return column;
  throw damage('has a row whose key or value is missing');
}

function integer(column: unknown): number {
  if (Number.isSafeInteger(column)) return column as number;
  throw damage('has a row without a valid key or revision');
}
