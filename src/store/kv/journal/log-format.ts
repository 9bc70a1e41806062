/**
 * The format of log files: a header, then records (a batch of commits, a new term, or a new set of journals). The body
 * of a record is the same in all journals and includes the hash of the previous record. The frame around it belongs to
 * one journal and stores the last sequence that this journal had synced. That number distinguishes an incomplete write
 * from damage.
 */
import { asBuffer, equalBytes, hex, shortLivedBuffer } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c, digestBytes, sha256 } from '../../../base/hash/hash.ts';
import { idBytes, type StoreId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { decodeChanges, encodeChanges } from '../change-codec.ts';
import type { Change, Revision } from '../kv.ts';
import type { JournalSet, Point, Term } from './core/history.ts';

export const formatVersion = 1;

export function readUint64(bytes: Uint8Array, at: number): number {
  const value = asBuffer(bytes).readBigUInt64LE(at);
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw new CopysetError('format.damaged', 'a number is too large');
  return Number(value);
}

export function writeUint64(bytes: Buffer, at: number, value: number): void {
  bytes.writeBigUInt64LE(BigInt(value), at);
}

export function readId<Id extends string>(bytes: Uint8Array, at: number): Id {
  return hex(bytes.subarray(at, at + idBytes)) as Id;
}

export function writeId(bytes: Uint8Array, at: number, id: string): void {
  bytes.set(Buffer.from(id, 'hex'), at);
}

/**
 * The size of an encoded point, which has this layout:
 *
 *     offset  bytes  field
 *     0       8      sequence
 *     8       8      term number
 *     16      8      term nonce
 *     24      8      revision
 *     32      32     hash
 */
export const pointBytes = 32 + digestBytes;

export function writePoint(bytes: Buffer, at: number, { sequence, term, revision, hash }: Point): void {
  writeUint64(bytes, at, sequence);
  writeUint64(bytes, at + 8, term.number);
  writeId(bytes, at + 16, term.nonce);
  writeUint64(bytes, at + 24, revision);
  bytes.set(hash, at + 32);
}

export function readPoint(bytes: Uint8Array, at: number): Point {
  return {
    sequence: readUint64(bytes, at),
    term: { number: readUint64(bytes, at + 8), nonce: readId(bytes, at + 16) },
    revision: readUint64(bytes, at + 24),
    hash: bytes.slice(at + 32, at + pointBytes),
  };
}

/**
 * Returns the size of an encoded set of journals, which has this layout:
 *
 *     offset  bytes  field
 *     0       8      set number
 *     8       2      number of members (n)
 *     10      8 × n  volume ids of the members
 */
export function setBytes({ members }: JournalSet): number {
  return 10 + members.length * idBytes;
}

export function writeSet(bytes: Buffer, at: number, { number, members }: JournalSet): void {
  writeUint64(bytes, at, number);
  bytes.writeUInt16LE(members.length, at + 8);
  for (const [index, id] of members.entries()) writeId(bytes, at + 10 + index * idBytes, id);
}

export function readSet(bytes: Uint8Array, at: number): JournalSet {
  const count = asBuffer(bytes).readUInt16LE(at + 8);
  const members = Array.from({ length: count }, (_, index) => readId<VolumeId>(bytes, at + 10 + index * idBytes));
  return { number: readUint64(bytes, at), members };
}

/** Rejects data that a newer program wrote. Such data must be neither interpreted nor treated as damage. */
export function refuseNewer(version: number, what: string): void {
  if (version <= formatVersion) return;
  throw new CopysetError(
    'format.unknown_version',
    `${what} has format ${version}, this program knows ${formatVersion}`,
  );
}

export type LogHeader = {
  readonly storeId: StoreId;
  /** The volume that holds this journal. */
  readonly journalId: VolumeId;
  /** The files of a journal are numbered in order of creation. */
  readonly fileNumber: number;
  /** The record or snapshot before the first record. Everything up to it was durable when the file was created. */
  readonly previous: Point;
  /** The set of journals that is in effect after the record `previous`. */
  readonly set: JournalSet;
};

const headerMagic = 0x43534a4c; // "CSJL"
const pointAt = 32;
const setAt = pointAt + pointBytes;

/**
 * Encodes the header of a log file:
 *
 *     offset  bytes       field
 *     0       4           magic
 *     4       2           format version
 *     6       2           size of the header
 *     8       8           store id
 *     16      8           journal id
 *     24      8           file number
 *     32      64          previous point
 *     96      10 + 8 × n  set of n journals
 *             4           CRC32C of all preceding bytes
 */
export function encodeLogHeader(header: LogHeader): Uint8Array {
  const crcAt = setAt + setBytes(header.set);
  const bytes = Buffer.alloc(crcAt + 4);
  bytes.writeUInt32BE(headerMagic, 0);
  bytes.writeUInt16LE(formatVersion, 4);
  bytes.writeUInt16LE(bytes.byteLength, 6);
  writeId(bytes, 8, header.storeId);
  writeId(bytes, 16, header.journalId);
  writeUint64(bytes, 24, header.fileNumber);
  writePoint(bytes, pointAt, header.previous);
  writeSet(bytes, setAt, header.set);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crcAt)), crcAt);
  return bytes;
}

/** The size of the header is stored in two bytes, which limits it to this value. */
export const maxLogHeaderBytes = 0xffff;

/** Decodes the header at the start of `bytes`; undefined if there is none. */
export function decodeLogHeader(bytes: Uint8Array): { header: LogHeader; bytes: number } | undefined {
  if (bytes.byteLength < setAt) return undefined;
  const view = asBuffer(bytes);
  const headerBytes = view.readUInt16LE(6);
  const crcAt = headerBytes - 4;
  if (view.readUInt32BE(0) !== headerMagic || headerBytes < setAt || bytes.byteLength < headerBytes) return undefined;
  if (view.readUInt32LE(crcAt) !== crc32c(bytes.subarray(0, crcAt))) return undefined;
  refuseNewer(view.readUInt16LE(4), 'a log file of the journal');
  const header = {
    storeId: readId<StoreId>(bytes, 8),
    journalId: readId<VolumeId>(bytes, 16),
    fileNumber: readUint64(bytes, 24),
    previous: readPoint(bytes, pointAt),
    set: readSet(bytes, setAt),
  };
  return { header, bytes: headerBytes };
}

/** The content of a record. A batch without changes only states that everything before it is committed. */
export type Content =
  | { readonly kind: 'batch'; readonly changes: readonly Change[] }
  | { readonly kind: 'term' }
  | { readonly kind: 'set'; readonly set: JournalSet };

/** The index of each kind is stored on disk, so the order must not change. */
const kinds = ['batch', 'term', 'set'] as const;
type Kind = (typeof kinds)[number];

export type RecordHead = {
  readonly storeId: StoreId;
  readonly kind: Kind;
  readonly point: Point;
  /** Revision and hash of the previous record. */
  readonly previousRevision: Revision;
  readonly previousHash: Uint8Array;
  /** The log was known to be committed up to this sequence when the record was written. */
  readonly committed: number;
};

/** A record with its encoded body, which is identical in all journals. */
export type EncodedRecord = RecordHead & { readonly body: Uint8Array; readonly bodyCrc: number };

const frameMagic = 0x43534a52; // "CSJR"
export const frameMagicBytes = Uint8Array.of(0x43, 0x53, 0x4a, 0x52);
export const frameHeadBytes = 32;
const frameCrcAt = frameHeadBytes - 4;
const payloadAt = 96;
/** A frame that claims a larger body is treated as damaged. */
const maxBodyBytes = 256 * 1024 * 1024;

export type RecordInput = {
  readonly storeId: StoreId;
  readonly previous: Point;
  readonly term: Term;
  readonly committed: number;
  readonly content: Content;
};

/**
 * Encodes the body of a record:
 *
 *     offset  bytes  field
 *     0       1      kind
 *     1       3      reserved (zero)
 *     4       8      store id
 *     12      8      sequence
 *     20      8      term number
 *     28      8      term nonce
 *     36      8      committed sequence
 *     44      8      revision before the record
 *     52      8      revision after the record
 *     60      32     hash of the previous record
 *     92      4      size of the payload (n)
 *     96      n      payload
 *     96 + n  32     SHA-256 of all preceding bytes
 */
export function encodeRecord({ storeId, previous, term, committed, content }: RecordInput): EncodedRecord {
  const payload = encodeContent(content);
  const changes = content.kind === 'batch' ? content.changes : [];
  const sequence = previous.sequence + 1;
  const revision = changes.at(-1)?.revision ?? previous.revision;
  const body = shortLivedBuffer(payloadAt + payload.byteLength + digestBytes);
  body.writeUInt8(kinds.indexOf(content.kind), 0);
  writeId(body, 4, storeId);
  writeUint64(body, 12, sequence);
  writeUint64(body, 20, term.number);
  writeId(body, 28, term.nonce);
  writeUint64(body, 36, committed);
  writeUint64(body, 44, previous.revision);
  writeUint64(body, 52, revision);
  body.set(previous.hash, 60);
  body.writeUInt32LE(payload.byteLength, 92);
  body.set(payload, payloadAt);
  const hash = sha256(body.subarray(0, -digestBytes));
  body.set(hash, body.byteLength - digestBytes);
  const head = { kind: content.kind, storeId, committed, previousRevision: previous.revision };
  return {
    ...head,
    previousHash: previous.hash,
    point: { sequence, term, revision, hash },
    body,
    bodyCrc: crc32c(body),
  };
}

/** Decodes a body with a valid checksum; undefined if it is not a record. */
export function decodeBody(body: Uint8Array, bodyCrc: number): EncodedRecord | undefined {
  const view = asBuffer(body);
  const kind = kinds[view.readUInt8(0)];
  const hash = body.subarray(-digestBytes);
  const whole = payloadAt + view.readUInt32LE(92) + digestBytes === body.byteLength;
  if (kind === undefined || !whole || !equalBytes(hash, sha256(body.subarray(0, -digestBytes)))) return undefined;
  const term = { number: readUint64(body, 20), nonce: readId(body, 28) };
  return {
    storeId: readId(body, 4),
    kind,
    committed: readUint64(body, 36),
    previousRevision: readUint64(body, 44),
    previousHash: body.slice(60, 60 + digestBytes),
    point: { sequence: readUint64(body, 12), term, revision: readUint64(body, 52), hash: hash.slice() },
    body,
    bodyCrc,
  };
}

export function contentOf({ kind, body }: EncodedRecord): Content {
  const payload = body.subarray(payloadAt, -digestBytes);
  if (kind === 'batch') return { kind, changes: decodeChanges(payload) };
  return kind === 'set' ? { kind, set: readSet(payload, 0) } : { kind };
}

function encodeContent(content: Content): Uint8Array {
  if (content.kind === 'batch') return encodeChanges(content.changes);
  const bytes = Buffer.alloc(content.kind === 'set' ? setBytes(content.set) : 0);
  if (content.kind === 'set') writeSet(bytes, 0, content.set);
  return bytes;
}

/**
 * Returns the frame head and the body of a record. The head has this layout:
 *
 *     offset  bytes  field
 *     0       4      magic
 *     4       2      format version
 *     6       2      reserved
 *     8       4      size of the body
 *     12      4      CRC32C of the body
 *     16      8      last sequence that this journal had synced
 *     24      4      reserved
 *     28      4      CRC32C of all preceding bytes
 */
export function frameRecord({ body, bodyCrc }: EncodedRecord, synced: number): Uint8Array[] {
  const head = shortLivedBuffer(frameHeadBytes);
  head.writeUInt32BE(frameMagic, 0);
  head.writeUInt16LE(formatVersion, 4);
  head.writeUInt32LE(body.byteLength, 8);
  head.writeUInt32LE(bodyCrc, 12);
  writeUint64(head, 16, synced);
  head.writeUInt32LE(crc32c(head.subarray(0, frameCrcAt)), frameCrcAt);
  return [head, body];
}

export type FrameHead = { readonly bodyBytes: number; readonly bodyCrc: number; readonly synced: number };

/** Returns undefined if the bytes are not a frame. Throws `format.unknown_version` if a newer program wrote it. */
export function decodeFrameHead(bytes: Uint8Array): FrameHead | undefined {
  if (bytes.byteLength < frameHeadBytes) return undefined;
  const view = asBuffer(bytes);
  const crc = crc32c(bytes.subarray(0, frameCrcAt));
  if (view.readUInt32BE(0) !== frameMagic || view.readUInt32LE(frameCrcAt) !== crc) return undefined;
  refuseNewer(view.readUInt16LE(4), 'a record of the journal');
  const bodyBytes = view.readUInt32LE(8);
  if (bodyBytes < payloadAt + digestBytes || bodyBytes > maxBodyBytes) return undefined;
  return { bodyBytes, bodyCrc: view.readUInt32LE(12), synced: readUint64(bytes, 16) };
}

export function frameBytes({ body }: EncodedRecord): number {
  return frameHeadBytes + body.byteLength;
}
