/**
 * The sums that make a revision of the change log verifiable. etcd leaves an event with a damaged key out of a watch,
 * and a delete has no checksum. The head key therefore holds a sum over all keys that its transaction was asked to
 * write. Whatever the transaction does not write leaves a placeholder with its part of the sum.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { asBuffer } from '../../../base/bytes.ts';
import { crc32c } from '../../../base/hash/hash.ts';
import { bytesOfEntry } from '../change-codec.ts';
import type { Commit } from '../kv.ts';

const seeds = { put: 1, delete: 2 };
/** etcd's file needs about this much for a write, besides its key and value. */
const bytesPerWrite = 100;
const headOffsets = { bytes: 4, placeholders: 8, keys: 12 };
/** Each listed key follows its length in two bytes. This bit of the length marks a delete. */
const deleteBit = 0x8000;

/** Only the lowest 32 bits of a sum count. */
export function sumOfKeys({ put = [], delete: deletes = [] }: Commit): number {
  let sum = 0;
  for (const { key } of put) sum += crc32c(key, seeds.put);
  for (const key of deletes) sum += crc32c(key, seeds.delete);
  return sum;
}

export function encodeSum(sum: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32BE(sum >>> 0);
  return bytes;
}

/**
 * The head key has the sum and the approximate size of the revision (log-size.ts). For old-changes.ts, the number of
 * placeholders and the compressed list of keys follow.
 */
export function encodeHead(commits: readonly Commit[], placeholders: number): Uint8Array {
  let [sum, bytes] = [0, bytesPerWrite];
  for (const commit of commits) {
    sum += sumOfKeys(commit);
    for (const put of commit.put ?? []) bytes += bytesPerWrite + bytesOfEntry(put);
    for (const key of commit.delete ?? []) bytes += bytesPerWrite + key.byteLength;
  }
  const keys = deflateRawSync(Buffer.concat(commits.flatMap(listedKeys)), { level: 1, memLevel: 4, windowBits: 12 });
  return Buffer.concat([encodeSum(sum), encodeSum(bytes + keys.byteLength), encodeSum(placeholders), keys]);
}

function listedKeys({ put = [], delete: deletes = [] }: Commit): Uint8Array[] {
  const listed = (key: Uint8Array, flag: number) => [Uint8Array.of((flag | key.byteLength) >>> 8, key.byteLength), key];
  return [...put.flatMap(({ key }) => listed(key, 0)), ...deletes.flatMap((key) => listed(key, deleteBit))];
}

/** Returns what the transaction was asked to write. `head` must be verified. */
export function writesInHead(head: Uint8Array): { puts: Uint8Array[]; deletes: Uint8Array[]; placeholders: number } {
  const [puts, deletes]: [Uint8Array[], Uint8Array[]] = [[], []];
  if (head.byteLength <= headOffsets.keys) return { puts, deletes, placeholders: 0 };
  const list = inflateRawSync(head.subarray(headOffsets.keys), { chunkSize: 1_024 });
  for (let at = 0; at < list.byteLength;) {
    const length = list.readUInt16BE(at);
    const end = at + 2 + (length & ~deleteBit);
    (length >= deleteBit ? deletes : puts).push(new Uint8Array(list.subarray(at + 2, end)));
    at = end;
  }
  return { puts, deletes, placeholders: asBuffer(head).readUInt32BE(headOffsets.placeholders) };
}

export function bytesInHead(stored: Uint8Array): number {
  return stored.byteLength > headOffsets.keys ? asBuffer(stored).readUInt32BE(headOffsets.bytes) : bytesPerWrite;
}

/** The head key is empty in a revision that has no commit. */
export function decodeSum(bytes: Uint8Array): number {
  return bytes.byteLength === 0 ? 0 : asBuffer(bytes).readUInt32BE();
}
