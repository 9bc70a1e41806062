/**
 * An index of the newest frame of each address, in address order. It takes 64 bytes per block. Each partition has a
 * list of sorted buffers, the *leaves*. A full leaf is split, so an insertion moves at most 64 KiB. That matters in a
 * large site, where a disk has all its blocks in a few partitions.
 */
import { blockAddressBytes } from '../../../base/block-address.ts';
import { partitionCount } from '../../../base/block-name.ts';
import {
  type IndexRecord,
  isPutAt,
  maxStale,
  readRecord,
  recordBytes,
  segmentAt,
  sequenceAt,
  writeRecord,
  writeStale,
} from './format.ts';

/** The records are in `bytes`, up to the offset `end`. */
type Leaf = { bytes: Buffer; end: number };

/** The leaves of a partition, in address order. There is at least one, and only a single leaf can be empty. */
type Partition = Leaf[];

/** What the records said about the past when the index was built. All numbers are sequence numbers. */
type History = {
  lastSequence: number;
  readonly stalePuts: number[];
  /** For each of `stalePuts`, the next frame of its address. */
  readonly supersededBy: number[];
};

const smallestCapacity = 16;
const noRecords = Buffer.alloc(0);

export class BlockIndex {
  readonly history: History = { lastSequence: 0, stalePuts: [], supersededBy: [] };
  readonly #partitions: readonly Partition[];
  readonly #leafBytes: number;

  /** Builds the index from the records of all segments, which may come in any order. */
  constructor(lists: readonly Buffer[] = [], recordsPerLeaf = 1024) {
    this.#leafBytes = recordsPerLeaf * recordBytes;
    this.#partitions = groupByPartition(lists).map((records) =>
      cutIntoLeaves(foldRecords(records, this.history), this.#leafBytes),
    );
  }

  get(address: Uint8Array): IndexRecord | undefined {
    const leaves = this.#partitions[partitionAt(address)] as Partition;
    const leaf = leaves[findLeaf(leaves, address)] as Leaf;
    const at = search(leaf, address);
    return at < 0 ? undefined : readRecord(leaf.bytes, at);
  }

  set(record: IndexRecord): void {
    const leaves = this.#partitions[partitionAt(record.address)] as Partition;
    const number = findLeaf(leaves, record.address);
    const leaf = leaves[number] as Leaf;
    const found = search(leaf, record.address);
    const at = found < 0 ? ~found : found;
    if (found < 0) makeRoom(leaf, at);
    writeRecord(leaf.bytes, at, record);
    if (leaf.end <= this.#leafBytes) return;
    const halfBytes = Math.ceil(leaf.end / recordBytes / 2) * recordBytes;
    leaves.splice(number, 1, ...cutIntoLeaves(leaf.bytes.subarray(0, leaf.end), halfBytes));
  }

  delete(address: Uint8Array): void {
    const leaves = this.#partitions[partitionAt(address)] as Partition;
    const number = findLeaf(leaves, address);
    const leaf = leaves[number] as Leaf;
    const at = search(leaf, address);
    if (at < 0) return;
    leaf.bytes.copyWithin(at, at + recordBytes, leaf.end);
    leaf.end -= recordBytes;
    if (leaf.end === 0 && leaves.length > 1) leaves.splice(number, 1);
  }

  /**
   * Yields the records of one or all partitions in ascending order, starting after `after`. The index must not change
   * during the iteration.
   */
  *ascending(query: { readonly after?: Uint8Array | undefined; readonly partition?: number | undefined } = {}) {
    const { after } = query;
    const first = query.partition ?? (after === undefined ? 0 : partitionAt(after));
    const last = query.partition ?? partitionCount - 1;
    for (let partition = first; partition <= last; partition++) {
      const leaves = this.#partitions[partition] as Partition;
      // A disk of a large site has only a few partitions.
      if (leaves.length === 1 && leaves[0]?.end === 0) continue;
      for (let number = after === undefined ? 0 : findLeaf(leaves, after); number < leaves.length; number++)
        yield* recordsAfter(leaves[number] as Leaf, after);
    }
  }

  /** Calls `visit` with the position of every record. Faster than `ascending`. */
  forEach(visit: (bytes: Buffer, at: number) => void): void {
    for (const leaves of this.#partitions) {
      for (const { bytes, end } of leaves) for (let at = 0; at < end; at += recordBytes) visit(bytes, at);
    }
  }
}

function* recordsAfter(leaf: Leaf, after: Uint8Array | undefined): Iterable<IndexRecord> {
  const found = after === undefined ? ~0 : search(leaf, after);
  for (let at = found < 0 ? ~found : found + recordBytes; at < leaf.end; at += recordBytes)
    yield readRecord(leaf.bytes, at);
}

/** Returns the number of the last leaf that begins at or before the address, or 0 if there is none. */
function findLeaf(leaves: Partition, address: Uint8Array): number {
  let [low, high] = [0, leaves.length - 1];
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if (compareWithAddress((leaves[middle] as Leaf).bytes, 0, address) <= 0) low = middle;
    else high = middle - 1;
  }
  return low;
}

/**
 * Returns the offset of this address's record. If there is none, returns `~offset` (negative) of the insertion point.
 */
function search({ bytes, end }: Leaf, address: Uint8Array): number {
  let [low, high] = [0, end / recordBytes];
  while (low < high) {
    const middle = (low + high) >> 1;
    const at = middle * recordBytes;
    const order = compareWithAddress(bytes, at, address);
    if (order === 0) return at;
    if (order < 0) low = middle + 1;
    else high = middle;
  }
  return ~(low * recordBytes);
}

/** Addresses usually differ in their first bytes, so a loop is faster than Buffer.compare. */
function compareWithAddress(bytes: Buffer, at: number, address: Uint8Array): number {
  let order = 0;
  for (let byte = 0; order === 0 && byte < blockAddressBytes; byte++)
    order = (bytes[at + byte] as number) - (address[byte] as number);
  return order;
}

function makeRoom(leaf: Leaf, at: number): void {
  if (leaf.end + recordBytes > leaf.bytes.byteLength) grow(leaf);
  leaf.bytes.copyWithin(at + recordBytes, at, leaf.end);
  leaf.end += recordBytes;
}

function grow(leaf: Leaf): void {
  const capacity = Math.max(smallestCapacity, Math.ceil((leaf.end / recordBytes) * 1.25));
  const grown = Buffer.allocUnsafeSlow(capacity * recordBytes);
  leaf.bytes.copy(grown, 0, 0, leaf.end);
  leaf.bytes = grown;
}

/** Each leaf gets a copy of its records, because a view would keep the whole buffer in memory. */
function cutIntoLeaves(sorted: Buffer, leafBytes: number): Leaf[] {
  if (sorted.byteLength === 0) return [{ bytes: noRecords, end: 0 }];
  return Array.from({ length: Math.ceil(sorted.byteLength / leafBytes) }, (_, number) => {
    const from = number * leafBytes;
    const bytes = Buffer.allocUnsafeSlow(Math.min(leafBytes, sorted.byteLength - from));
    return { bytes, end: sorted.copy(bytes, 0, from) };
  });
}

/** Returns the partition (0 to 1023) of the encoded address at offset `at`, which is the address's first ten bits. */
export function partitionAt(bytes: Uint8Array, at = 0): number {
  return ((bytes[at] as number) << 2) | ((bytes[at + 1] as number) >> 6);
}

/** Groups the records into one buffer per partition. */
function groupByPartition(lists: readonly Buffer[]): Buffer[] {
  const counts = new Uint32Array(partitionCount);
  forEachRecord(lists, (bytes, at) => {
    counts[partitionAt(bytes, at)] = (counts[partitionAt(bytes, at)] as number) + 1;
  });
  const groups = Array.from(counts, (count) => Buffer.allocUnsafeSlow(count * recordBytes));
  const filled = new Uint32Array(partitionCount);
  forEachRecord(lists, (bytes, at) => {
    const partition = partitionAt(bytes, at);
    const to = filled[partition] as number;
    bytes.copy(groups[partition] as Buffer, to, at, at + recordBytes);
    filled[partition] = to + recordBytes;
  });
  return groups;
}

function forEachRecord(lists: readonly Buffer[], visit: (bytes: Buffer, at: number) => void): void {
  for (const bytes of lists) for (let at = 0; at < bytes.byteLength; at += recordBytes) visit(bytes, at);
}

/**
 * Returns the newest record of each address in ascending order, each with the number of older puts of that address. All
 * `records` must belong to one partition. Tombstones without older puts are omitted.
 */
function foldRecords(records: Buffer, history: History): Buffer {
  if (records.byteLength === 0) return records;
  const order = sortedOrder(records);
  const folded = Buffer.allocUnsafeSlow(records.byteLength);
  let end = 0;
  let stale = 0;
  order.forEach((index, position) => {
    const at = index * recordBytes;
    const isPut = isPutAt(records, at);
    if (hasSuccessor(records, order, position)) {
      if (!isPut) return;
      stale += 1;
      history.stalePuts.push(sequenceAt(records, at));
      history.supersededBy.push(sequenceAt(records, (order[position + 1] as number) * recordBytes));
      return;
    }
    history.lastSequence = Math.max(history.lastSequence, sequenceAt(records, at));
    if (isPut || stale > 0) {
      records.copy(folded, end, at, at + recordBytes);
      writeStale(folded, end, Math.min(stale, maxStale));
      end += recordBytes;
    }
    stale = 0;
  });
  return folded.subarray(0, end);
}

/** Whether a newer record of the same address exists; usually comparing four bytes is enough. */
function hasSuccessor(records: Buffer, order: Uint32Array, position: number): boolean {
  const next = order[position + 1];
  if (next === undefined) return false;
  const [at, nextAt] = [(order[position] as number) * recordBytes, next * recordBytes];
  if (records.readUInt32BE(at + 1) !== records.readUInt32BE(nextAt + 1)) return false;
  return compareAddressesAt(records, at, nextAt) === 0;
}

/**
 * Returns the indexes of the records, sorted by address and then from oldest to newest. Sorting numbers is many times
 * faster than sorting records, so the records are first sorted by up to 32 bits of their address. Only ties are then
 * compared in full.
 */
function sortedOrder(records: Buffer): Uint32Array {
  const count = records.byteLength / recordBytes;
  // A key has 53 exact bits, which the address must share with the index.
  const droppedBits = Math.max(0, Math.ceil(Math.log2(count)) + 32 - 53);
  const keys = new Float64Array(count);
  for (let index = 0; index < count; index++)
    keys[index] = (records.readUInt32BE(index * recordBytes + 1) >>> droppedBits) * count + index;
  keys.sort();
  const order = Uint32Array.from(keys, (key) => key % count);
  for (let from = 0, to = 0; from < count; from = to) {
    const prefix = Math.floor((keys[from] as number) / count);
    while (to < count && Math.floor((keys[to] as number) / count) === prefix) to++;
    if (to - from > 1) order.subarray(from, to).sort((left, right) => compareRecords(records, left, right));
  }
  return order;
}

/**
 * Orders records by address and age. Records with equal sequence numbers are copies of one frame that an interrupted
 * compaction left behind. They are ordered by segment, so that the same copy always wins.
 */
function compareRecords(records: Buffer, leftIndex: number, rightIndex: number): number {
  const [left, right] = [leftIndex * recordBytes, rightIndex * recordBytes];
  return (
    compareAddressesAt(records, left, right) ||
    sequenceAt(records, left) - sequenceAt(records, right) ||
    Number(isPutAt(records, left)) - Number(isPutAt(records, right)) ||
    segmentAt(records, left) - segmentAt(records, right)
  );
}

function compareAddressesAt(records: Buffer, left: number, right: number): number {
  return records.compare(records, right, right + blockAddressBytes, left, left + blockAddressBytes);
}
