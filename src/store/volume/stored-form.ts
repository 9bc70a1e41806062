/**
 * The "stored form" is the format in which every kind of volume stores a block. It is self-describing, so a block can
 * be verified without the catalog. See docs/formats/stored-form.md.
 *
 *   128 bytes  header
 *     n bytes  payload
 *     4 bytes  for each 64 KiB chunk of the payload: its CRC-32, little endian (together called the table)
 *    32 bytes  SHA-256 of the header, the payload's digest and the table
 *
 * The payload's digest is already part of the block's name, so the payload is not hashed a second time. The header
 * contains the volume id, so that a misdirected or swapped copy is detected.
 *
 * A fragment of a coded block has the name of that block, so its payload does not hash to its name. Its last field
 * still uses the digest from the name.
 */
import { assert } from '../../base/assert.ts';
import { asBuffer, equalBytes, hex, shortLivedBuffer, totalBytes, writeHex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { crc32, crc32c, digestBytes, sha256 } from '../../base/hash/hash.ts';
import {
  type BlockAddress,
  blockAddressBytes,
  decodeAddress,
  encodeAddress,
} from '../../contracts/storage/block-address.ts';
import { type BlockName, digestOf, hasName, nameBlock, nameHashOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { takeArrival } from '../rpc/blocks/arrival-checksums.ts';

export const storedHeaderBytes = 128;
export const chunkBytes = 64 * 1024;
const magic = 0x43534231; // "CSB1"
/** The first stores wrote copies with `castagnoli`, and those keep that version wherever they are copied. */
const versions = {
  sha256: { castagnoli: 1, copy: 3, fragment: 5 },
  blake3: { castagnoli: 2, copy: 4, fragment: 6 },
} as const;
const addressAt = 8;
const volumeIdAt = 44;
const payloadBytesAt = 52;
const blockBytesAt = 60;
const headerCrcAt = storedHeaderBytes - 4;

/**
 * These codes are stored on disk, so they must not change. Codes from 1 up are reserved for compression and encryption.
 */
const encodings = { plain: 0 } as const;

/**
 * A block that is ready to be written to any number of volumes. It has everything except the volume id, so it is
 * computed once and used for all copies.
 */
export type SealedBlock = {
  readonly address: BlockAddress;
  readonly encodedAddress: Uint8Array;
  readonly payload: readonly Uint8Array[];
  readonly payloadBytes: number;
  /** The size of the whole block. It differs from `payloadBytes` only for a fragment. */
  readonly blockBytes: number;
  /** Size of the stored form. */
  readonly storedBytes: number;
  /** The header without volume id and checksum. */
  readonly header: Uint8Array;
  readonly table: Uint8Array;
};

export type StoredHeader = {
  readonly address: BlockAddress;
  readonly volumeId: VolumeId;
  readonly payloadBytes: number;
  /** The size of the whole block. Only a fragment has this. */
  readonly blockBytes?: number;
  /** Whether the table has CRC32C instead of CRC-32. */
  readonly isCastagnoli?: true;
};

/** Size of the stored form of a payload. */
export function storedBytesOf(payloadBytes: number): number {
  return storedHeaderBytes + payloadBytes + tableBytesOf(payloadBytes) + digestBytes;
}

/** Size of the checksums of a payload. */
export function tableBytesOf(payloadBytes: number): number {
  return Math.ceil(payloadBytes / chunkBytes) * 4;
}

/** Computes the name and the checksums of a block. */
export function sealBlock(payload: readonly Uint8Array[], classId: number): SealedBlock {
  return sealNamed(nameBlock(payload), payload, classId);
}

/** Like `sealBlock`, for bytes that were already verified against their name. */
export function sealNamed(name: BlockName, payload: readonly Uint8Array[], classId: number): SealedBlock {
  return sealAt({ name, classId, fragment: 0 }, payload);
}

/** Seals a copy or a fragment. A fragment needs `blockBytes`. Pass `table` if the checksums are known already. */
export function sealAt(
  address: BlockAddress,
  payload: readonly Uint8Array[],
  known?: { readonly blockBytes: number; readonly table?: Uint8Array | undefined },
): SealedBlock {
  const payloadBytes = totalBytes(payload);
  const blockBytes = known?.blockBytes ?? payloadBytes;
  const header = startHeader({ address, payloadBytes, blockBytes });
  return {
    address,
    encodedAddress: header.subarray(addressAt, addressAt + blockAddressBytes),
    payload,
    payloadBytes,
    blockBytes,
    storedBytes: storedBytesOf(payloadBytes),
    header,
    table: known?.table ?? checksumTable(payload),
  };
}

/** Turns a stored form whose chunks have been verified into a block that can be written. Copies only the header. */
export function sealStored(
  stored: Uint8Array,
  { address, payloadBytes, blockBytes = payloadBytes }: StoredHeader,
): SealedBlock {
  const header = Buffer.from(stored.subarray(0, storedHeaderBytes));
  return {
    address,
    encodedAddress: header.subarray(addressAt, addressAt + blockAddressBytes),
    payload: [payloadOf(stored)],
    payloadBytes,
    blockBytes,
    storedBytes: stored.byteLength,
    header,
    table: tableOf(stored, payloadBytes),
  };
}

/**
 * Computes the checksum of every chunk in a single pass over the pieces, which may have any size. The first chunks are
 * not read if their checksums are `known`.
 */
export function checksumTable(payload: readonly Uint8Array[], known: readonly number[] = []): Uint8Array {
  const table = shortLivedBuffer(tableBytesOf(totalBytes(payload)));
  let [at, crc] = [0, 0];
  for (const piece of payload) {
    for (let from = 0; from < piece.byteLength;) {
      const bytes = Math.min(piece.byteLength - from, chunkBytes - (at % chunkBytes));
      const chunk = Math.floor(at / chunkBytes);
      crc = known[chunk] ?? crc32(piece.subarray(from, from + bytes), at % chunkBytes === 0 ? 0 : crc);
      table.writeUInt32LE(crc, chunk * 4);
      from += bytes;
      at += bytes;
    }
  }
  return table;
}

/** The stored form for one volume. Does not copy the payload. */
export function toStoredForm(block: SealedBlock, volumeId: VolumeId): Uint8Array[] {
  const header = finishHeader(Buffer.from(block.header), volumeId);
  // An encoded address begins with the payload's digest.
  const payloadDigest = block.encodedAddress.subarray(0, digestBytes);
  return [header, ...block.payload, block.table, sha256(header, payloadDigest, block.table)];
}

/**
 * Encodes the header of a stored block. Integers are little endian, and reserved bytes are zero.
 *
 *   offset  bytes  field
 *        0      4  magic "CSB1"
 *        4      2  format version
 *        6      1  encoding
 *        7      1  length of the key id (0)
 *        8     36  block address
 *       44      8  volume id
 *       52      8  size of the payload
 *       60      8  size of the whole block
 *       68      4  size of a chunk
 *       72     52  reserved
 *      124      4  CRC32C of bytes 0..123 (the same in every version, because it is checked before the version)
 */
export function encodeHeader({ volumeId, ...header }: StoredHeader): Uint8Array {
  return finishHeader(startHeader(header), volumeId);
}

/** Encodes the header fields that are the same on all volumes. */
function startHeader({ address, payloadBytes, blockBytes = payloadBytes }: Omit<StoredHeader, 'volumeId'>): Buffer {
  const bytes = shortLivedBuffer(storedHeaderBytes);
  bytes.writeUInt32BE(magic, 0);
  bytes.writeUInt16LE(versionFor(address), 4);
  bytes.writeUInt8(encodings.plain, 6);
  bytes.set(encodeAddress(address), addressAt);
  bytes.writeUIntLE(payloadBytes, payloadBytesAt, 6);
  bytes.writeUIntLE(blockBytes, blockBytesAt, 6);
  bytes.writeUInt32LE(chunkBytes, 68);
  return bytes;
}

function isFragment({ fragment }: BlockAddress): boolean {
  return fragment > 0;
}

function finishHeader(bytes: Buffer, volumeId: VolumeId): Buffer {
  writeHex(volumeId, bytes, volumeIdAt);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, headerCrcAt)), headerCrcAt);
  return bytes;
}

function versionFor(address: BlockAddress): number {
  const { copy, fragment } = versions[nameHashOf(address.name)];
  return isFragment(address) ? fragment : copy;
}

/** Decodes a header, or returns undefined if it is invalid. Throws `format.unknown_version` for a newer format. */
export function decodeHeader(bytes: Uint8Array): StoredHeader | undefined {
  if (bytes.byteLength < storedHeaderBytes) return undefined;
  const view = asBuffer(bytes);
  if (view.readUInt32BE(0) !== magic || view.readUInt32LE(headerCrcAt) !== crc32c(bytes.subarray(0, headerCrcAt)))
    return undefined;
  const [format, encoding, keyIdBytes, chunk] = [view.readUInt16LE(4), view[6], view[7], view.readUInt32LE(68)];
  const address = decodeAddress(bytes.subarray(addressAt, volumeIdAt));
  const isCastagnoli = !isFragment(address) && format === versions[nameHashOf(address.name)].castagnoli;
  const isKnown = isCastagnoli || format === versionFor(address);
  if (!isKnown || encoding !== encodings.plain || keyIdBytes !== 0 || chunk !== chunkBytes) {
    throw new CopysetError('format.unknown_version', `stored block of format ${format}, encoding ${encoding}`);
  }
  const header = {
    address,
    volumeId: hex(bytes.subarray(volumeIdAt, payloadBytesAt)) as VolumeId,
    payloadBytes: Number(view.readBigUInt64LE(payloadBytesAt)),
  };
  if (isCastagnoli) return { ...header, isCastagnoli };
  return isFragment(address) ? { ...header, blockBytes: Number(view.readBigUInt64LE(blockBytesAt)) } : header;
}

/** The result of `findDamage` for a copy whose checksums are valid although its bytes are wrong. */
export const wrongBytes = 'its bytes do not hash to its name';

type Expected = { readonly address: BlockAddress; readonly volumeId: VolumeId };

/**
 * Checks a stored form completely, including digest and name. Returns the problem, or undefined if it is intact. A
 * fragment cannot be compared with its name, because that takes k of them.
 */
export function findDamage(stored: Uint8Array, expected: Expected): string | undefined {
  const damage = findChunkDamage(stored, expected);
  if (damage !== undefined) return damage;
  const { name } = expected.address;
  const payload = payloadOf(stored);
  if (!isFragment(expected.address) && !hasName([payload], name)) return wrongBytes;
  const checksums = { header: stored.subarray(0, storedHeaderBytes), table: tableOf(stored, payload.byteLength) };
  return isProven(checksums, stored.subarray(stored.byteLength - digestBytes), name)
    ? undefined
    : 'its own digest does not match';
}

/** Checks header, address, length and chunk checksums. Returns the problem, or undefined. */
export function findChunkDamage(stored: Uint8Array, expected: Expected): string | undefined {
  const header = decodeHeader(stored);
  if (header === undefined) return 'its header is damaged';
  const misplaced = findMisplacement(header, expected);
  if (misplaced !== undefined) return misplaced;
  if (stored.byteLength !== storedBytesOf(header.payloadBytes)) return 'it is shorter or longer than its header says';
  const payload = stored.subarray(storedHeaderBytes, storedHeaderBytes + header.payloadBytes);
  const table = tableOf(stored, header.payloadBytes);
  const computed = takeArrival(stored, storedHeaderBytes).checksums;
  const isIntact = header.isCastagnoli ? castagnoliMatches(payload, table) : chunksMatch(payload, table, computed);
  return isIntact ? undefined : 'its chunks and their checksums do not match';
}

/** The data that is needed to verify parts of a payload. */
export type BlockChecksums = {
  readonly header: Uint8Array;
  /** The checksums of all chunks. */
  readonly table: Uint8Array;
};

/** Whether the header and checksums belong to the payload with this name. `digest` is the stored block's last field. */
export function isProven({ header, table }: BlockChecksums, digest: Uint8Array, name: BlockName): boolean {
  return equalBytes(sha256(header, Buffer.from(digestOf(name), 'hex'), table), digest);
}

/** Returns the payload of a stored block whose length has already been checked. */
export function payloadOf(stored: Uint8Array): Uint8Array {
  const payloadBytes = Number(asBuffer(stored).readBigUInt64LE(payloadBytesAt));
  return stored.subarray(storedHeaderBytes, storedHeaderBytes + payloadBytes);
}

/** Returns the chunk checksums of a stored block whose length has already been checked. */
function tableOf(stored: Uint8Array, payloadBytes: number): Uint8Array {
  return stored.subarray(storedHeaderBytes + payloadBytes, stored.byteLength - digestBytes);
}

/** Checks that the header belongs to the expected block and volume. */
export function findMisplacement(
  header: StoredHeader,
  expected: { address: BlockAddress; volumeId: VolumeId },
): string | undefined {
  const { address } = expected;
  const sameAddress =
    header.address.name === address.name &&
    header.address.classId === address.classId &&
    header.address.fragment === address.fragment;
  if (!sameAddress) return 'another block lies in its place';
  return header.volumeId === expected.volumeId ? undefined : 'it was written for another volume';
}

/** Locates the chunks that contain payload bytes [from, to), and their checksums, within the stored block. */
export function chunkSpan(
  payloadBytes: number,
  from: number,
  to: number,
): { data: Span; table: Span; firstChunk: number } {
  assert(0 <= from && from <= to && to <= payloadBytes, `[${from}, ${to}) lies inside ${payloadBytes} bytes`);
  const { first: firstChunk, end: endChunk } = chunkRange({ from, to, of: payloadBytes });
  const tableAt = storedHeaderBytes + payloadBytes;
  return {
    firstChunk,
    data: {
      from: storedHeaderBytes + firstChunk * chunkBytes,
      to: storedHeaderBytes + Math.min(endChunk * chunkBytes, payloadBytes),
    },
    table: { from: tableAt + firstChunk * 4, to: tableAt + endChunk * 4 },
  };
}

/** The chunks that contain payload bytes [from, to) of a block of `of` bytes. */
export function chunkRange(range: { readonly from: number; readonly to: number; readonly of: number }) {
  const { from, to, of } = range;
  return { first: Math.floor(from / chunkBytes), end: Math.ceil(to / chunkBytes), of: Math.ceil(of / chunkBytes) };
}

/** The position of payload bytes [from, to) in the stored form. */
export function payloadSpan({ from, to }: Span): Span {
  return { from: storedHeaderBytes + from, to: storedHeaderBytes + to };
}

type Span = { readonly from: number; readonly to: number };

/**
 * Whether each chunk of `data`, which must start at a chunk, matches its checksum in `table`. Whole chunks are not read
 * again if their checksums were `computed` when they arrived from another node.
 */
export function chunksMatch(data: Uint8Array, table: Uint8Array, computed = takeArrival(data, 0).checksums): boolean {
  const wholeChunks = Math.floor(data.byteLength / chunkBytes);
  return equalBytes(checksumTable([data], computed.slice(0, wholeChunks)), table);
}

/** Works like `chunksMatch` for a copy whose header has `isCastagnoli`. */
export function castagnoliMatches(data: Uint8Array, table: Uint8Array): boolean {
  if (table.byteLength !== tableBytesOf(data.byteLength)) return false;
  for (let at = 0; at < data.byteLength; at += chunkBytes)
    if (crc32c(data.subarray(at, at + chunkBytes)) !== asBuffer(table).readUInt32LE(tableBytesOf(at))) return false;
  return true;
}

/** Bytes [from, to) of the stored form. */
export type StoredRange = { readonly from: number; readonly to: number };
