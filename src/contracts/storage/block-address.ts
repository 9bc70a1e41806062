/** The address of a stored block: name, placement class, fragment. Equal blocks are stored once per class. */

import { asBuffer, writeHex } from '../../base/bytes.ts';
import { type BlockName, blockNameBytes, decodeBlockName, partitionCount } from './block-name.ts';

/**
 * Identifies a placement class. The ids 1 to 5 stand for that many full copies, and ids from 16 on stand for copies
 * with a placement rule. Ids from 0x8000 on stand for erasure codes (erasure-code.ts).
 */
export type ClassId = number;

export type BlockAddress = {
  readonly name: BlockName;
  readonly classId: ClassId;
  /** 0 for a whole copy, and i+1 for fragment i of a coded block. */
  readonly fragment: number;
};

/**
 * The size of an encoded address. Sorting encoded addresses by their bytes also sorts them by partition.
 *
 *     digest     32 bytes
 *     algorithm   1 byte
 *     class       2 bytes, big endian
 *     fragment    1 byte
 */
export const blockAddressBytes = blockNameBytes + 3;

/** The number of two-byte prefixes in a partition. */
const prefixesPerPartition = 2 ** 16 / partitionCount;

export function encodeAddress(address: BlockAddress): Uint8Array {
  const bytes = writeHex(address.name, new Uint8Array(blockAddressBytes));
  bytes[blockNameBytes] = address.classId >> 8;
  bytes[blockNameBytes + 1] = address.classId & 0xff;
  bytes[blockNameBytes + 2] = address.fragment;
  return bytes;
}

export function decodeAddress(bytes: Uint8Array): BlockAddress {
  return {
    name: decodeBlockName(bytes.subarray(0, blockNameBytes)),
    classId: asBuffer(bytes).readUInt16BE(blockNameBytes),
    fragment: bytes[blockNameBytes + 2] as number,
  };
}

/**
 * Returns an address that sorts before all addresses of the partition, and after those of all earlier partitions.
 * Returns undefined for the first partition.
 */
export function addressBefore(partition: number): BlockAddress | undefined {
  if (partition === 0) return undefined;
  const bytes = Buffer.alloc(blockAddressBytes, 0xff);
  bytes.writeUInt16BE(partition * prefixesPerPartition - 1);
  return decodeAddress(bytes);
}

/** Encodes the address as a string for use as a map key. The strings sort in the same order as the addresses. */
export function addressKey(address: BlockAddress): string {
  return address.name + (address.classId * 256 + address.fragment).toString(16).padStart(6, '0');
}

export function compareAddresses(left: BlockAddress, right: BlockAddress): number {
  return compareBlocks(left, right) || left.fragment - right.fragment;
}

/** Works like `compareAddresses`, but all fragments of a block are equal. */
export function compareBlocks(left: BlockAddress, right: BlockAddress): number {
  if (left.name !== right.name) return left.name < right.name ? -1 : 1;
  return left.classId - right.classId;
}
