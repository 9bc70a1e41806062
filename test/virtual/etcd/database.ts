/**
 * The keys of etcd with their history. A `Database` never changes, so members that agree share one, and a member that
 * lags simply has an older one.
 */
import { ascend, type Bounds, find, insert, type OrderedMap, remove } from '../../../src/store/kv/ordered-map.ts';
import { GrpcError, textOf } from './wire.ts';

export type StoredRecord = {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** The record as a `KeyValue` message. */
  readonly encoded: string;
};

export type Records = OrderedMap<StoredRecord>;

/** `encoded` is an `Event` message. A compaction releases `obsoleteBytes`: the previous record, and a tombstone. */
export type KeyEvent = { readonly key: string; readonly encoded: string; readonly obsoleteBytes: number };

/** The state after one revision. `hash` covers all events so far. */
export type Version = {
  readonly revision: number;
  readonly records: Records;
  readonly events: readonly KeyEvent[];
  readonly hash: number;
};

export type Database = {
  readonly newest: Version;
  readonly history: OrderedMap<Version>;
  /** The oldest revision that can be read, or -1 before the first compaction. */
  readonly compactedTo: number;
  readonly usedBytes: number;
  /** The file never shrinks. */
  readonly fileBytes: number;
};

const first: Version = { revision: 1, records: undefined, events: [], hash: 0 };
const emptyFileBytes = 20_480;

export const emptyDatabase: Database = {
  newest: first,
  history: insert(undefined, sortable(1), first),
  compactedTo: -1,
  usedBytes: emptyFileBytes,
  fileBytes: emptyFileBytes,
};

export function withVersion(database: Database, newest: Version): Database {
  const usedBytes = newest.events.reduce((sum, { encoded }) => sum + encoded.length, database.usedBytes);
  return {
    newest,
    history: insert(database.history, sortable(newest.revision), newest),
    compactedTo: database.compactedTo,
    usedBytes,
    fileBytes: Math.max(database.fileBytes, usedBytes),
  };
}

/** Revision 0 means the newest one. */
export function versionAt({ newest, history }: Database, revision: number): Version {
  if (revision > newest.revision)
    throw new GrpcError('OUT_OF_RANGE', 'etcdserver: mvcc: required revision is a future revision');
  const version = revision === 0 ? newest : find(history, sortable(revision));
  if (version === undefined) throw compactedError();
  return version;
}

export function versionsFrom({ history }: Database, revision: number): Generator<Version> {
  return ascend(history, { from: sortable(revision), to: undefined });
}

export function compact(database: Database, upTo: number): Database {
  if (upTo <= database.compactedTo) throw compactedError();
  versionAt(database, upTo);
  let { history, usedBytes } = database;
  for (const { revision, events } of versionsFrom(database, 0)) {
    if (revision > upTo) break;
    if (revision < upTo) history = remove(history, sortable(revision));
    if (revision > database.compactedTo) for (const { obsoleteBytes } of events) usedBytes -= obsoleteBytes;
  }
  return { ...database, history, usedBytes, compactedTo: upTo };
}

export type KeyRange = { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };

export function boundsOf({ key, rangeEnd }: KeyRange): Bounds {
  const [from, to] = [textOf(key), textOf(rangeEnd)];
  return { from, to: to === '\0' ? undefined : to || `${from}\0` };
}

export function isWithin({ from, to }: Bounds, key: string): boolean {
  return key >= from && (to === undefined || key < to);
}

export function recordsIn(records: Records, range: KeyRange): StoredRecord[] {
  if (range.rangeEnd.length > 0) return [...ascend(records, boundsOf(range))];
  const record = find(records, textOf(range.key));
  return record === undefined ? [] : [record];
}

function compactedError(): GrpcError {
  return new GrpcError('OUT_OF_RANGE', 'etcdserver: mvcc: required revision has been compacted');
}

function sortable(revision: number): string {
  return String(revision).padStart(10, '0');
}
