/**
 * Builds an index from records that come in any order, with a radix sort that needs hardly any extra memory. Records
 * are collected in one *bin* per partition. A bin that is too large to be sorted in one step is divided by the next hex
 * digit of the addresses. The pages that a bin gives up are used again, and finally become the leaves of the index.
 */
import { blockAddressBytes } from '../../../contracts/storage/block-address.ts';
import { BlockIndex, defaultRecordsPerLeaf, type History, type Leaf, partitionAt, shrink } from './block-index.ts';
import { isPutAt, maxStale, recordBytes, segmentAt, sequenceAt, writeStale } from './format.ts';
import { recordsPerCheck, type Work } from './index-steps.ts';

/** `words` is the memory of `bytes`. Copying a record by words is several times faster than `Buffer.copy`. */
type Page = Leaf & { readonly words: Int32Array };
type Bin = Page[];

const wordBytes = Int32Array.BYTES_PER_ELEMENT;
const recordWords = recordBytes / wordBytes;
const maxSortedPages = 8;
/** The addresses of a partition have this many leading hex digits in common. */
const partitionDigits = 2;

export class IndexBuilder {
  readonly #recordsPerLeaf: number;
  readonly #pageBytes: number;
  readonly #bins: (Bin | undefined)[] = [];
  readonly #partitions: Leaf[][] = [];
  readonly #freePages: Page[] = [];
  readonly #history: History = { lastSequence: 0, stalePuts: [] };
  #scratch = newPage(0);

  constructor(recordsPerLeaf = defaultRecordsPerLeaf) {
    this.#recordsPerLeaf = recordsPerLeaf;
    this.#pageBytes = recordsPerLeaf * recordBytes;
  }

  /** Copies the records. */
  *add(records: Buffer): Work {
    const partBytes = recordsPerCheck * recordBytes;
    for (let from = 0; from < records.byteLength; from += partBytes) {
      const bytes = records.subarray(from, from + partBytes);
      yield this.#distribute(this.#join([{ bytes, end: bytes.byteLength }]), this.#bins, partitionAt);
    }
  }

  /** Call this once, after the last `add`. */
  *sort(): Work {
    for (const [partition, bin] of this.#bins.entries()) {
      if (bin === undefined) continue;
      const sorted: Bin = [];
      yield* this.#sortBin(bin, partitionDigits, sorted);
      this.#partitions[partition] = sorted.map((page) => this.#leafOf(page));
    }
  }

  /** Call this once, after `sort`. */
  index(): BlockIndex {
    return new BlockIndex(this.#recordsPerLeaf, { partitions: this.#partitions, history: this.#history });
  }

  #leafOf(page: Page): Leaf {
    const leaf = { bytes: page.bytes, end: page.end };
    shrink(leaf);
    if (leaf.bytes !== page.bytes) this.#release(page);
    return leaf;
  }

  /** Empties a bin, whose addresses have `digits` leading hex digits in common, into `sorted`. */
  *#sortBin(bin: Bin, digits: number, sorted: Bin): Work {
    const byte = digits >> 1;
    if (bin.length <= maxSortedPages || byte === blockAddressBytes) {
      const all = this.#join(bin);
      for (const page of bin.splice(0)) this.#release(page);
      this.#fold(all, Math.min(byte, blockAddressBytes - wordBytes), sorted);
      yield all.end / recordBytes;
      return;
    }
    const shift = digits % 2 === 0 ? 4 : 0;
    const digitAt = (bytes: Buffer, at: number) => ((bytes[at + byte] as number) >> shift) & 0xf;
    const parts: (Bin | undefined)[] = [];
    for (const page of bin.splice(0)) {
      yield this.#distribute(page, parts, digitAt);
      this.#release(page);
    }
    for (const part of parts) if (part !== undefined) yield* this.#sortBin(part, digits + 1, sorted);
  }

  /** Returns the number of records. */
  #distribute(page: Page, bins: (Bin | undefined)[], binAt: (bytes: Buffer, at: number) => number): number {
    for (let at = 0; at < page.end; at += recordBytes) {
      const number = binAt(page.bytes, at);
      bins[number] ??= [];
      this.#append(bins[number], page, at);
    }
    return page.end / recordBytes;
  }

  /**
   * Appends the newest record of each address to `sorted`, in ascending order and with the number of its older puts.
   * Tombstones without older puts are omitted. The addresses do not differ before the offset `keyAt`.
   */
  #fold(page: Page, keyAt: number, sorted: Bin): void {
    const { bytes } = page;
    const offsets = sortedOffsets(page, keyAt);
    const stalePuts: number[] = [];
    let stale = 0;
    for (let rank = 0; rank < offsets.length; rank++) {
      const at = offsets[rank] as number;
      const nextAt = offsets[rank + 1];
      const isPut = isPutAt(bytes, at);
      if (nextAt === undefined || compareAddressesAt(bytes, at, nextAt) !== 0) {
        this.#history.lastSequence = Math.max(this.#history.lastSequence, sequenceAt(bytes, at));
        writeStale(bytes, at, Math.min(stale, maxStale));
        if (isPut || stale > 0) this.#append(sorted, page, at);
        stale = 0;
      } else if (isPut) {
        stale += 1;
        stalePuts.push(sequenceAt(bytes, at), sequenceAt(bytes, nextAt));
      }
    }
    if (stalePuts.length > 0) this.#history.stalePuts.push(Float64Array.from(stalePuts));
  }

  #append(bin: Bin, { words }: Page, at: number): void {
    const last = bin.at(-1);
    const page = last !== undefined && last.end < last.bytes.length ? last : this.#extend(bin);
    const from = at / wordBytes;
    const to = page.end / wordBytes;
    for (let word = 0; word < recordWords; word++) page.words[to + word] = words[from + word] as number;
    page.end += recordBytes;
  }

  /** The first page of a bin begins small and grows, so that a small volume takes little memory. */
  #extend(bin: Bin): Page {
    const lastBytes = bin.at(-1)?.end ?? 0;
    const page = this.#freePages.pop() ?? newPage(Math.min(this.#pageBytes, Math.max(recordBytes, 4 * lastBytes)));
    const outgrown = lastBytes < this.#pageBytes ? bin.pop() : undefined;
    page.end = outgrown?.bytes.copy(page.bytes) ?? 0;
    bin.push(page);
    return page;
  }

  #release(page: Page): void {
    if (page.bytes.byteLength === this.#pageBytes) this.#freePages.push(page);
  }

  /** Returns a copy of the records, which is valid until the next call. */
  #join(parts: readonly Leaf[]): Page {
    const totalBytes = parts.reduce((sum, { end }) => sum + end, 0);
    if (totalBytes > this.#scratch.bytes.byteLength) this.#scratch = newPage(2 * totalBytes);
    const joined = this.#scratch;
    joined.end = 0;
    for (const { bytes, end } of parts) joined.end += bytes.copy(joined.bytes, joined.end, 0, end);
    return joined;
  }
}

function newPage(size: number): Page {
  const bytes = Buffer.allocUnsafeSlow(size);
  return { bytes, end: 0, words: new Int32Array(bytes.buffer, bytes.byteOffset, size / wordBytes) };
}

/**
 * Returns the offsets of the records, sorted by address and then from oldest to newest. Sorting numbers is many times
 * faster than sorting records, so the records are first sorted by the 24 bits at `keyAt`. Only ties are then compared
 * in full.
 */
function sortedOffsets({ bytes, end }: Page, keyAt: number): Uint32Array {
  const count = end / recordBytes;
  const keys = new Float64Array(count);
  for (let index = 0; index < count; index++)
    keys[index] = (bytes.readUInt32BE(index * recordBytes + keyAt) >>> 8) * count + index;
  keys.sort();
  const offsets = new Uint32Array(count);
  for (let from = 0, to = 0; from < count; from = to) {
    const lowest = Math.floor((keys[from] as number) / count) * count;
    for (; to < count && (keys[to] as number) < lowest + count; to++)
      offsets[to] = ((keys[to] as number) - lowest) * recordBytes;
    if (to - from > 1) offsets.subarray(from, to).sort((left, right) => compareRecords(bytes, left, right));
  }
  return offsets;
}

/**
 * Orders records by address and age. Records with equal sequence numbers are copies of one frame that an interrupted
 * compaction left behind. They are ordered by segment, so that the same copy always wins.
 */
function compareRecords(records: Buffer, left: number, right: number): number {
  return (
    compareAddressesAt(records, left, right) ||
    sequenceAt(records, left) - sequenceAt(records, right) ||
    Number(isPutAt(records, left)) - Number(isPutAt(records, right)) ||
    segmentAt(records, left) - segmentAt(records, right)
  );
}

function compareAddressesAt(records: Buffer, left: number, right: number): number {
  let order = 0;
  for (let byte = 0; order === 0 && byte < blockAddressBytes; byte++)
    order = (records[left + byte] as number) - (records[right + byte] as number);
  return order;
}
