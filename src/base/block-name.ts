/**
 * Block names. The name of a block is the hash of its content, so it serves as both address and checksum. In memory a
 * name is 66 hex digits: the digest, then the algorithm byte. Names therefore sort by digest, which is partition order.
 */
import { hex, writeHex } from './bytes.ts';
import { CopysetError } from './errors.ts';
import { digestBytes, hashAlgorithms, type NameHash, nameDigest, nameHashOf } from './hash.ts';
import type { Branded } from './ids.ts';

export type BlockName = Branded<string, 'BlockName'>;

export const blockNameBytes = digestBytes + 1;
export const partitionCount = 1024;

/** The name of the content in `pieces`. */
export function nameBlock(pieces: readonly Uint8Array[], hash: NameHash): BlockName {
  return nameOfDigest(nameDigest(hash, pieces), hashAlgorithms[hash]);
}

export function nameOfDigest(digest: Uint8Array, algorithm: number): BlockName {
  return (hex(digest) + algorithm.toString(16).padStart(2, '0')) as BlockName;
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

/** The algorithm of the name; undefined if this version does not know it. */
export function nameHash(name: BlockName): NameHash | undefined {
  return nameHashOf(Number.parseInt(name.slice(digestBytes * 2), 16));
}

/** Like `nameHash`, but throws `format.unknown_version` if this version does not know the algorithm. */
export function knownNameHash(name: BlockName): NameHash {
  const hash = nameHash(name);
  if (hash !== undefined) return hash;
  throw new CopysetError(
    'format.unknown_version',
    `block ${name} uses a hash algorithm that this version does not support`,
  );
}

/** The digest as `b3sum` or `sha256sum` prints it. */
export function digestOf(name: BlockName): string {
  return name.slice(0, digestBytes * 2);
}
