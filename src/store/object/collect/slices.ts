/**
 * One filter cannot hold the blocks of a large site, so garbage is collected in *slices*. A slice is a range of
 * partitions, and thereby of block names. The number of slices is a power of two, and is recorded in the catalog. It
 * only divides the work: passes over any ranges may overlap, so nodes need not agree on it.
 */
import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { type BlockName, partitionCount, partitionOf } from '../../../contracts/storage/block-name.ts';
import { keyOf, rangeOf, uint16Key } from '../../catalog/codec.ts';
import { slicesCodec, slicesKey } from '../../catalog/records/slices.ts';
import { asRead, type KeyRange, readRecord } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import type { PartitionRange } from '../../replica/inventory.ts';

export type Slice = PartitionRange;

export const allBlocks: Slice = { from: 0, to: partitionCount };

/** Returns slice number `index` of `count`. */
export function sliceOf(index: number, count: number): Slice {
  const partitions = partitionCount / count;
  assert(Number.isInteger(partitions) && index < count, 'slices consist of whole partitions');
  return { from: index * partitions, to: (index + 1) * partitions };
}

export function isInSlice({ from, to }: Slice, name: BlockName): boolean {
  const partition = partitionOf(name);
  return from <= partition && partition < to;
}

/** The part of all blocks that is in the slice, from 0 to 1. */
export function shareOf({ from, to }: Slice): number {
  return (to - from) / partitionCount;
}

/** The first two bytes of the first name in a partition. */
function firstPrefixOf(partition: number): number {
  return partition * (2 ** 16 / partitionCount);
}

/** The name depends only on where the slice begins, so the first half of a divided slice replaces its cursor. */
export function cursorNameOf({ from }: Slice): string {
  return from === 0 ? 'collector' : `collector ${firstPrefixOf(from).toString(16).padStart(4, '0')}`;
}

/** The keys of the slice's entries in the trash or in the repair queue. Both begin with the block's name. */
export function keysOf(kind: 'trash' | 'repair', { from, to }: Slice): KeyRange {
  const keyAt = (partition: number) =>
    partition === partitionCount ? rangeOf(kind).to : keyOf(kind, uint16Key(firstPrefixOf(partition)));
  return { from: keyAt(from), to: keyAt(to) };
}

export async function readSliceCount(kv: Kv, options: CallOptions = {}): Promise<number> {
  return (await readRecord(kv, slicesCodec, slicesKey, options))?.record.count ?? 1;
}

/** The lowest number of slices of which none has more than `maxBlocks`. */
export function slicesNeeded(blocks: number, maxBlocks: number): number {
  let count = 1;
  while (count < partitionCount && blocks / count > maxBlocks) count *= 2;
  return count;
}

/** The number never falls, because blocks also seem to become fewer while volumes are down. */
export async function raiseSliceCount(kv: Kv, count: number, options: CallOptions = {}): Promise<void> {
  const stored = await readRecord(kv, slicesCodec, slicesKey, options);
  if (count <= (stored?.record.count ?? 1)) return;
  const put = [{ key: slicesKey, value: slicesCodec.encode({ ...stored?.record, count }) }];
  await kv.commit({ expect: [asRead(slicesKey, stored)], put, isEssential: true }, options);
}
