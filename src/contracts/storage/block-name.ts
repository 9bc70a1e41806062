/**
 * Block names. The name of a block is the hash of its content, so it serves as both address and checksum. In memory a
 * name is 66 hex digits: the digest, then the algorithm byte. Names therefore sort by digest, which is partition order.
 */
import { hex, writeHex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { blake3 } from '../../base/hash/blake3.ts';
import { digestBytes, sha256 } from '../../base/hash/hash.ts';
import type { Branded } from './ids.ts';

export type BlockName = Branded<string, 'BlockName'>;

export const blockNameBytes = digestBytes + 1;
export const partitionCount = 1024;

/** The algorithm byte of every new name. It is the multihash code of BLAKE3. */
export const nameAlgorithm = 0x1e;
const blake3Ending = nameAlgorithm.toString(16);
/** Earlier releases could name blocks by SHA-256. Such a block keeps its name wherever it is copied. */
const sha256Ending = '12';

export type NameHash = 'blake3' | 'sha256';

/** The name of new content. To verify a block, use `hasName`. */
export function nameBlock(pieces: readonly Uint8Array[]): BlockName {
  return nameOfDigest(blake3(pieces));
}

/** The name for a BLAKE3 digest. */
export function nameOfDigest(digest: Uint8Array): BlockName {
  return (hex(digest) + blake3Ending) as BlockName;
}

/** Whether the content in `pieces` has this name, by the name's own algorithm. Throws like `nameHashOf`. */
export function hasName(pieces: readonly Uint8Array[], name: BlockName): boolean {
  return hex(nameHashOf(name) === 'blake3' ? blake3(pieces) : sha256(...pieces)) === digestOf(name);
}

/** Throws `format.unknown_version` for an unknown algorithm, so that such a block is never taken for damaged. */
export function nameHashOf(name: BlockName): NameHash {
  if (name.endsWith(blake3Ending)) return 'blake3';
  if (name.endsWith(sha256Ending)) return 'sha256';
  throw new CopysetError('format.unknown_version', `block ${name} is named by a hash that this program does not know`);
}

export function encodeBlockName(name: BlockName): Uint8Array {
  return writeHex(name, new Uint8Array(blockNameBytes));
}

export function decodeBlockName(bytes: Uint8Array): BlockName {
  return hex(bytes) as BlockName;
}

/** Returns undefined if the text is not a valid block name. */
export function parseBlockName(text: string): BlockName | undefined {
  return /^[0-9a-f]{66}$/.test(text) ? (text as BlockName) : undefined;
}

/** The partition of a block, from 0 to 1023. It is given by the first ten bits of the digest. */
export function partitionOf(name: BlockName): number {
  return Number.parseInt(name.slice(0, 3), 16) >> 2;
}

/** Names are hashes, so a listing in their order has passed about this share of the blocks when it comes to `name`. */
export function shareOfNamesBefore(name: BlockName): number {
  return Number.parseInt(name.slice(0, 12), 16) / 2 ** 48;
}

/** The digest as `b3sum` or `sha256sum` prints it. */
export function digestOf(name: BlockName): string {
  return name.slice(0, digestBytes * 2);
}
