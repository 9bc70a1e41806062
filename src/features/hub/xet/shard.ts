/**
 * A shard says which chunks make up which files (huggingface.co/docs/xet/shard). It consists of records of 48 bytes:
 * a header, a section of files, and a section of xorbs. Each section ends with a record whose hash has all bits set.
 */

import { Steps } from '../../../base/async/steps.ts';
import { MiB } from '../../../base/units.ts';
import { maxFiles } from '../../../contracts/hub/documents.ts';
import type { BodySource } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import { ExactReader } from './exact-reader.ts';

/** Clients begin a new shard at 64 MiB, but they do not split the description of one file. */
export const maxShardBytes = 80 * MiB;
const maxXorbs = 100_000;
const recordBytes = 48;
const hashBytes = 32;
/** The header begins with the name of an application, which may be anything. */
const magic = Buffer.from('556967456a7b815783a5bdd95ccdd14aa9', 'hex');
const flag = { hasVerification: 2 ** 31, hasSha256: 2 ** 30 };

/** The chunks [first, end) of a xorb. `bytes` is their plain size. */
export type Term = { readonly xorb: string; readonly first: number; readonly end: number; readonly bytes: number };

export type ShardFile = {
  readonly sha256: string;
  readonly size: number;
  readonly termCount: number;
  /** The terms stay in their binary form, which needs the least memory. `termsOf` reads them. */
  readonly terms: Buffer;
};

export type Shard = {
  readonly files: readonly ShardFile[];
  /** The xorbs that the shard announces. Its files may also use those that other shards announce. */
  readonly xorbs: readonly string[];
  readonly bytes: number;
};

/** Rejects with `BadRequest` or `TooLarge`. The result holds on to at most `maxBytes` bytes of the source. */
export async function readShard(source: BodySource, maxBytes: number): Promise<Shard> {
  await using reader = new ExactReader(source, 'The shard');
  const sizeOf = (records: number) => {
    if (reader.position + records * recordBytes <= maxBytes) return records * recordBytes;
    throw hubError('BadRequest', `The shard describes more than fits into its ${maxBytes} bytes`);
  };
  const header = await reader.read(sizeOf(1));
  if (!header.subarray(hashBytes - magic.length, hashBytes).equals(magic) || header.readBigUInt64LE(32) !== 2n)
    throw hubError('BadRequest', 'The body is not a Xet shard of version 2');
  const files = await readSection(reader, maxFiles, async (record) => {
    const [flags, termCount] = [record.readUInt32LE(32), record.readUInt32LE(36)];
    if ((flags & flag.hasSha256) === 0) throw hubError('BadRequest', 'A file of the shard has no SHA-256');
    const terms = await reader.read(sizeOf(termCount));
    if ((flags & flag.hasVerification) !== 0) await reader.skip(sizeOf(termCount));
    let size = 0;
    for (let at = 0; at < terms.byteLength; at += recordBytes) size += terms.readUInt32LE(at + 36);
    return { sha256: hashAt(await reader.read(sizeOf(1)), 0), size, termCount, terms };
  });
  const xorbs = await readSection(reader, maxXorbs, async (record) => {
    await reader.skip(sizeOf(record.readUInt32LE(36)));
    return hashAt(record, 0);
  });
  // Some clients add lookup tables and a footer.
  while (reader.position <= maxBytes && (await reader.available()) > 0) await reader.skip(await reader.available());
  sizeOf(0);
  return { files, xorbs, bytes: reader.position };
}

async function readSection<T>(reader: ExactReader, maxEntries: number, readEntry: (record: Buffer) => Promise<T>) {
  const entries: T[] = [];
  const steps = new Steps();
  for (;;) {
    if (steps.isPauseDue()) await steps.pause();
    const record = await reader.read(recordBytes);
    if (record.subarray(0, hashBytes).every((byte) => byte === 0xff)) return entries;
    if (entries.length === maxEntries) throw hubError('TooLarge', `A section of a shard exceeds ${maxEntries} entries`);
    entries.push(await readEntry(record));
  }
}

export function* termsOf({ terms }: ShardFile): Generator<Term> {
  for (let at = 0; at < terms.byteLength; at += recordBytes) {
    const [first, end] = [terms.readUInt32LE(at + 40), terms.readUInt32LE(at + 44)];
    yield { xorb: hashAt(terms, at), first, end, bytes: terms.readUInt32LE(at + 36) };
  }
}

/** Xet stores every hash, even a SHA-256, as four little-endian numbers of 64 bits. */
function hashAt(records: Buffer, at: number): string {
  return Buffer.from(records.subarray(at, at + hashBytes))
    .swap64()
    .toString('hex');
}
