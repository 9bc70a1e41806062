/**
 * A journal can be brought up to date in two ways: by appending the records that it lacks, or by rebuilding it from a
 * snapshot and all later records. Both ways write new files first and delete the replaced files last.
 */

import { assert } from '../../../base/assert.ts';
import { throwIfAborted } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import type { Entry } from '../kv.ts';
import type { KvSnapshot, StagingKv } from '../staging.ts';
import type { JournalSet, Point } from './core/history.ts';
import {
  hasSpaceFor,
  type JournalPlace,
  logName,
  logNumbers,
  makeReserve,
  removeOthers,
  removeUnfinished,
  reserveName,
  snapshotName,
} from './files.ts';
import type { JournalView } from './journal-view.ts';
import { startLog } from './log-file.ts';
import type { EncodedRecord } from './log-format.ts';
import type { Member, OpenedJournal } from './member.ts';
import { writeSnapshot } from './snapshot-file.ts';

type Target = {
  readonly member: Member;
  readonly storeId: StoreId;
  readonly reserveBytes: number;
  /** The set of journals that is in effect after the record `previous`. */
  readonly set: JournalSet;
  /** The end of the history before `records`. */
  readonly previous: Point;
  readonly records: Iterable<EncodedRecord> | AsyncIterable<EncodedRecord>;
};

type CopyTarget = Target & {
  readonly snapshot: KvSnapshot;
  readonly isForeign: boolean;
  /** Replaces `records` while commits continue, because their backlog would not fit in memory. */
  readonly recordsDuring?: (snapshotWritten: Promise<unknown>) => AsyncIterable<EncodedRecord>;
};

/**
 * Stands in for the start of a log file whose header is unreadable. This value keeps the preceding file from being
 * deleted as obsolete.
 */
const unknown = Number.POSITIVE_INFINITY;

/** Appends records to an intact journal that contains everything up to `previous`. */
export async function extendJournal(target: Target, view: JournalView): Promise<OpenedJournal> {
  const { member, previous } = target;
  const { place } = member;
  const names = await place.disk.list('');
  const fileNumber = numberAfter(names);
  await removeUnfinished(place.disk, names);
  const log = await startLog({ ...target, place, fileNumber, records: counted(target.records, member) });
  const files = view.files.map(({ fileNumber, header }) => ({
    fileNumber,
    after: header?.previous.sequence ?? unknown,
  }));
  return {
    log,
    files: [...files, { fileNumber, after: previous.sequence }],
    base: view.base?.point.sequence ?? 0,
    prunedTo: -1,
    snapshotBytes: view.bytes - view.logBytes,
    wantsSnapshot: view.problems.length > 0,
    logBytes: view.logBytes + log.bytes,
    hasReserve: await ensureReserve(place, target.reserveBytes),
  };
}

/**
 * Rebuilds the journal from `snapshot`, which is the state of the store at `previous`. If `isForeign` is set, all old
 * files are deleted first.
 */
export async function copyJournal(target: CopyTarget): Promise<OpenedJournal> {
  const { member, storeId, set, previous, snapshot, recordsDuring } = target;
  const { place } = member;
  const { disk } = place;
  if (target.isForeign) await removeOthers(disk, []);
  const fileNumber = numberAfter(await disk.list(''));
  const header = { storeId, journalId: place.id, point: previous, set, status: snapshot.status };
  const writing = writeSnapshot(disk, header, counted(snapshot.batches, member));
  // In both cases, the log gets its name only after the snapshot is durable.
  if (recordsDuring === undefined) await writing;
  const records = recordsDuring?.(writing) ?? counted(target.records, member);
  const [log, snapshotBytes] = await allDone([startLog({ ...target, place, fileNumber, records }), writing]);
  await removeOthers(disk, [snapshotName(previous.sequence), logName(fileNumber)]);
  return {
    log,
    files: [{ fileNumber, after: previous.sequence }],
    base: previous.sequence,
    prunedTo: previous.sequence,
    snapshotBytes,
    wantsSnapshot: false,
    logBytes: log.bytes,
    hasReserve: await ensureReserve(place, target.reserveBytes),
  };
}

async function* counted<T>(items: Iterable<T> | AsyncIterable<T>, member: Member): AsyncGenerator<T> {
  for await (const item of items) {
    yield item;
    member.copied += 1;
  }
}

/** Calls `wait` again after each timeout during which something was copied into one of the journals. */
export async function whileCopying(members: readonly Member[], wait: () => Promise<void>): Promise<void> {
  const copied = () => members.reduce((sum, member) => sum + member.copied, 0);
  for (;;) {
    const before = copied();
    try {
      return await wait();
    } catch (error) {
      if (!isCopysetError(error, 'timeout') || copied() === before) throw error;
    }
  }
}

/** Creates the reserve file if it is missing. Returns false if there is not enough disk space for it now. */
export async function ensureReserve({ disk }: JournalPlace, bytes: number): Promise<boolean> {
  if ((await disk.stat(reserveName)) !== undefined) return true;
  if (bytes === 0 || !(await hasSpaceFor(disk, bytes))) return false;
  await makeReserve(disk, bytes);
  return true;
}

function numberAfter(names: readonly string[]): number {
  return (logNumbers(names).at(-1) ?? 0) + 1;
}

export type HeldSnapshot = { readonly snapshot: KvSnapshot; readonly release: () => Promise<void> };

/**
 * Captures the state that `inner` has when this function resolves. If `stopping` aborts, reading the snapshot fails
 * with the abort reason. The snapshot can be read only once, because a store frees its resources when reading ends, and
 * a second pass would see an empty store.
 */
export async function holdSnapshot(inner: StagingKv, stopping?: AbortSignal): Promise<HeldSnapshot> {
  const { status, batches } = await readFromCatalog(inner.snapshot());
  const iterator = batches[Symbol.asyncIterator]();
  const first = await readFromCatalog(iterator.next());
  let isRead = false;
  const readOnce = async function* (): AsyncGenerator<readonly Entry[]> {
    assert(!isRead, 'a snapshot is read once, before it is released');
    isRead = true;
    for (let step = first; step.done !== true; step = await readFromCatalog(iterator.next())) {
      throwIfAborted(stopping);
      yield step.value;
    }
  };
  const release = async () => {
    isRead = true;
    await iterator.return?.();
  };
  return { snapshot: { status, batches: { [Symbol.asyncIterator]: readOnce } }, release };
}

/**
 * Reports disk errors of the catalog as `catalog.damaged`, so that they are not blamed on the journal that receives the
 * snapshot.
 */
async function readFromCatalog<T>(read: Promise<T>): Promise<T> {
  try {
    return await read;
  } catch (cause) {
    if (!isCopysetError(cause, 'disk.io', 'disk.full')) throw cause;
    throw new CopysetError('catalog.damaged', `the catalog cannot be read: ${cause.message}`, { cause });
  }
}
