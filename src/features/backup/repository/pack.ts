/**
 * A pack is a file with many blocks, because repositories are slow with small files. It has its index at both ends, so
 * that one damaged spot loses at most the blocks that it touches:
 *
 *     size of the index   4 bytes, big-endian
 *     index               sealed; for each block its name (33 bytes) and its sealed size (4 bytes, big-endian)
 *     blocks              each sealed by itself, with its name as the label
 *     index, size         the same bytes again
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { asBuffer, totalBytes, utf8 } from '../../../base/bytes.ts';
import { KiB } from '../../../base/units.ts';
import {
  type BlockName,
  blockNameBytes,
  decodeBlockName,
  encodeBlockName,
} from '../../../contracts/storage/block-name.ts';
import type { GetOptions } from '../repository-files.ts';
import { type FileKey, tagBytes } from './seal.ts';

const sizeBytes = 4;
const entryBytes = blockNameBytes + 4;
const indexLabel = utf8('index of a pack, version 1');
/** The index of a pack of large blocks fits into the first read. */
const firstReadBytes = 16 * KiB;

/** `at` counts from the first block. `bytes` is the sealed size. */
export type PackEntry = { readonly name: BlockName; readonly at: number; readonly bytes: number };

/** `start` is the position of the first block in the file. */
export type PackIndex = { readonly start: number; readonly entries: readonly PackEntry[] };

export class PackBuilder {
  readonly entries: PackEntry[] = [];
  bytes = 0;
  readonly #key: FileKey;
  readonly #pieces: Uint8Array[] = [];

  constructor(key: FileKey) {
    this.#key = key;
  }

  /** `into` is a buffer of the block's size, which becomes a piece of the pack. */
  add(name: BlockName, block: Uint8Array, into?: Uint8Array): void {
    this.#pieces.push(...this.#key.seal(block, this.bytes + 1, encodeBlockName(name), into));
    this.entries.push({ name, at: this.bytes, bytes: block.byteLength + tagBytes });
    this.bytes += block.byteLength + tagBytes;
  }

  finish(): { readonly pieces: readonly Uint8Array[]; readonly index: PackIndex } {
    const plain = Buffer.alloc(this.entries.length * entryBytes);
    for (const [at, { name, bytes }] of this.entries.entries()) {
      plain.set(encodeBlockName(name), at * entryBytes);
      plain.writeUInt32BE(bytes, at * entryBytes + blockNameBytes);
    }
    const sealed = this.#key.seal(plain, 0, indexLabel);
    const size = Buffer.alloc(sizeBytes);
    size.writeUInt32BE(totalBytes(sealed));
    const index = { start: sizeBytes + totalBytes(sealed), entries: this.entries };
    return { pieces: [size, ...sealed, ...this.#pieces, ...sealed, size], index };
  }
}

/** Returns undefined if the bytes are damaged. `isInPlace` overwrites them. */
export function openBlock(
  key: FileKey,
  { name, at }: Pick<PackEntry, 'name' | 'at'>,
  sealed: Uint8Array,
  isInPlace = false,
) {
  return key.open(sealed, at + 1, encodeBlockName(name), isInPlace);
}

/** A pack of this size that can be read in ranges. A missing file gives no bytes. */
export type PackFile = {
  readonly key: FileKey;
  readonly bytes: number;
  readonly read: (from: number, to: number, options: GetOptions) => Promise<Uint8Array>;
};

/** Resolves with undefined if that copy of the index is damaged. */
export async function readIndex(pack: PackFile, end: 'first' | 'last', options: CallOptions) {
  const readEnd = (bytes: number) =>
    end === 'first' ? pack.read(0, bytes, options) : pack.read(Math.max(0, pack.bytes - bytes), pack.bytes, options);
  let edge = await readEnd(firstReadBytes);
  if (edge.byteLength < sizeBytes) return undefined;
  const start = sizeBytes + asBuffer(edge).readUInt32BE(end === 'first' ? 0 : edge.byteLength - sizeBytes);
  if (start > pack.bytes) return undefined;
  if (start > edge.byteLength) edge = await readEnd(start);
  const sealed = end === 'first' ? edge.subarray(sizeBytes, start) : edge.subarray(-start, -sizeBytes);
  const plain = pack.key.open(sealed, 0, indexLabel);
  return plain && ({ start, entries: decodeEntries(plain) } satisfies PackIndex);
}

function decodeEntries(plain: Uint8Array): PackEntry[] {
  const entries: PackEntry[] = [];
  for (let [from, at] = [0, 0]; from < plain.byteLength; from += entryBytes) {
    const bytes = asBuffer(plain).readUInt32BE(from + blockNameBytes);
    entries.push({ name: decodeBlockName(plain.subarray(from, from + blockNameBytes)), at, bytes });
    at += bytes;
  }
  return entries;
}
