/**
 * Says which bytes of a block each fragment has. This is a stored format: docs/formats/fragments.md.
 *
 * The fragments 0 to k-1 are consecutive parts of the block. The others have parity, followed by the checksum tables of
 * all data fragments, so that decoded bytes can be checked against checksums of the original bytes.
 */
import { assert } from '../../../base/assert.ts';
import { alignUp } from '../../../base/bytes.ts';
import { KiB, MiB } from '../../../base/units.ts';
import type { BlockAddress, ClassId } from '../../../contracts/storage/block-address.ts';
import type { ByteRange } from '../../../contracts/storage/byte-range.ts';
import { codeOfClass, type ErasureCode } from '../../../contracts/storage/erasure-code.ts';
import { tableBytesOf } from '../../volume/stored-form.ts';

export type CodedBlock = Pick<BlockAddress, 'name' | 'classId'>;

/** Memory is reserved for a block of this size if the real size is not known yet. */
export const usualBlockBytes = 8 * MiB;

/** A smaller block lies entirely in fragment 0, so that it is read from one volume. */
export const minCutBytes = 128 * KiB;

/** Returns the code of a class that is known to have one. */
export function codeOf(classId: ClassId): ErasureCode {
  const code = codeOfClass(classId);
  assert(code !== undefined, 'only a coded class has fragments');
  return code;
}

export function fragmentAddress({ name, classId }: CodedBlock, index: number): BlockAddress {
  return { name, classId, fragment: index + 1 };
}

/** Returns the numbers from `first` up to, but without, `end`. */
export function indexesBetween(first: number, end: number): number[] {
  const indexes: number[] = [];
  for (let index = first; index < end; index++) indexes.push(index);
  return indexes;
}

/** The length of the parity, and of the longest data fragment. */
export function parityBytes(code: ErasureCode, blockBytes: number): number {
  return blockBytes < minCutBytes ? blockBytes : alignUp(Math.ceil(blockBytes / code.data), 64);
}

/** The bytes [from, to) of the block that a data fragment has. They can be none. */
export function dataSpan(code: ErasureCode, blockBytes: number, index: number): Pick<ByteRange, 'from' | 'to'> {
  const length = parityBytes(code, blockBytes);
  return { from: Math.min(blockBytes, index * length), to: Math.min(blockBytes, (index + 1) * length) };
}

/** The size of a fragment's payload. */
export function fragmentBytes(code: ErasureCode, blockBytes: number, index: number): number {
  if (index >= code.data) return parityBytes(code, blockBytes) + tableOffset(code, blockBytes, code.data);
  const { from, to } = dataSpan(code, blockBytes, index);
  return to - from;
}

/** Where the checksums of a data fragment begin within the tables that follow the parity. */
export function tableOffset(code: ErasureCode, blockBytes: number, index: number): number {
  return indexesBetween(0, index).reduce((sum, each) => sum + tableBytesOf(fragmentBytes(code, blockBytes, each)), 0);
}

/** A range within the payload of one fragment. */
export type FragmentRange = ByteRange & { readonly index: number };

/** Returns the parts of the data fragments that make up a range of the block, in order. */
export function fragmentRanges(code: ErasureCode, { from, to, of }: ByteRange): FragmentRange[] {
  assert(0 <= from && from <= to && to <= of, 'a range lies inside its block');
  if (from === to) return [];
  const length = parityBytes(code, of);
  return indexesBetween(Math.floor(from / length), Math.ceil(to / length)).map((index) => ({
    index,
    from: Math.max(0, from - index * length),
    to: Math.min(length, to - index * length),
    of: fragmentBytes(code, of, index),
  }));
}

/** Cuts a range of the block where one data fragment ends and the next begins. */
export function cutAtFragments(code: ErasureCode, range: ByteRange): ByteRange[] {
  const length = parityBytes(code, range.of);
  return fragmentRanges(code, range).map(({ index, from, to }) => ({
    from: index * length + from,
    to: index * length + to,
    of: range.of,
  }));
}
