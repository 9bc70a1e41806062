/** Reads the state of one journal in one pass over its files, for recovery, verification and copying. */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { KvStatus } from '../kv.ts';
import { HistoryWalk, type Point } from './core/history.ts';
import type { JournalReport } from './core/recovery.ts';
import { checkIdentity, logName, logNumbers, type ReadablePlace, snapshotName, snapshotSequences } from './files.ts';
import type { LogFileView } from './log-file.ts';
import { type Frame, type LogScan, openLogScan } from './log-file.ts';
import { contentOf } from './log-format.ts';
import { readSnapshot, readSnapshotHeader, type SnapshotHeader } from './snapshot-file.ts';

/** A problem with a file, for operators. */
export type JournalProblem = { readonly file: string; readonly problem: string };

export type JournalView = {
  readonly report: JournalReport;
  /** The newest snapshot with a valid header and end. */
  readonly base: SnapshotHeader | undefined;
  /** Everything up to this sequence is certainly durable. */
  readonly synced: number;
  readonly files: readonly LogFileView[];
  /** Size of logs and snapshots. */
  readonly bytes: number;
  readonly logBytes: number;
  /** True if some records were skipped. */
  readonly isPartial: boolean;
  readonly problems: readonly JournalProblem[];
};

/** Lets a reader skip old log files whose changes the database has. Only a scrub then finds damage within them. */
export type Skipping = {
  readonly database: KvStatus;
  /** At least this much of the end of the log is read. */
  readonly readBytes: number;
};

export type ReadingOptions = CallOptions & {
  /** Problems after this sequence are ignored. Set this for a journal that is being written. */
  readonly upTo?: number | undefined;
  readonly skipping?: Skipping | undefined;
};

type ReadContext = {
  readonly place: ReadablePlace;
  readonly storeId: StoreId;
  readonly names: readonly string[];
  readonly problems: JournalProblem[];
};

/**
 * Reads the state of a journal. Rejects with the disk's error if the journal is unreadable, and with `volume.foreign`
 * if it belongs to another store or volume.
 */
export async function readJournal(
  place: ReadablePlace,
  storeId: StoreId,
  options: ReadingOptions = {},
): Promise<JournalView> {
  const reading: ReadContext = { place, storeId, names: await place.disk.list('', options), problems: [] };
  const base = await newestSnapshot(reading, options);
  const walk = new HistoryWalk(base);
  const skipping = options.skipping?.database.incarnation === base?.status.incarnation ? options.skipping : undefined;
  const files = await walkFiles(reading, { ...options, walk, skipping });
  const logBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
  const snapshotBytes = await snapshotBytesOf(reading, options);
  return {
    report: reportOf(place.id, walk, { base, isEmpty: logBytes + snapshotBytes === 0 }),
    base,
    synced: walk.synced,
    files,
    logBytes,
    isPartial: walk.hasSkipped,
    bytes: logBytes + snapshotBytes,
    problems: reading.problems,
  };
}

function reportOf(
  id: VolumeId,
  walk: HistoryWalk,
  { base, isEmpty }: { base: SnapshotHeader | undefined; isEmpty: boolean },
): JournalReport {
  if (isEmpty) return { id, state: 'empty' };
  const seen = { id, sets: walk.sets, committed: walk.committed, incarnation: base?.status.incarnation };
  if (base === undefined || walk.damaged || walk.tail === undefined) {
    return { ...seen, state: 'damaged', reached: walk.reached };
  }
  return { ...seen, state: 'intact', base: base.point, tail: walk.tail, chain: walk.chain, runs: walk.runs };
}

async function snapshotBytesOf({ place, names }: ReadContext, options: CallOptions): Promise<number> {
  let bytes = 0;
  for (const sequence of snapshotSequences(names)) {
    bytes += (await place.disk.stat(snapshotName(sequence), options))?.bytes ?? 0;
  }
  return bytes;
}

async function newestSnapshot(
  { place, storeId, names, problems }: ReadContext,
  options: CallOptions,
): Promise<SnapshotHeader | undefined> {
  for (const sequence of snapshotSequences(names).toReversed()) {
    const name = snapshotName(sequence);
    const header = await readSnapshotHeader(place.disk, name, options);
    if (header === undefined) problems.push({ file: name, problem: 'the snapshot is damaged' });
    else {
      checkIdentity(place, storeId, header);
      return header;
    }
  }
  return undefined;
}

/**
 * Reads the log files in order. All headers are read first, because a later file can replace records of earlier files.
 */
async function walkFiles(
  { place, storeId, names, problems }: ReadContext,
  { upTo = Number.POSITIVE_INFINITY, walk, skipping, ...options }: ReadingOptions & { readonly walk: HistoryWalk },
): Promise<LogFileView[]> {
  await using open = new AsyncDisposableStack();
  const scans: { file: LogFileView; scan: LogScan }[] = [];
  let until = Number.POSITIVE_INFINITY;
  for (const fileNumber of logNumbers(names).toReversed()) {
    const name = logName(fileNumber);
    const scan = open.use(await openLogScan(place.disk, { name, storeId }, options));
    const { header } = scan;
    if (header === undefined) problems.push({ file: name, problem: 'the header is damaged' });
    else checkIdentity(place, storeId, header);
    scans.unshift({ file: { name, fileNumber, bytes: scan.fileBytes, header, until }, scan });
    until = Math.min(until, header?.previous.sequence ?? until);
  }
  const files = scans.map(({ file }) => file);
  for (const [at, { file, scan }] of scans.entries()) {
    const skipTo = skipping && skippableEnd(file, files.slice(at + 1), walk, skipping);
    await walkFile(file, scan, { walk, problems, upTo, skipTo });
  }
  return files;
}

/** Returns the last point of the file, which the next header names, unless the file must be read to its end. */
function skippableEnd(
  file: LogFileView,
  later: readonly LogFileView[],
  walk: HistoryWalk,
  { database, readBytes }: Skipping,
): Point | undefined {
  const [end, newest] = [later[0]?.header?.previous, later.at(-1)?.header];
  if (end?.sequence !== file.until || later[0]?.fileNumber !== file.fileNumber + 1 || newest === undefined)
    return undefined;
  // A header can lack a change of the set only until the next commit.
  const hasSameSet = newest.previous.revision > end.revision && newest.set.number === walk.sets.at(-1)?.set.number;
  const isOld = later.reduce((sum, { bytes }) => sum + bytes, 0) >= readBytes;
  return hasSameSet && isOld && end.revision <= database.revision ? end : undefined;
}

type FileWalk = {
  readonly walk: HistoryWalk;
  readonly problems: JournalProblem[];
  readonly upTo: number;
  readonly skipTo: Point | undefined;
};

async function walkFile(
  { name, header, until }: LogFileView,
  { frames }: LogScan,
  { walk, problems, upTo, skipTo }: FileWalk,
): Promise<void> {
  if (header !== undefined && header.previous.sequence > until) return;
  if (header !== undefined) walk.file(header.previous, header.set);
  let last = header?.previous.sequence ?? 0;
  for await (const frame of frames) {
    // Unreadable bytes are only a problem if they may have contained a record that is needed.
    const isMissed = frame.afterGap && last < Math.min(until, upTo);
    if (isMissed) problems.push({ file: name, problem: `unreadable bytes before ${frame.position}` });
    last = frame.record.point.sequence;
    if (last <= until) walk.record(seenIn(frame));
    if (skipTo !== undefined && walk.skip(frame.record.point, skipTo)) return;
  }
}

function seenIn({ record, synced }: Frame) {
  const { point, previousHash, previousRevision, committed } = record;
  const content = record.kind === 'set' ? contentOf(record) : undefined;
  return {
    point,
    previousHash,
    previousRevision,
    committed,
    synced,
    set: content?.kind === 'set' ? content.set : undefined,
  };
}

/** The journal and all its problems. */
export type VerifiedJournal = { readonly view: JournalView; readonly problems: readonly JournalProblem[] };

const maxReadAttempts = 3;

/**
 * Reads everything in a journal. Retries if the running store deletes old files meanwhile. Rejects like `readJournal`.
 */
export async function verifyJournal(
  place: ReadablePlace,
  storeId: StoreId,
  options: ReadingOptions = {},
): Promise<VerifiedJournal> {
  for (let reading = 1; ; reading++) {
    try {
      const view = await readJournal(place, storeId, options);
      return { view, problems: [...problemsOf(view), ...(await verifySnapshot(place, view, options))] };
    } catch (error) {
      if (reading === maxReadAttempts || !isCopysetError(error, 'disk.not_found')) throw error;
    }
  }
}

function problemsOf({ report, problems }: JournalView): JournalProblem[] {
  const lost = { file: '', problem: 'records that were synced are lost' };
  return report.state === 'damaged' ? [...problems, lost] : [...problems];
}

/** Checks the newest snapshot, which the journal depends on. */
async function verifySnapshot(
  { disk }: ReadablePlace,
  { base }: JournalView,
  options: ReadingOptions,
): Promise<JournalProblem[]> {
  if (base === undefined) return [];
  try {
    for await (const _ of readSnapshot(disk, base, options).batches) throwIfAborted(options.signal);
    return [];
  } catch (error) {
    if (!isCopysetError(error, 'format.damaged')) throw error;
    return [{ file: snapshotName(base.point.sequence), problem: error.message }];
  }
}
