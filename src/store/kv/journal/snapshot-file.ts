/**
 * Snapshot files, which limit the log that a start has to replay. A snapshot is a series of checksummed chunks: a
 * header, batches of entries, and an end chunk. It can therefore be written and read with limited memory.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { asBuffer, equalBytes, fromUtf8, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c, digestBytes, startHash } from '../../../base/hash/hash.ts';
import { ByteReader, ByteWriter } from '../../../base/streams/byte-stream.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import type { Disk } from '../../disk/disk.ts';
import { times } from '../change-codec.ts';
import type { Entry, KvStatus } from '../kv.ts';
import type { KvSnapshot } from '../staging.ts';
import type { JournalSet, Point } from './core/history.ts';
import { type FileAppender, type ReadableDisk, snapshotName, writeAtomically } from './files.ts';
import {
  formatVersion,
  pointBytes,
  readId,
  readPoint,
  readSet,
  readUint64,
  refuseNewer,
  setBytes,
  writeId,
  writePoint,
  writeSet,
  writeUint64,
} from './log-format.ts';
import { ByteWindow } from './read-disk.ts';

export type SnapshotHeader = {
  readonly storeId: StoreId;
  readonly journalId: VolumeId;
  /** The last record included in the snapshot; everything up to it was committed. */
  readonly point: Point;
  readonly set: JournalSet;
  readonly status: KvStatus;
};

/** These numbers are stored on disk and must not change. */
const chunkKinds = { header: 0, entries: 1, end: 2 } as const;
export type ChunkHead = { readonly kind: number; readonly payloadBytes: number; readonly payloadCrc: number };

const chunkMagic = 0x43534a53; // "CSJS"
const chunkHeadBytes = 20;
const chunkCrcAt = chunkHeadBytes - 4;

/**
 * Returns the head and the payload of a chunk. The head has this layout:
 *
 *     offset  bytes  field
 *     0       4      magic
 *     4       2      format version
 *     6       1      kind
 *     7       1      reserved
 *     8       4      size of the payload
 *     12      4      CRC32C of the payload
 *     16      4      CRC32C of all preceding bytes
 */
export function encodeChunk(kind: number, payload: Uint8Array): Uint8Array[] {
  const head = Buffer.alloc(chunkHeadBytes);
  head.writeUInt32BE(chunkMagic, 0);
  head.writeUInt16LE(formatVersion, 4);
  head.writeUInt8(kind, 6);
  head.writeUInt32LE(payload.byteLength, 8);
  head.writeUInt32LE(crc32c(payload), 12);
  head.writeUInt32LE(crc32c(head.subarray(0, chunkCrcAt)), chunkCrcAt);
  return [head, payload];
}

export function decodeChunkHead(bytes: Uint8Array): ChunkHead | undefined {
  if (bytes.byteLength < chunkHeadBytes) return undefined;
  const view = asBuffer(bytes);
  const crc = crc32c(bytes.subarray(0, chunkCrcAt));
  if (view.readUInt32BE(0) !== chunkMagic || view.readUInt32LE(chunkCrcAt) !== crc) return undefined;
  refuseNewer(view.readUInt16LE(4), 'a snapshot of the journal');
  return { kind: view.readUInt8(6), payloadBytes: view.readUInt32LE(8), payloadCrc: view.readUInt32LE(12) };
}

/**
 * Encodes the payload of the header chunk:
 *
 *     offset  bytes       field
 *     0       8           store id
 *     8       8           journal id
 *     16      64          point
 *     80      8           revision to which the change log was trimmed
 *     88      10 + 8 × n  set of n journals
 *             the rest    incarnation, as UTF-8
 */
function encodeSnapshotHeader({ storeId, journalId, point, set, status }: SnapshotHeader): Uint8Array {
  const incarnation = utf8(status.incarnation);
  const incarnationAt = headerSetAt + setBytes(set);
  const bytes = Buffer.alloc(incarnationAt + incarnation.byteLength);
  writeId(bytes, 0, storeId);
  writeId(bytes, 8, journalId);
  writePoint(bytes, 16, point);
  writeUint64(bytes, headerSetAt - 8, status.trimmedTo);
  writeSet(bytes, headerSetAt, set);
  bytes.set(incarnation, incarnationAt);
  return bytes;
}

const headerSetAt = 16 + pointBytes + 8;

function decodeSnapshotHeader(bytes: Uint8Array): SnapshotHeader {
  const point = readPoint(bytes, 16);
  const set = readSet(bytes, headerSetAt);
  const incarnation = fromUtf8(bytes.subarray(headerSetAt + setBytes(set)));
  if (incarnation === undefined)
    throw new CopysetError('format.damaged', 'the incarnation in a snapshot is not valid text');
  const status = { revision: point.revision, trimmedTo: readUint64(bytes, headerSetAt - 8), incarnation };
  return { storeId: readId<StoreId>(bytes, 0), journalId: readId<VolumeId>(bytes, 8), point, set, status };
}

function encodeEntries(entries: readonly Entry[]): Uint8Array {
  const writer = new ByteWriter().varint(entries.length);
  for (const { key, value, revision } of entries) writer.varint(revision).block(key).block(value);
  return writer.finish();
}

function decodeEntries(bytes: Uint8Array): Entry[] {
  const reader = new ByteReader(bytes);
  return times(reader.varint(), () => ({ revision: reader.varint(), key: reader.block(), value: reader.block() }));
}

export type SnapshotEnd = { readonly entries: number; readonly hash: Uint8Array };

/**
 * Encodes the payload of the end chunk:
 *
 *     offset  bytes  field
 *     0       8      number of entries
 *     8       32     SHA-256 of the file up to this chunk
 */
function encodeEnd({ entries, hash }: SnapshotEnd): Uint8Array {
  const bytes = Buffer.alloc(8 + digestBytes);
  writeUint64(bytes, 0, entries);
  bytes.set(hash, 8);
  return bytes;
}

function decodeEnd(bytes: Uint8Array): SnapshotEnd {
  return { entries: readUint64(bytes, 0), hash: bytes.slice(8) };
}

const endChunkBytes = chunkHeadBytes + 8 + digestBytes;

/** Writes a snapshot file and resolves with its size once it is durable. */
export async function writeSnapshot(
  disk: Disk,
  header: SnapshotHeader,
  batches: AsyncIterable<readonly Entry[]>,
): Promise<number> {
  let bytes = 0;
  const file = await writeAtomically(disk, snapshotName(header.point.sequence), async (appender) => {
    await writeChunks(appender, header, batches);
    bytes = appender.bytes;
  });
  await file.close();
  return bytes;
}

async function writeChunks(
  appender: FileAppender,
  header: SnapshotHeader,
  batches: AsyncIterable<readonly Entry[]>,
): Promise<void> {
  const hash = startHash('sha256');
  let entries = 0;
  const write = async (kind: number, payload: Uint8Array) => {
    const pieces = encodeChunk(kind, payload);
    for (const piece of pieces) hash.update(piece);
    await appender.append(pieces);
  };
  await write(chunkKinds.header, encodeSnapshotHeader(header));
  for await (const batch of batches) {
    entries += batch.length;
    await write(chunkKinds.entries, encodeEntries(batch));
  }
  await appender.append(encodeChunk(chunkKinds.end, encodeEnd({ entries, hash: hash.digest() })));
}

/**
 * Returns the header of a snapshot if its first and last chunks are valid, which takes two reads. Damage between them
 * is only found when the whole snapshot is read.
 */
export async function readSnapshotHeader(
  disk: ReadableDisk,
  name: string,
  options: CallOptions = {},
): Promise<SnapshotHeader | undefined> {
  const file = await disk.open(name, 'read', options);
  try {
    const window = new ByteWindow(file, await file.size(options), options);
    const first = await chunkAt(window, 0);
    const last = await chunkAt(window, Math.max(window.fileBytes - endChunkBytes, 0));
    if (first?.kind !== chunkKinds.header || last?.kind !== chunkKinds.end) return undefined;
    return decodeSnapshotHeader(first.payload);
  } finally {
    await file.close();
  }
}

/** A snapshot for `restore`. Its batches reject with `format.damaged` at the first damage. */
export function readSnapshot(disk: ReadableDisk, header: SnapshotHeader, options: CallOptions = {}): KvSnapshot {
  const name = snapshotName(header.point.sequence);
  return { status: header.status, batches: { [Symbol.asyncIterator]: () => batchesOf(disk, name, options) } };
}

async function* batchesOf(disk: ReadableDisk, name: string, options: CallOptions): AsyncGenerator<readonly Entry[]> {
  const file = await disk.open(name, 'read', options);
  try {
    yield* verifiedBatches(new ByteWindow(file, await file.size(options), options), `${disk.root}/${name}`);
  } finally {
    await file.close();
  }
}

async function* verifiedBatches(window: ByteWindow, path: string): AsyncGenerator<readonly Entry[]> {
  const hash = startHash('sha256');
  let entries = 0;
  for (let position = 0; ;) {
    const chunk = await chunkAt(window, position);
    if (chunk === undefined) throw new CopysetError('format.damaged', `${path} is damaged at ${position}`);
    if (chunk.kind === chunkKinds.end) {
      const end = decodeEnd(chunk.payload);
      if (end.entries === entries && equalBytes(end.hash, hash.digest())) return;
      throw new CopysetError('format.damaged', `${path} is incomplete or damaged: its checksum does not match`);
    }
    for (const piece of chunk.pieces) hash.update(piece);
    position += chunkHeadBytes + chunk.payload.byteLength;
    if (chunk.kind !== chunkKinds.entries) continue;
    const batch = decodeEntries(chunk.payload);
    entries += batch.length;
    yield batch;
  }
}

type Chunk = { readonly kind: number; readonly payload: Uint8Array; readonly pieces: readonly Uint8Array[] };

async function chunkAt(window: ByteWindow, position: number): Promise<Chunk | undefined> {
  const headBytes = await window.at(position, chunkHeadBytes);
  const head = decodeChunkHead(headBytes);
  if (head === undefined) return undefined;
  const payload = await window.at(position + chunkHeadBytes, head.payloadBytes);
  if (payload.byteLength < head.payloadBytes || crc32c(payload) !== head.payloadCrc) return undefined;
  return { kind: head.kind, payload, pieces: [headBytes, payload] };
}
