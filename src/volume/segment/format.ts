/**
 * The format of a volume's files. A segment is a header followed by frames; a frame is either a put (a header and a
 * block in its stored form) or a tombstone (only a header). Each frame can be found and verified on its own, so damage
 * does not hide the frames after it. A sidecar lists the frames of a segment.
 *
 * The checksum of a frame starts from the seed of its segment. So neither data that looks like a frame nor an old frame
 * in reused space is mistaken for a frame of this segment.
 */
import { blockPageOffset } from '../../base/aligned-memory.ts';
import { assert } from '../../base/assert.ts';
import { blockAddressBytes } from '../../base/block-address.ts';
import { asBuffer, hex, shortLivedBuffer } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { crc32c } from '../../base/hash.ts';
import type { Incarnation, VolumeIdentity } from '../identity.ts';
import { storedHeaderBytes } from '../stored-form.ts';

/** Frames start at multiples of this in the file. */
export const alignBytes = 64;
export const frameHeaderBytes = 64;
assert(frameHeaderBytes + storedHeaderBytes === blockPageOffset, 'a block lies behind the headers of its frame');
/** The first bytes of every frame. */
export const frameMagic = Buffer.from('CSF1', 'latin1');
const magic = frameMagic.readUInt32BE();
/** Every header has 64 bytes and ends with its checksum. */
const crcAt = 60;

/** Frozen: on disk. */
const frameKinds = { put: 1, tombstone: 2 } as const;
export type FrameKind = keyof typeof frameKinds;

/** A frame and its position. */
export type Frame = {
  readonly kind: FrameKind;
  /** Encoded: base/block-address.ts. */
  readonly address: Uint8Array;
  readonly segment: number;
  /** Position of the frame's header in the segment. */
  readonly position: number;
  /** Size of the stored form; 0 for a tombstone. */
  readonly storedBytes: number;
  /** The frame with the highest sequence is valid. A frame keeps its sequence when it is moved. */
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

/*
 * 0 magic 4 | 4 stored bytes 4 | 8 sequence 6 | 14 written at, ms 6 | 20 address 36 | 56 kind 1 | 57 reserved 3 (zero)
 * | 60 CRC32C of incarnation, segment number and bytes 0..59; integers little endian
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
 * The frame whose header starts `bytes`, or undefined when there is none; `format.unknown_version` for an unknown kind.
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

/** The counter stops here; such a record is never deleted. */
export const maxStale = 0xffff;

/*
 * 0 address 36 | 36 segment 4 | 40 position / 64 4 | 44 stored bytes 4 | 48 sequence 6 | 54 written at, ms 6 | 60 kind
 * 1 | 61 reserved 1 (zero) | 62 stale 2 (zero on disk); integers little endian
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

  /** `known`: the first records; the list takes ownership of them. */
  constructor(known: Buffer = Buffer.alloc(0)) {
    this.#bytes = known;
    this.#end = known.byteLength;
  }

  /** A view of the records so far. Later ones do not change it. */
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

/*
 * 0 magic 4 | 4 version 2 | 6 reserved 2 | 8 store id 8 | 16 volume id 8 | 24 incarnation 8 | 32 segment number 4 | 36
 * reserved 4 | 40 created at, ms 8 | 48 reserved 12 | 60 CRC32C of bytes 0..59; integers little endian, reserved zero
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
 * Rejects segments of newer programs (`format.unknown_version`) and of other volumes (`volume.foreign`), but not a
 * damaged header, because the frames after it may be intact.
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
  /** The sidecar lists all frames up to here. */
  readonly segmentBytes: number;
  /** Records as in record.ts, in the order of the frames. */
  readonly records: Buffer;
};

/*
 * 0 magic 4 | 4 version 2 | 6 reserved 2 | 8 volume id 8 | 16 segment number 4 | 20 number of records 4 | 24 bytes of
 * the segment 8 | 32 reserved 28 | 60 CRC32C of incarnation, segment number, bytes 0..59, records | 64 records;
 * integers little endian, reserved zero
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
