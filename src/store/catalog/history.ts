/**
 * Says which records a copy of the catalog has, and whether a catalog is an old copy.
 *
 * A process adds a *mark* to the catalog soon after it has changed something that matters, so a catalog that lacks a
 * known mark has lost commits. maintenance/catalog-history.ts explains how the marks are written and checked.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import type { Commit, Entry, Kv, Put, Revision } from '../kv/kv.ts';
import { keyPrefixes, type RecordKind } from './codec.ts';
import { logCursorKey } from './positions.ts';
import {
  allMissingMarks,
  type HistoryMark,
  markCodec,
  missingMarkKey,
  newestMarkKey,
  writerMarkKey,
} from './records/history-mark.ts';
import { allTrash } from './records/trash.ts';
import { absent, asRead, readRecord, readShortRange, scanRecords, unchanged } from './stored.ts';

/**
 * Whether a copy of the catalog in another database gets this record.
 *
 * Leases and damage belong to one database. So do the revisions in the records of replication; without those records,
 * the replicas of this site's buckets scan once. The positions of jobs may contain revisions too.
 */
export function isCopied({ key }: Pick<Entry, 'key'>): boolean {
  const prefix = String.fromCharCode(key[0] ?? 0);
  const { lease, damage, linkReport, jobPosition } = keyPrefixes;
  if (prefix === jobPosition) return false;
  return prefix !== lease && prefix !== damage && prefix !== linkReport && !equalBytes(key, logCursorKey);
}

/** A restore also leaves out cursors and the records of repositories, whose revisions mean nothing in its catalog. */
export function isRestored({ key }: Pick<Entry, 'key'>): boolean {
  const prefix = String.fromCharCode(key[0] ?? 0);
  return isCopied({ key }) && prefix !== keyPrefixes.cursor && prefix !== keyPrefixes.repository;
}

/** The records whose loss matters. An idle store still writes others, such as heartbeats and volume positions. */
const lastingKinds: readonly RecordKind[] = [
  'object',
  'part',
  'upload',
  'bucket',
  'accessKey',
  'dataKey',
  'store',
  'volume',
  'layout',
  'lockLedger',
];
const lastingPrefixes = new Set(lastingKinds.map((kind) => keyPrefixes[kind].charCodeAt(0)));
const maxMissingMarks = 100;

/** Whether a catalog without this commit counts as old. */
export function needsMark({ put = [], delete: deletes = [] }: Commit): boolean {
  const isLasting = (key: Uint8Array) => lastingPrefixes.has(key[0] ?? 0);
  // If a block returned to the trash, it could be deleted although a running write has stored it again.
  const isTrash = (key: Uint8Array) => key[0] === allTrash.from[0];
  return put.some(({ key }) => isLasting(key)) || deletes.some((key) => isLasting(key) || isTrash(key));
}

export async function readNewestMark(kv: Kv, options: CallOptions = {}): Promise<HistoryMark | undefined> {
  return (await readRecord(kv, markCodec, newestMarkKey, options))?.record;
}

/** Whether the catalog has all commits that had ended when the mark was made. */
export async function hasMark(kv: Kv, { writer, count }: HistoryMark, options: CallOptions = {}): Promise<boolean> {
  return ((await readRecord(kv, markCodec, writerMarkKey(writer), options))?.record.count ?? 0) >= count;
}

/** Like `hasMark`, but a mark that an operator has only accepted does not count. */
export async function hasOwnMark(kv: Kv, { writer, count }: HistoryMark, options: CallOptions): Promise<boolean> {
  return ownCountOf((await readRecord(kv, markCodec, writerMarkKey(writer), options))?.record) >= count;
}

function ownCountOf(record: { readonly count: number; readonly ownCount?: number | undefined } | undefined): number {
  return record?.ownCount ?? record?.count ?? 0;
}

/** Adds a mark if `previous` is still the newest one of its writer. Resolves with whether it did. */
export async function addMark(
  kv: Kv,
  { mark, previous }: { readonly mark: HistoryMark; readonly previous: HistoryMark | undefined },
  options: CallOptions = {},
): Promise<boolean> {
  const [key, value] = [writerMarkKey(mark.writer), markCodec.encode(mark)];
  const expect = [previous ? ({ kind: 'value', key, value: markCodec.encode(previous) } as const) : absent(key)];
  const put = [key, newestMarkKey].map((each) => ({ key: each, value }));
  return (await kv.commit({ expect, put, isEssential: true }, options)).committed;
}

/** Reads the first marks that were recorded as missing, together with the state of the database; see `RangeResult`. */
export async function readMissingMarks(
  kv: Kv,
  options: CallOptions = {},
): Promise<{ readonly marks: readonly HistoryMark[]; readonly revision: Revision; readonly restarts: number }> {
  const query = { ...allMissingMarks, limit: maxMissingMarks };
  const { entries, revision, restarts = 0 } = await readShortRange(kv, query, options);
  return { marks: entries.map(({ value }) => markCodec.decode(value)), revision, restarts };
}

/** The record that stops all nodes from deleting blocks. */
export function missingMark(mark: HistoryMark): Put {
  return { key: missingMarkKey(mark.writer), value: markCodec.encode(mark) };
}

/** Makes the missing marks part of this catalog's history. A mark that changes meanwhile stays missing. */
export async function acceptMissingMarks(kv: Kv, options: CallOptions = {}): Promise<void> {
  for await (const missing of scanRecords(kv, markCodec, allMissingMarks, options)) {
    const key = writerMarkKey(missing.record.writer);
    const known = await readRecord(kv, markCodec, key, options);
    const value = markCodec.encode({ ...missing.record, ownCount: ownCountOf(known?.record) });
    const put = (known?.record.count ?? 0) < missing.record.count ? [{ key, value }] : [];
    const expect = [unchanged(missing), asRead(key, known)];
    await kv.commit({ expect, put, delete: [missing.key], isEssential: true }, options);
  }
}
