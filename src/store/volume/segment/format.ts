/**
 * The format of a volume's files. A segment is a header followed by frames; a frame is either a put (a header and a
 * block in its stored form) or a tombstone (only a header). Each frame can be found and verified on its own, so damage
 * does not hide the frames after it. A sidecar lists the frames of a segment.
 *
 * A frame's checksum is seeded with a value that is unique to its segment. User data that looks like a frame
 * can therefore not be mistaken for a frame of this segment.
 */

import { assert } from '../../../base/assert.ts';
import { asBuffer, hex, shortLivedBuffer } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c } from '../../../base/hash/hash.ts';
import { blockPageOffset } from '../../../base/memory/aligned-memory.ts';
import { blockAddressBytes } from '../../../contracts/storage/block-address.ts';
import type { Incarnation, VolumeIdentity } from '../identity.ts';
import { storedHeaderBytes } from '../stored-form.ts';

/** Every frame starts at a file offset that is a multiple of this size. */
export const alignBytes = 64;
export const frameHeaderBytes = 64;
assert(frameHeaderBytes + storedHeaderBytes === blockPageOffset, 'a block lies behind the headers of its frame');
/** The first bytes of every frame. */
export const frameMagic = Buffer.from('CSF1', 'latin1');
const magic = frameMagic.readUInt32BE();
/** The offset of the checksum in a header. Every header has 64 bytes and ends with its checksum. */
const crcAt = 60;

/** These codes are stored on disk, so they must not change. */
const frameKinds = { put: 1, tombstone: 2 } as const;
export type FrameKind = keyof typeof frameKinds;

/** A frame and its position. */
export type Frame = {
  readonly kind: FrameKind;
  /** The block's address, encoded as in contracts/storage/block-address.ts. */
  readonly address: Uint8Array;
  readonly segment: number;
  /** Position of the frame's header in the segment. */
  readonly position: number;
  /** The size of the stored block, or 0 for a tombstone. */
  readonly storedBytes: number;
  /** Of all frames with one address, the highest sequence number wins. A frame keeps its number when it is moved. */
  readonly sequence: number;
  readonly writtenAtMs: number;
};

/** Size of a frame in its segment, including header and padding. */
export function frameBytesOf({ storedBytes }: { readonly storedBytes: number }): number {
  return Math.ceil((frameHeaderBytes + storedBytes) / alignBytes) * alignBytes;
}

/** The initial value of the checksums in a segment. */
export function segmentSeed(incarnation: Incarnation, segment: number): number {
  const bytes = Buffer.alloc(12);
  bytes.write(incarnation, 'hex');
  bytes.writeUInt32LE(segment, 8);
  return crc32c(bytes);
}

/**
 * Encodes the header of a frame. Integers are little endian, and reserved bytes are zero.
 *
 *   offset  bytes  field
 *        0      4  magic "CSF1"
 *        4      4  size of the stored block
 *        8      6  sequence number
 *       14      6  write time in milliseconds
 *       20     36  block address
 *       56      1  kind
 *       57      3  reserved
 *       60      4  CRC32C of the incarnation, the segment number and bytes 0..59
 */
export function encodeFrameHeader(frame: Frame, seed: number): Uint8Array {
  assert(frame.address.byteLength === blockAddressBytes, 'an encoded address');
  const bytes = shortLivedBuffer(frameHeaderBytes);
  bytes.writeUInt32BE(magic, 0);
  bytes.writeUInt32LE(frame.storedBytes, 4);
  bytes.writeUIntLE(frame.sequence, 8, 6);
  bytes.writeUIntLE(frame.writtenAtMs, 14, 6);
  bytes.set(frame.address, 20);
  bytes.writeUInt8(frameKinds[frame.kind], 56);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crcAt), seed), crcAt);
  return bytes;
}

export type FramePlace = { readonly segment: number; readonly position: number; readonly seed: number };

/**
 * Decodes the frame header at the start of `bytes`, or returns undefined if there is no valid header. Throws
 * `format.unknown_version` for an unknown kind of frame.
 */
export function decodeFrameHeader(bytes: Uint8Array, { segment, position, seed }: FramePlace): Frame | undefined {
  if (bytes.byteLength < frameHeaderBytes) return undefined;
  const view = asBuffer(bytes);
  if (view.readUInt32BE(0) !== magic) return undefined;
  if (view.readUInt32LE(crcAt) !== crc32c(bytes.subarray(0, crcAt), seed)) return undefined;
  return {
    kind: decodeKind(view.readUInt8(56)),
    address: new Uint8Array(bytes.subarray(20, 20 + blockAddressBytes)),
    segment,
    position,
    storedBytes: view.readUInt32LE(4),
    sequence: view.readUIntLE(8, 6),
    writtenAtMs: view.readUIntLE(14, 6),
  };
}

function decodeKind(code: number): FrameKind {
  if (code === frameKinds.put) return 'put';
  if (code === frameKinds.tombstone) return 'tombstone';
  throw new CopysetError('format.unknown_version', `a frame of kind ${code}`);
}

export const recordBytes = 64;

/** The newest frame of an address. */
export type IndexRecord = Frame & {
  /** Number of older puts of the same address that still exist in some segment. */
  readonly stale: number;
};

/** The `stale` counter saturates at this value. A record that has reached it is never deleted. */
export const maxStale = 0xffff;

/**
 * Encodes a record of the index or of a sidecar. Integers are little endian, and reserved bytes are zero.
 *
 *   offset  bytes  field
 *        0     36  block address
 *       36      4  segment number
 *       40      4  position in the segment, divided by 64
 *       44      4  size of the stored block
 *       48      6  sequence number
 *       54      6  write time in milliseconds
 *       60      1  kind
 *       61      1  reserved
 *       62      2  number of stale puts (zero on disk)
 */
export function writeRecord(into: Buffer, at: number, record: IndexRecord): void {
  into.set(record.address, at);
  into.writeUInt32LE(record.segment, at + 36);
  into.writeUInt32LE(record.position / alignBytes, at + 40);
  into.writeUInt32LE(record.storedBytes, at + 44);
  into.writeUIntLE(record.sequence, at + 48, 6);
  into.writeUIntLE(record.writtenAtMs, at + 54, 6);
  into.writeUInt8(frameKinds[record.kind], at + 60);
  into.writeUInt8(0, at + 61);
  into.writeUInt16LE(record.stale, at + 62);
}

export function readRecord(from: Buffer, at: number): IndexRecord {
  return {
    address: new Uint8Array(from.subarray(at, at + blockAddressBytes)),
    segment: from.readUInt32LE(at + 36),
    position: from.readUInt32LE(at + 40) * alignBytes,
    storedBytes: from.readUInt32LE(at + 44),
    sequence: from.readUIntLE(at + 48, 6),
    writtenAtMs: from.readUIntLE(at + 54, 6),
    kind: decodeKind(from.readUInt8(at + 60)),
    stale: from.readUInt16LE(at + 62),
  };
}

export function segmentAt(from: Buffer, at: number): number {
  return from.readUInt32LE(at + 36);
}

export function storedBytesAt(from: Buffer, at: number): number {
  return from.readUInt32LE(at + 44);
}

export function sequenceAt(from: Buffer, at: number): number {
  return from.readUIntLE(at + 48, 6);
}

export function isPutAt(from: Buffer, at: number): boolean {
  return from.readUInt8(at + 60) === frameKinds.put;
}

export function writeStale(into: Buffer, at: number, stale: number): void {
  into.writeUInt16LE(stale, at + 62);
}

/** The records of one segment while it is written or scanned. */
export class RecordList {
  #bytes: Buffer;
  #end: number;

  /** `known` has the initial records. The list takes ownership of that buffer. */
  constructor(known: Buffer = Buffer.alloc(0)) {
    this.#bytes = known;
    this.#end = known.byteLength;
  }

  /** A view of the records added so far. Adding more records does not change the view. */
  get bytes(): Buffer {
    return this.#bytes.subarray(0, this.#end);
  }

  add(frame: Frame): void {
    if (this.#end + recordBytes > this.#bytes.byteLength) this.#grow();
    writeRecord(this.#bytes, this.#end, { ...frame, stale: 0 });
    this.#end += recordBytes;
  }

  #grow(): void {
    const grown = Buffer.alloc(Math.max(16 * recordBytes, this.#end * 2));
    this.#bytes.copy(grown, 0, 0, this.#end);
    this.#bytes = grown;
  }
}

/** The records in `bytes`, in order. */
export function* recordsIn(bytes: Buffer): Iterable<IndexRecord> {
  for (let at = 0; at < bytes.byteLength; at += recordBytes) yield readRecord(bytes, at);
}

export const segmentHeaderBytes = 64;
const segmentMagic = 0x43534731; // "CSG1"
const segmentVersion = 1;

export type SegmentHeader = Pick<VolumeIdentity, 'storeId' | 'volumeId' | 'incarnation' | 'createdAtMs'> & {
  readonly segment: number;
};

/**
 * Encodes the header of a segment. Integers are little endian, and reserved bytes are zero.
 *
 *   offset  bytes  field
 *        0      4  magic "CSG1"
 *        4      2  format version
 *        6      2  reserved
 *        8      8  store id
 *       16      8  volume id
 *       24      8  incarnation
 *       32      4  segment number
 *       36      4  reserved
 *       40      8  creation time in milliseconds
 *       48     12  reserved
 *       60      4  CRC32C of bytes 0..59
 */
export function encodeSegmentHeader(header: SegmentHeader): Uint8Array {
  const bytes = Buffer.alloc(segmentHeaderBytes);
  bytes.writeUInt32BE(segmentMagic, 0);
  bytes.writeUInt16LE(segmentVersion, 4);
  bytes.set(idsOf(header), 8);
  bytes.writeUInt32LE(header.segment, 32);
  bytes.writeBigUInt64LE(BigInt(header.createdAtMs), 40);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crcAt)), crcAt);
  return bytes;
}

function idsOf({ storeId, volumeId, incarnation }: SegmentHeader): Buffer {
  return Buffer.from(storeId + volumeId + incarnation, 'hex');
}

/**
 * Throws if a newer program wrote the segment (`format.unknown_version`) or if it belongs to another volume
 * (`volume.foreign`). A damaged header is accepted, because the frames after it may be intact.
 */
export function checkSegmentHeader(
  bytes: Uint8Array,
  expected: Omit<SegmentHeader, 'createdAtMs'>,
  where: string,
): void {
  if (bytes.byteLength < segmentHeaderBytes) return;
  const view = asBuffer(bytes);
  if (view.readUInt32BE(0) !== segmentMagic || view.readUInt32LE(crcAt) !== crc32c(view.subarray(0, crcAt))) return;
  if (view.readUInt16LE(4) !== segmentVersion) {
    throw new CopysetError('format.unknown_version', `${where}: a segment of format ${view.readUInt16LE(4)}`);
  }
  const same = hex(view.subarray(8, 32)) === expected.storeId + expected.volumeId + expected.incarnation;
  if (!same || view.readUInt32LE(32) !== expected.segment) {
    throw new CopysetError('volume.foreign', `${where}: this segment belongs to another volume`);
  }
}

export const sidecarHeaderBytes = 64;
const sidecarMagic = 0x43535831; // "CSX1"
const sidecarVersion = 1;

export type Sidecar = {
  readonly segment: number;
  /** The offset in the segment up to which the sidecar lists all frames. */
  readonly segmentBytes: number;
  /** One record per frame, in order, as encoded by `writeRecord`. */
  readonly records: Buffer;
};

/**
 * Encodes the header of a sidecar, which the records follow. Integers are little endian, and reserved bytes are zero.
 *
 *   offset  bytes  field
 *        0      4  magic "CSX1"
 *        4      2  format version
 *        6      2  reserved
 *        8      8  volume id
 *       16      4  segment number
 *       20      4  number of records
 *       24      8  number of segment bytes that the records cover
 *       32     28  reserved
 *       60      4  CRC32C of the incarnation, the segment number, bytes 0..59 and the records
 */
export function encodeSidecarHeader(sidecar: Sidecar, { volumeId, incarnation }: VolumeIdentity): Buffer {
  const { segment, segmentBytes, records } = sidecar;
  const header = Buffer.alloc(sidecarHeaderBytes);
  header.writeUInt32BE(sidecarMagic, 0);
  header.writeUInt16LE(sidecarVersion, 4);
  header.write(volumeId, 8, 'hex');
  header.writeUInt32LE(segment, 16);
  header.writeUInt32LE(records.byteLength / recordBytes, 20);
  header.writeBigUInt64LE(BigInt(segmentBytes), 24);
  header.writeUInt32LE(checksum(header, records, segmentSeed(incarnation, segment)), crcAt);
  return header;
}

export function sidecarBytesOf({ records }: Pick<Sidecar, 'records'>): number {
  return sidecarHeaderBytes + records.byteLength;
}

function checksum(header: Buffer, records: Buffer, seed: number): number {
  return crc32c(records, crc32c(header.subarray(0, crcAt), seed));
}

/** Returns undefined if this is not a valid sidecar of this version and segment; the segment is then scanned. */
export function decodeSidecar(bytes: Uint8Array, segment: number, identity: VolumeIdentity): Sidecar | undefined {
  if (bytes.byteLength < sidecarHeaderBytes) return undefined;
  const header = asBuffer(bytes).subarray(0, sidecarHeaderBytes);
  const records = asBuffer(bytes).subarray(sidecarHeaderBytes);
  if (header.readUInt32BE(0) !== sidecarMagic || header.readUInt16LE(4) !== sidecarVersion) return undefined;
  if (records.byteLength !== header.readUInt32LE(20) * recordBytes) return undefined;
  if (header.readUInt32LE(crcAt) !== checksum(header, records, segmentSeed(identity.incarnation, segment)))
    return undefined;
  return { segment, segmentBytes: Number(header.readBigUInt64LE(24)), records };
}
