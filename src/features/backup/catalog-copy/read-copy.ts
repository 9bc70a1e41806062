/** Reads the copy of the catalog that a volume keeps. It writes nothing there. */

import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { lowestFormatLevel } from '../../../contracts/storage/format-level.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { RecordKind } from '../../../store/catalog/codec.ts';
import { volumeCodec } from '../../../store/catalog/records/volume-entry.ts';
import type { Put } from '../../../store/kv/kv.ts';
import { migrateCopy } from '../../../store/migrations/backups.ts';
import { type LoadOptions, readRecords } from '../records.ts';
import type { ChangedRecord, Snapshot } from '../snapshot.ts';
import { type CopyPlace, logPlaceOf, openCopy } from './location.ts';
import { type LogPlace, listLogs, readFrames } from './log-file.ts';

/** `skipped` counts the newer snapshots that are damaged. `records` are in key order, and can be read once. */
type FoundCopy = {
  readonly storeId: string;
  readonly atMs: number;
  /** The database that was copied, and its revision. */
  readonly incarnation: string | undefined;
  readonly revision: number | undefined;
  readonly skipped: number;
  /** These have the format of the release that made the copy, so the catalog that gets them must be migrated. */
  readonly records: AsyncIterable<Put>;
  /** Reads the snapshot again for the records of one kind, in today's format. */
  readonly recordsOf: (kind: RecordKind) => AsyncIterable<Put>;
};

/**
 * Calls `use` with the newest snapshot that is intact, and the changes in its log. Rejects with `not_found` if the root
 * key has no copy there.
 */
export async function withNewestCopy<T>(
  place: CopyPlace,
  use: (copy: FoundCopy) => Promise<T>,
  call: LoadOptions = {},
): Promise<T> {
  await using stack = new AsyncDisposableStack();
  const repository = stack.adopt(await openCopy(place), (opened) => opened.close());
  const { snapshots, damaged } = await repository.snapshots(call).catch((error: unknown) => {
    if (!isCopysetError(error, 'disk.not_found')) throw error;
    return { snapshots: [], damaged: [] };
  });
  for (const [newer, { snapshot, atMs, revision, later }] of (await statesOf(place, snapshots, call)).entries()) {
    const rest = readRecords(repository, snapshot, undefined, { ...call, later });
    stack.defer(async () => void (await rest.return(undefined)));
    // All segments are read and verified before the first record arrives.
    const first = await rest.next().catch((error: unknown) => {
      if (!isCopysetError(error, 'format.damaged')) throw error;
    });
    if (first === undefined || first.done === true) continue;
    const records = (async function* () {
      yield first.value;
      yield* rest;
    })();
    const { storeId, incarnation, formerLevel = lowestFormatLevel } = snapshot;
    const recordsOf = (kind: RecordKind) =>
      migrateCopy(formerLevel, readRecords(repository, snapshot, [kind], { ...call, later }));
    return await use({ storeId, atMs, incarnation, revision, skipped: newer + damaged.length, records, recordsOf });
  }
  if (snapshots.length + damaged.length > 0)
    throw new CopysetError('format.damaged', 'The copy of the catalog in this volume is damaged. Try another volume');
  throw new CopysetError('not_found', 'This volume has no copy of the catalog for this root key', {
    details: { hint: "check the path or URL, use the store's last root key, or try another volume of the store" },
  });
}

/**
 * Returns the path of the volume with the newest copy, because one that is no longer chosen keeps its last. It compares
 * the disk at `place`, `others`, and the disks that their copies list for the same node. Rejects like `withNewestCopy`
 * if the first cannot be read; the others are passed to `onUnreadable` then.
 */
export async function findNewestDisk(
  place: CopyPlace,
  others: readonly string[],
  onUnreadable: (path: string, error: CopysetError) => void,
): Promise<string> {
  const paths = new Set([place.url, ...others]);
  const read = (url: string) =>
    withNewestCopy({ ...place, url }, async (copy) => {
      const volumes = await Array.fromAsync(copy.recordsOf('volume'), ({ value }) => volumeCodec.decode(value));
      const nodes = volumes.filter(({ path }) => path === url).map(({ domain }) => domain.at(-2));
      for (const { path, domain } of volumes) if (!isUrl(path) && nodes.includes(domain.at(-2))) paths.add(path);
      return { ...copy, url };
    });
  let best = await read(place.url);
  for (const url of paths.values().drop(1)) {
    const copy = await read(url).catch((error: unknown) => {
      throwIfBug(error);
      if (!isCopysetError(error, 'not_found')) onUnreadable(url, toCopysetError(error));
    });
    if (copy?.storeId !== best.storeId) continue;
    // The revisions of different clusters cannot be compared.
    const order = copy.incarnation === best.incarnation ? 'revision' : 'atMs';
    if ((copy[order] ?? 0) > (best[order] ?? 0)) best = copy;
  }
  return best.url;
}

/** A snapshot, brought forward by a log if it has one. */
type State = Pick<FoundCopy, 'atMs' | 'revision'> & {
  readonly snapshot: Snapshot;
  readonly later?: () => AsyncIterable<readonly ChangedRecord[]>;
};

/** The best state comes first. The log of an earlier snapshot goes on until that of the newest has caught up. */
async function statesOf(place: CopyPlace, snapshots: readonly Snapshot[], call: LoadOptions): Promise<State[]> {
  const logs = isUrl(place.url) || snapshots.length === 0 ? [] : await listLogs(logPlaceOf(place).disk, call);
  const states: State[] = [];
  for (const snapshot of snapshots.toReversed()) {
    let best: State = { snapshot, atMs: snapshot.atMs, revision: snapshot.revision };
    for (const { name } of logs.filter((log) => log.snapshot === snapshot.id)) {
      const state = await withLog(snapshot, { ...logPlaceOf(place), name }, call);
      if (isAhead(state, best)) best = state;
    }
    const [first] = states;
    if (first !== undefined && best.later !== undefined && isAhead(best, first)) states.unshift(best);
    else states.push(best);
  }
  return states;
}

/** The revisions of different clusters cannot be compared. */
function isAhead(state: State, other: State): boolean {
  return state.snapshot.incarnation === other.snapshot.incarnation && (state.revision ?? 0) > (other.revision ?? 0);
}

async function withLog(snapshot: Snapshot, log: LogPlace & { name: string }, call: LoadOptions): Promise<State> {
  let { atMs, revision } = snapshot;
  let count = 0;
  try {
    for await (const frame of readFrames(log, log.name, call)) {
      atMs = Math.max(atMs, frame.atMs);
      revision = frame.changes.at(-1)?.revision;
      count += 1;
      call.onSegment?.();
    }
  } catch (error) {
    // A bad sector ends the log as other damage does, and a running node deletes the log that it has replaced.
    if (!isCopysetError(error, 'disk.io', 'disk.not_found')) throw error;
  }
  async function* later(): AsyncGenerator<readonly ChangedRecord[]> {
    let left = count;
    for await (const { changes } of readFrames(log, log.name, call)) {
      yield changes.flatMap(({ puts, deletes }) => [...puts, ...deletes.map((key) => ({ key, value: undefined }))]);
      if (--left === 0) return;
    }
    throw new CopysetError('disk.io', `The log of the catalog in ${log.disk.root} can no longer be read. Try again`);
  }
  return { snapshot, atMs, revision, later };
}
