/**
 * An index of the newest frame of each address, in address order. It has one sorted buffer per partition and takes 64
 * bytes per block. On average, an insertion moves half of a partition's buffer, which is 32 KiB in a volume with a
 * million blocks.
 */
import { assert } from '../../../base/assert.ts';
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

type Partition = { bytes: Buffer; end: number };

const smallestCapacity = 16;

export class BlockIndex {
  readonly #partitions: readonly Partition[];

  /** Builds the index from the records of all segments, which may come in any order. */
  constructor(lists: readonly Buffer[] = []) {
    const groups = groupByPartition(lists);
    this.#partitions = groups.map(foldRecords).map((bytes) => ({ bytes, end: bytes.byteLength }));
  }

  get(address: Uint8Array): IndexRecord | undefined {
    const partition = this.#partitions[partitionAt(address)] as Partition;
    const at = search(partition, address);
    return at < 0 ? undefined : readRecord(partition.bytes, at);
  }

  set(record: IndexRecord): void {
    const partition = this.#partitions[partitionAt(record.address)] as Partition;
    const found = search(partition, record.address);
    const at = found < 0 ? ~found : found;
    if (found < 0) makeRoom(partition, at);
    writeRecord(partition.bytes, at, record);
  }

  delete(address: Uint8Array): void {
    const partition = this.#partitions[partitionAt(address)] as Partition;
    const at = search(partition, address);
    if (at < 0) return;
    partition.bytes.copyWithin(at, at + recordBytes, partition.end);
    partition.end -= recordBytes;
  }

  /**
   * Yields the records of one or all partitions in ascending order, starting after `after`. The index must not change
   * during the iteration.
   */
  *ascending(query: { readonly after?: Uint8Array | undefined; readonly partition?: number | undefined } = {}) {
    const { after } = query;
    const first = query.partition ?? (after === undefined ? 0 : partitionAt(after));
    const last = query.partition ?? partitionCount - 1;
    for (let number = first; number <= last; number++)
      yield* recordsAfter(this.#partitions[number] as Partition, after);
  }

  /** Calls `visit` with the position of every record. Faster than `ascending`. */
  forEach(visit: (bytes: Buffer, at: number) => void): void {
    for (const { bytes, end } of this.#partitions) {
      for (let at = 0; at < end; at += recordBytes) visit(bytes, at);
    }
  }
}

function* recordsAfter(partition: Partition, after: Uint8Array | undefined): Iterable<IndexRecord> {
  const found = after === undefined ? ~0 : search(partition, after);
  for (let at = found < 0 ? ~found : found + recordBytes; at < partition.end; at += recordBytes)
    yield readRecord(partition.bytes, at);
}

/**
 * Returns the offset of this address's record. If there is none, returns `~offset` (negative) of the insertion point.
 */
function search({ bytes, end }: Partition, address: Uint8Array): number {
  let [low, high] = [0, end / recordBytes];
  while (low < high) {
    const middle = (low + high) >> 1;
    const at = middle * recordBytes;
    // Addresses usually differ in their first bytes, so a loop is faster than Buffer.compare.
    let order = 0;
    for (let byte = 0; order === 0 && byte < blockAddressBytes; byte++)
      order = (bytes[at + byte] as number) - (address[byte] as number);
    if (order === 0) return at;
    if (order < 0) low = middle + 1;
    else high = middle;
  }
  return ~(low * recordBytes);
}

function makeRoom(partition: Partition, at: number): void {
  if (partition.end + recordBytes > partition.bytes.byteLength) grow(partition);
  partition.bytes.copyWithin(at + recordBytes, at, partition.end);
  partition.end += recordBytes;
}

function grow(partition: Partition): void {
  const capacity = Math.max(smallestCapacity, Math.ceil((partition.end / recordBytes) * 1.25));
  const grown = Buffer.allocUnsafeSlow(capacity * recordBytes);
  partition.bytes.copy(grown, 0, 0, partition.end);
  partition.bytes = grown;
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
function foldRecords(records: Buffer): Buffer {
  if (records.byteLength === 0) return records;
  const order = sortedOrder(records);
  const folded = Buffer.allocUnsafeSlow(records.byteLength);
  let end = 0;
  let stale = 0;
  order.forEach((index, position) => {
    const at = index * recordBytes;
    const isPut = isPutAt(records, at);
    if (hasSuccessor(records, order, position)) {
      stale += isPut ? 1 : 0;
      return;
    }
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
 * faster than sorting records, so the records are first sorted by 32 bits of their address. Only ties are then compared
 * in full.
 */
function sortedOrder(records: Buffer): Uint32Array {
  const count = records.byteLength / recordBytes;
  assert(count <= 2 ** 21, `${count} records in one partition are numbered exactly`);
  const keys = new Float64Array(count);
  for (let index = 0; index < count; index++)
    keys[index] = records.readUInt32BE(index * recordBytes + 1) * count + index;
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
