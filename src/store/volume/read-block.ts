/**
 * Reads and verifies blocks. Data for users is checked against chunk checksums. Blocks for repair, scrubs and copies
 * are also checked against their name.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { digestBytes } from '../../base/hash/hash.ts';
import { give } from '../../base/memory/block-memory.ts';
import { addressKey, type BlockAddress } from '../../contracts/storage/block-address.ts';
import {
  type BlockChecksums,
  castagnoliMatches,
  chunkBytes,
  chunkSpan,
  chunksMatch,
  decodeHeader,
  findChunkDamage,
  findDamage,
  findMisplacement,
  isProven,
  payloadOf,
  type SealedBlock,
  type StoredHeader,
  sealStored,
  storedBytesOf,
  storedHeaderBytes,
  wrongBytes,
} from './stored-form.ts';
import type { ReadOptions, Volume } from './volume.ts';

/** The part of a volume that reading needs. */
export type BlockSource = Pick<Volume, 'id' | 'read' | 'reportDamage' | 'pageCache'>;

/** Reports the damage to the volume, and returns the error for the reader. */
export function damaged(volume: ExpectedRange['volume'], address: BlockAddress, why: string): CopysetError {
  volume.reportDamage?.(address, { isWrong: why === wrongBytes });
  return new CopysetError('block.damaged', `block ${address.name} on volume ${volume.id}: ${why}`);
}

/** Returns the payload of a whole block, verified against its name. Rejects with `block.missing` or `block.damaged`. */
export function readWholeBlock(
  volume: BlockSource,
  address: BlockAddress,
  options: CallOptions = {},
): Promise<Uint8Array> {
  return readWhole(volume, address, { ...options, findWrong: findDamage }).then(payloadOf);
}

/** Works like `readWholeBlock`, but returns the copy or fragment in the form in which another volume can store it. */
export async function readSealed(
  volume: BlockSource,
  address: BlockAddress,
  options: CallOptions = {},
): Promise<SealedBlock> {
  const stored = await readWhole(volume, address, { ...options, findWrong: findDamage });
  return sealStored(stored, decodeHeader(stored) as StoredHeader);
}

/**
 * Returns the payload of a whole block, verified by chunk checksums. Rejects with `block.missing` or `block.damaged`.
 */
export function readBlockChunks(
  volume: BlockSource,
  address: BlockAddress,
  options: ReadOptions = {},
): Promise<Uint8Array> {
  return readStored(volume, address, options).then(payloadOf);
}

/** Works like `readBlockChunks`, but returns the whole stored form. */
export function readStored(volume: BlockSource, address: BlockAddress, options: ReadOptions): Promise<Uint8Array> {
  return readWhole(volume, address, { ...options, findWrong: findChunkDamage });
}

async function readWhole(
  volume: BlockSource,
  address: BlockAddress,
  { findWrong, ...options }: ReadOptions & { readonly findWrong: typeof findDamage },
): Promise<Uint8Array> {
  const stored = await volume.read(address, undefined, options);
  const damage = findWrong(stored, { address, volumeId: volume.id });
  if (damage === undefined) return stored;
  give(stored);
  throw damaged(volume, address, damage);
}

export type RangeOptions = CallOptions & {
  /** The size of the whole block, according to its reference. */
  readonly payloadBytes: number;
  readonly checksums?: RecentChecksums;
};

/** Returns payload bytes [from, to), verified by chunk checksums. Rejects with `block.missing` or `block.damaged`. */
export async function readBlockRange(
  volume: BlockSource,
  address: BlockAddress,
  range: { readonly from: number; readonly to: number },
  options: RangeOptions,
): Promise<Uint8Array> {
  const { payloadBytes } = options;
  const span = chunkSpan(payloadBytes, range.from, range.to);
  const reading = volume.read(address, span.data, options);
  return verifyRead(reading, { volume, address, range, payloadBytes, span }, options).catch((error: unknown) => {
    reading.then(give, () => undefined); // The caller gets the first error.
    throw error;
  });
}

async function verifyRead(
  reading: Promise<Uint8Array>,
  { volume, address, range, payloadBytes, span }: ExpectedRange & { readonly volume: BlockSource },
  options: RangeOptions,
): Promise<Uint8Array> {
  const { checksums = new RecentChecksums() } = options;
  const [known, data] = await Promise.all([checksums.read(volume, address, options), reading]);
  throwIfAborted(options.signal);
  const tableAt = storedHeaderBytes + payloadBytes;
  const verify = ({ header: head, table: wholeTable }: BlockChecksums, source: ExpectedRange['volume']) => {
    const table = wholeTable.subarray(span.table.from - tableAt, span.table.to - tableAt);
    return verifiedRange({ head, data, table }, { volume: source, address, range, payloadBytes, span });
  };
  if (address.fragment === 0) return verify(known, volume);
  try {
    return verify(known, { id: volume.id });
  } catch (error) {
    if (!isCopysetError(error, 'block.damaged')) throw error;
    // The remembered checksums may be those of a wrong fragment that was replaced, so no damage was reported yet.
    checksums.forget(volume, address);
    return verify(await checksums.read(volume, address, options), volume);
  }
}

/** How many copies are remembered. With 8 MiB blocks, their checksums take 2 MiB of memory. */
const maxRecent = 2048;

/**
 * Remembers the checksums of copies that were read recently. Reading another range of such a copy takes one request to
 * the volume instead of three.
 */
export class RecentChecksums {
  /** The checksums by volume and address, with the most recently used entry last. */
  readonly #copies = new BoundedMap<string, BlockChecksums>(maxRecent);

  async read(
    volume: BlockSource,
    address: BlockAddress,
    { payloadBytes, signal }: RangeOptions,
  ): Promise<BlockChecksums> {
    const key = volume.id + addressKey(address);
    const known = this.#copies.get(key);
    if (known !== undefined) {
      this.#copies.set(key, known);
      return known;
    }
    const [header, end] = await Promise.all([
      volume.read(address, { from: 0, to: storedHeaderBytes }, { signal }),
      volume.read(address, { from: storedHeaderBytes + payloadBytes, to: storedBytesOf(payloadBytes) }, { signal }),
    ]);
    const read = { header, table: end.subarray(0, -digestBytes) };
    if (isProven(read, end.subarray(-digestBytes), address.name)) this.#copies.set(key, read);
    return read;
  }

  forget(volume: BlockSource, address: BlockAddress): void {
    this.#copies.delete(volume.id + addressKey(address));
  }
}

/** The parts that are read for a range: header, chunks and their checksums. */
type RangeBuffers = { readonly head: Uint8Array; readonly data: Uint8Array; readonly table: Uint8Array };

type ExpectedRange = {
  readonly volume: Pick<BlockSource, 'id' | 'reportDamage'>;
  readonly address: BlockAddress;
  readonly range: { readonly from: number; readonly to: number };
  readonly payloadBytes: number;
  readonly span: ReturnType<typeof chunkSpan>;
};

/** Returns the range within `data`. Throws `block.damaged` unless everything matches, or `format.unknown_version`. */
function verifiedRange({ head, data, table }: RangeBuffers, expected: ExpectedRange): Uint8Array {
  const { volume, address, range, span } = expected;
  const matches = verifyHeader(head, expected).isCastagnoli ? castagnoliMatches : chunksMatch;
  if (data.byteLength !== span.data.to - span.data.from || !matches(data, table)) {
    throw damaged(volume, address, `chunks from ${span.firstChunk} do not match their checksums`);
  }
  const start = range.from - span.firstChunk * chunkBytes;
  return data.subarray(start, start + range.to - range.from);
}

function verifyHeader(
  head: Uint8Array,
  { volume, address, payloadBytes }: Pick<ExpectedRange, 'volume' | 'address' | 'payloadBytes'>,
): StoredHeader {
  const header = decodeHeader(head);
  if (header === undefined) throw damaged(volume, address, 'its header is damaged');
  const misplaced = findMisplacement(header, { address, volumeId: volume.id });
  if (misplaced !== undefined) throw damaged(volume, address, misplaced);
  if (header.payloadBytes !== payloadBytes)
    throw damaged(volume, address, `it holds ${header.payloadBytes} bytes, not ${payloadBytes}`);
  return header;
}

/** Bytes [from, to) of a block of `of` bytes. */
type Range = { readonly from: number; readonly to: number; readonly of: number };

/**
 * Loads a range into the page cache, with the header and the checksums that are needed to verify it. Resolves with
 * false if the volume cannot do that.
 */
export async function loadBlockRange(
  { pageCache }: BlockSource,
  address: BlockAddress,
  range: Range,
  options: CallOptions = {},
): Promise<boolean> {
  const load = pageCache?.load?.bind(pageCache);
  if (load === undefined) return false;
  const { data, table } = chunkSpan(range.of, range.from, range.to);
  const [hasStart, hasEnd] = [data.from === storedHeaderBytes, data.to === storedHeaderBytes + range.of];
  const spans = [
    ...(hasStart ? [] : [{ from: 0, to: storedHeaderBytes }]),
    ...(hasEnd ? [] : [table]),
    { from: hasStart ? 0 : data.from, to: hasEnd ? table.to : data.to },
  ];
  return (await Promise.all(spans.map((span) => load(address, span, options)))).every(Boolean);
}

/** This buffer lies outside the heap, because the kernel writes to it. */
const headerNow = Buffer.allocUnsafeSlow(storedHeaderBytes);

/**
 * Checks the header of a copy, and returns the checksums of the chunks that cover the range. Returns undefined if these
 * are not in the page cache, or are not CRC-32. Throws `block.damaged` or `format.unknown_version`.
 */
export function readTableNow(volume: BlockSource, address: BlockAddress, range: Range): Uint8Array | undefined {
  if (!volume.pageCache?.readNow(address, 0, headerNow)) return undefined;
  if (verifyHeader(headerNow, { volume, address, payloadBytes: range.of }).isCastagnoli) return undefined;
  const { from, to } = chunkSpan(range.of, range.from, range.to).table;
  const table = new Uint8Array(new ArrayBuffer(to - from));
  return volume.pageCache.readNow(address, from, table) ? table : undefined;
}
