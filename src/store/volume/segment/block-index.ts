/**
 * An index of the newest frame of each address, in address order. It takes 64 bytes per block. Each partition has a
 * list of sorted buffers, the *leaves*. A full leaf is split, so an insertion moves at most 64 KiB. That matters in a
 * large site, where a disk has all its blocks in a few partitions.
 */
import { blockAddressBytes } from '../../../contracts/storage/block-address.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import { type IndexRecord, readRecord, recordBytes, writeRecord } from './format.ts';

/** The records are in `bytes`, up to the offset `end`. */
export type Leaf = { bytes: Buffer; end: number };

/** The leaves of a partition, in address order. There is at least one, and only a single leaf can be empty. */
type Partition = Leaf[];

/** What the records said about the past when the index was built. All numbers are sequence numbers. */
export type History = {
  lastSequence: number;
  /** Each list has pairs: a put that is no longer live, and the next frame of its address. */
  readonly stalePuts: Float64Array[];
};

/** See index-builder.ts. */
type Built = { readonly partitions: readonly (Leaf[] | undefined)[]; readonly history: History };

export type IndexQuery = { readonly after?: Uint8Array | undefined; readonly partition?: number | undefined };

export const defaultRecordsPerLeaf = 1024;
const smallestCapacity = 16;
const noRecords = Buffer.alloc(0);

export class BlockIndex {
  readonly history: History;
  readonly #partitions: readonly Partition[];
  readonly #leafBytes: number;

  constructor(recordsPerLeaf = defaultRecordsPerLeaf, built?: Built) {
    this.history = built?.history ?? { lastSequence: 0, stalePuts: [] };
    this.#leafBytes = recordsPerLeaf * recordBytes;
    this.#partitions = Array.from({ length: partitionCount }, (_, partition) => {
      const leaves = built?.partitions[partition] ?? [];
      return leaves.length > 0 ? leaves : [{ bytes: noRecords, end: 0 }];
    });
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
    if (found < 0) openSlot(leaf, at);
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
    else shrink(leaf);
  }

  /**
   * Yields the records of one or all partitions in ascending order, starting after `after`, one leaf at a time. The
   * index may change between two of these *runs*, but a run is valid only until it does.
   */
  *runs(query: IndexQuery = {}): Iterable<Buffer> {
    let { after } = query;
    const first = query.partition ?? (after === undefined ? 0 : partitionAt(after));
    const last = query.partition ?? partitionCount - 1;
    for (let partition = first; partition <= last; partition++) {
      const leaves = this.#partitions[partition] as Partition;
      for (let run = runAfter(leaves, after); run !== undefined; run = runAfter(leaves, after)) {
        after = readRecord(run, run.byteLength - recordBytes).address;
        yield run;
      }
    }
  }
}

function runAfter(leaves: Partition, after: Uint8Array | undefined): Buffer | undefined {
  // A disk of a large site has only a few partitions.
  if (leaves[0]?.end === 0) return undefined;
  const number = after === undefined ? 0 : findLeaf(leaves, after);
  const [leaf, next] = [leaves[number] as Leaf, leaves[number + 1]];
  const found = after === undefined ? ~0 : search(leaf, after);
  const from = found < 0 ? ~found : found + recordBytes;
  return from < leaf.end ? leaf.bytes.subarray(from, leaf.end) : next?.bytes.subarray(0, next.end);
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

function openSlot(leaf: Leaf, at: number): void {
  if (leaf.end + recordBytes > leaf.bytes.byteLength) resize(leaf);
  leaf.bytes.copyWithin(at + recordBytes, at, leaf.end);
  leaf.end += recordBytes;
}

/** Gives back the memory of a leaf that is less than two thirds full. */
export function shrink(leaf: Leaf): void {
  if (leaf.bytes.byteLength > Math.max(smallestCapacity * recordBytes, 1.5 * leaf.end)) resize(leaf);
}

function resize(leaf: Leaf): void {
  const capacity = Math.max(smallestCapacity, Math.ceil((leaf.end / recordBytes) * 1.25));
  const resized = Buffer.allocUnsafeSlow(capacity * recordBytes);
  leaf.bytes.copy(resized, 0, 0, leaf.end);
  leaf.bytes = resized;
}

/** Each leaf gets a copy of its records, because a view would keep the whole buffer in memory. */
function cutIntoLeaves(sorted: Buffer, leafBytes: number): Leaf[] {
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
