/**
 * Writes and reads the log files of one journal. After a restart or a failure, a new file is started, and records that
 * may not be synced are written again. So a failed sync is never repeated, and nothing is overwritten.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { asBuffer, totalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c } from '../../../base/hash/hash.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import type { Disk, DiskEntry, DiskFile } from '../../disk/disk.ts';
import type { JournalSet, Point } from './core/history.ts';
import {
  type FileAppender,
  type JournalPlace,
  logName,
  type ReadableDisk,
  type ReadablePlace,
  writeAtomically,
} from './files.ts';
import {
  decodeBody,
  decodeFrameHead,
  decodeLogHeader,
  type EncodedRecord,
  encodeLogHeader,
  frameBytes,
  frameHeadBytes,
  frameMagicBytes,
  frameRecord,
  type LogHeader,
  maxLogHeaderBytes,
} from './log-format.ts';
import { ByteWindow } from './read-disk.ts';

export type LogStart = {
  readonly place: JournalPlace;
  readonly storeId: StoreId;
  /** Higher than the number of every existing file of this journal. */
  readonly fileNumber: number;
  /**
   * The record before the first record of the new file. It and all earlier records are already durable in this journal.
   */
  readonly previous: Point;
  readonly set: JournalSet;
  /** The first records of the file. They are durable when `startLog` resolves. */
  readonly records: Iterable<EncodedRecord> | AsyncIterable<EncodedRecord>;
};

const pieceBytes = 4 * 1024 * 1024;

/** Creates a log file with `records`. */
export async function startLog(start: LogStart): Promise<LogWriter> {
  const { place, storeId, fileNumber, previous, set, records } = start;
  const { disk } = place;
  const name = logName(fileNumber);
  const end = { synced: previous, bytes: 0 };
  const file = await writeAtomically(disk, name, async (appender) => {
    await appender.append([encodeLogHeader({ storeId, journalId: place.id, fileNumber, previous, set })]);
    end.synced = await appendRecords(appender, previous, records);
    end.bytes = appender.bytes;
  });
  const identity = (await disk.stat(name))?.identity;
  return new LogWriter({ disk, name, file, identity: present(identity, `the identity of ${name}`) }, end);
}

async function appendRecords(appender: FileAppender, previous: Point, records: LogStart['records']): Promise<Point> {
  let last = previous;
  let pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const record of records) {
    pieces.push(...frameRecord(record, previous.sequence));
    bytes += record.body.byteLength;
    last = record.point;
    if (bytes < pieceBytes) continue;
    await appender.append(pieces);
    pieces = [];
    bytes = 0;
  }
  await appender.append(pieces);
  return last;
}

type OpenLog = {
  readonly disk: Disk;
  readonly name: string;
  readonly file: DiskFile;
  readonly identity: string;
};

export class LogWriter {
  readonly #log: OpenLog;
  #synced: Point;
  #bytes: number;

  constructor(log: OpenLog, end: { readonly synced: Point; readonly bytes: number }) {
    this.#log = log;
    this.#synced = end.synced;
    this.#bytes = end.bytes;
  }

  get synced(): Point {
    return this.#synced;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get name(): string {
    return this.#log.name;
  }

  /** Whether `entry` is the file that this writer has open. */
  isAt(entry: DiskEntry | undefined): boolean {
    return entry?.identity === this.#log.identity;
  }

  /**
   * Appends the records and resolves with their size once they are durable. After a rejection, the writer can only be
   * closed.
   */
  async append(records: readonly EncodedRecord[]): Promise<number> {
    const { disk, name, file } = this.#log;
    const pieces: Uint8Array[] = [];
    for (const record of records) pieces.push(...frameRecord(record, this.#synced.sequence));
    const [at, bytes] = [this.#bytes, totalBytes(pieces)];
    this.#bytes += bytes;
    await file.write(pieces, at);
    await file.sync();
    const isThere = disk.cachedIdentity?.(name) === this.#log.identity || this.isAt(await disk.stat(name));
    if (!isThere) throw goneError(disk, name);
    this.#synced = records.at(-1)?.point ?? this.#synced;
    return bytes;
  }

  async close(): Promise<void> {
    await this.#log.file.close();
  }
}

/**
 * The error for a log file that was deleted or replaced while it was open. A recovery would not find the records that
 * are written to such a file.
 */
function goneError({ root }: Pick<Disk, 'root'>, name: string): CopysetError {
  return new CopysetError('volume.gone', `${root}/${name} was removed or replaced while it was open`);
}

export type Frame = {
  readonly record: EncodedRecord;
  /** The journal had synced up to this sequence when it wrote the frame. */
  readonly synced: number;
  readonly position: number;
  /** True if unreadable bytes precede this frame. */
  readonly afterGap: boolean;
};

export type LogScan = {
  /** The header, or undefined if it is damaged or the file is not a log file. */
  readonly header: LogHeader | undefined;
  readonly fileBytes: number;
  /** The readable frames of the file. They can be iterated only once. */
  readonly frames: AsyncIterable<Frame>;
  [Symbol.asyncDispose](): Promise<void>;
};

/**
 * Opens a log file for reading; use `await using` to close it. Reading continues after unreadable bytes, because
 * readable frames after a gap distinguish damage from an incomplete write at the end.
 */
export async function openLogScan(
  disk: ReadableDisk,
  file: { readonly name: string; readonly storeId: StoreId },
  options: CallOptions = {},
): Promise<LogScan> {
  const open = await disk.open(file.name, 'read', options);
  const close = () => open.close();
  try {
    const window = new ByteWindow(open, await open.size(options), options);
    const found = decodeLogHeader(await window.at(0, maxLogHeaderBytes));
    const frames = framesFrom(window, found?.bytes, file.storeId);
    return { header: found?.header, fileBytes: window.fileBytes, frames, [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function* framesFrom(window: ByteWindow, start: number | undefined, storeId: StoreId): AsyncGenerator<Frame> {
  let position = start ?? (await nextMagic(window, 0));
  let afterGap = false;
  while (position < window.fileBytes) {
    const frame = await frameAt(window, position, storeId);
    if (frame === undefined) {
      position = await nextMagic(window, position + 1);
      afterGap = true;
      continue;
    }
    yield { ...frame, position, afterGap };
    position += frameBytes(frame.record);
    afterGap = false;
  }
}

async function frameAt(
  window: ByteWindow,
  position: number,
  storeId: StoreId,
): Promise<{ record: EncodedRecord; synced: number } | undefined> {
  const head = decodeFrameHead(await window.at(position, frameHeadBytes));
  if (head === undefined) return undefined;
  const body = await window.at(position + frameHeadBytes, head.bodyBytes);
  if (body.byteLength < head.bodyBytes || crc32c(body) !== head.bodyCrc) return undefined;
  const record = decodeBody(body, head.bodyCrc);
  return record?.storeId === storeId ? { record, synced: head.synced } : undefined;
}

/** Position of the next possible frame at or after `from`, or the end of the file. */
async function nextMagic(window: ByteWindow, from: number): Promise<number> {
  const step = 64 * 1024;
  for (let position = from; position < window.fileBytes; position += step) {
    const at = asBuffer(await window.at(position, step + frameMagicBytes.byteLength - 1)).indexOf(frameMagicBytes);
    if (at >= 0) return position + at;
  }
  return window.fileBytes;
}

export type RecordRange = {
  readonly place: ReadablePlace;
  readonly storeId: StoreId;
  readonly files: readonly LogFileView[];
  /** `after` is exclusive, `until` inclusive. */
  readonly after: number;
  readonly until: number;
};

/** Yields the records in order; throws `format.damaged` if one cannot be read. */
export async function* readRecords(range: RecordRange): AsyncGenerator<EncodedRecord> {
  const { place, storeId, files, after, until } = range;
  let next = after + 1;
  for (const file of files.filter((one) => one.until > after)) {
    const last = Math.min(until, file.until);
    if (next > last) continue;
    for await (const record of recordsIn(place.disk, { name: file.name, storeId })) {
      if (record.point.sequence !== next) continue;
      yield record;
      next++;
      if (next > last) break;
    }
  }
  if (next > until) return;
  throw new CopysetError('format.damaged', `${place.disk.root}: record ${next} of the journal cannot be read`);
}

async function* recordsIn(
  disk: ReadableDisk,
  file: { readonly name: string; readonly storeId: StoreId },
): AsyncGenerator<EncodedRecord> {
  await using scan = await openLogScan(disk, file);
  for await (const { record } of scan.frames) yield record;
}

export type LogFileView = {
  readonly name: string;
  readonly fileNumber: number;
  readonly bytes: number;
  /** The header, or undefined if it is unreadable. */
  readonly header: LogHeader | undefined;
  /** A later file replaces the records after this sequence. */
  readonly until: number;
};
