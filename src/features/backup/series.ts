/**
 * Each snapshot belongs to a *series*, and a store expires only its own. No program can tell a successor from a clone
 * or a trial, so nobody owns a repository. Instead, the catalog *notes* each snapshot that the store sees, and its own
 * before they are written. A snapshot of the store's series that is not noted must then come from a copy of the store,
 * and the store begins a new series. It also does so on a machine on which the series was never continued, because
 * the first to make a backup may be the copy.
 *
 * Earlier releases kept no notes. An upgraded store *inherits* their series if it has made the last snapshot of it.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { dayMs } from '../../base/units.ts';
import { rangeOf } from '../../store/catalog/codec.ts';
import { commitEach, readRecord, scanPages, scanRecords } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { idOfDocument } from './repository/documents.ts';
import type { Listing, Repository } from './repository.ts';
import {
  isNoteKey,
  noteCodec,
  noteOf,
  notesIn,
  type RepositoryRecord,
  repositoryCodec,
  repositoryKey,
} from './repository-record.ts';
import type { Snapshot } from './snapshot.ts';

/** The snapshots of a repository, as one store sees them. */
export type StoreView = Listing & {
  readonly record: Partial<RepositoryRecord>;
  /** The ids of the noted snapshots. Those that the store has written and not expired map to true. */
  readonly noted: ReadonlyMap<string, boolean>;
  /** Whether a copy of the store has added to its series, or may do so. No snapshot is its own then. */
  readonly isContested: boolean;
  /** The snapshots of the store's series, oldest first. */
  readonly own: readonly Snapshot[];
};

export async function readRepositoryRecord({ files }: Repository, kv: Kv, options: CallOptions) {
  return (await readRecord(kv, repositoryCodec, repositoryKey(files.url), options))?.record;
}

/** Changes nothing. A noted snapshot is fetched by its name if the listing omits it. */
export async function viewOfStore(repository: Repository, kv: Kv, options: CallOptions): Promise<StoreView> {
  const record: StoreView['record'] = (await readRepositoryRecord(repository, kv, options)) ?? {};
  if (repository.isInVolume) {
    const listing = await repository.snapshots(options);
    return { ...listing, record, noted: new Map(), isContested: false, own: listing.snapshots };
  }
  let noted = await readNotes(repository, kv, options);
  const listing = await repository.snapshots({ ...options, expected: noted.keys() });
  const inherited = record.series === undefined ? await findInherited(listing, kv, options) : [];
  const last = inherited.at(-1);
  if (last !== undefined) {
    const { series, id: snapshot } = last;
    return { ...listing, record: { ...record, series, snapshot }, noted, isContested: false, own: inherited };
  }
  const inSeries = listing.snapshots.filter(({ series }) => series === record.series);
  const hasStranger = () => inSeries.some(({ id }) => !noted.has(id));
  // A running backup of this store may have added a snapshot since the notes were read.
  if (hasStranger()) noted = new Map([...noted, ...(await readNotes(repository, kv, options))]);
  const isContested = hasStranger();
  return { ...listing, record, noted, isContested, own: isContested ? [] : inSeries };
}

/** Works like `viewOfStore` for a job that changes the repository. The series of other machines is not its own. */
export async function viewOfMachines(
  repository: Repository,
  { kv, machines }: { readonly kv: Kv; readonly machines?: readonly string[] | undefined },
  options: CallOptions,
): Promise<StoreView> {
  const view = await viewOfStore(repository, kv, options);
  const isElsewhere = view.record.machines?.every((machine) => !machines?.includes(machine)) === true;
  return isElsewhere ? { ...view, isContested: true, own: [] } : view;
}

/**
 * Returns the snapshots of the series that the store inherits. A clone that has fallen behind remembers an earlier
 * snapshot than the last, and inherits nothing. The records of all URLs count, because the files may have moved.
 */
async function findInherited({ snapshots }: Listing, kv: Kv, options: CallOptions): Promise<Snapshot[]> {
  const lastOfSeries = new Map(snapshots.map((snapshot) => [snapshot.series, snapshot]));
  const candidates = [...lastOfSeries.values()].filter(({ formerLevel }) => formerLevel !== undefined);
  if (candidates.length === 0) return [];
  const remembered = new Set<string | undefined>();
  for await (const entries of scanPages(kv, rangeOf('repository'), options))
    for (const { key, value } of entries) if (!isNoteKey(key)) remembered.add(repositoryCodec.decode(value).snapshot);
  const last = candidates.find(({ id }) => remembered.has(id));
  return last === undefined ? [] : snapshots.filter(({ series }) => series === last.series);
}

async function readNotes({ files }: Repository, kv: Kv, options: CallOptions): Promise<StoreView['noted']> {
  const range = notesIn(files.url);
  const notes = new Map<string, boolean>();
  for await (const { key, record } of scanRecords(kv, noteCodec, range, options))
    notes.set(hex(key.subarray(range.from.byteLength)), record.isKept === true);
  return notes;
}

/** The snapshots must be of other series than the store's, or expired. */
export async function noteSnapshots({ files }: Repository, kv: Kv, ids: readonly string[], options: CallOptions) {
  const changes = ids.map((id) => ({ put: [noteOf(files.url, id)], isEssential: true }));
  await commitEach(kv, changes, options);
}

/** Notes the snapshots as the store's own. */
export async function noteKept({ files }: Repository, kv: Kv, snapshots: readonly Snapshot[], options: CallOptions) {
  const changes = snapshots.map(({ id }) => ({ put: [noteOf(files.url, id, true)], isEssential: true }));
  await commitEach(kv, changes, options);
}

/** The snapshots must be gone. */
export async function forgetSnapshots({ files }: Repository, kv: Kv, ids: readonly string[], options: CallOptions) {
  const changes = ids.map((id) => ({ delete: [noteOf(files.url, id).key] }));
  await commitEach(kv, changes, options);
}

export type SeriesSummary = { readonly id: string; readonly newestMs: number };

/** Describes the series other than the store's, with the newest last. */
export function otherSeries({ snapshots, own }: Pick<StoreView, 'snapshots' | 'own'>): SeriesSummary[] {
  const newest = new Map(snapshots.map(({ series = '', atMs }) => [series, atMs]));
  newest.delete(own[0]?.series ?? '');
  return [...newest].map(([id, newestMs]) => ({ id, newestMs }));
}

/** Whether the series' store may still be running. A date far in the future comes from a wrong clock. */
export function isActive({ newestMs }: SeriesSummary, nowMs: number): boolean {
  return Math.abs(nowMs - newestMs) < dayMs;
}

/** The ids of the snapshots of which the repository has a file, even a damaged one. */
export function presentSnapshots({ snapshots, damaged }: Listing): Set<string> {
  return new Set([...snapshots.map(({ id }) => id), ...damaged.map(idOfDocument)]);
}
