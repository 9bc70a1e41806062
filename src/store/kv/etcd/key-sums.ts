/**
 * The sums that make a revision of the change log verifiable. etcd leaves an event with a damaged key out of a watch,
 * and a delete has no checksum. The head key therefore holds a sum over all keys that its transaction was asked to
 * write. Whatever the transaction does not write leaves a placeholder with its part of the sum.
 */
import { asBuffer } from '../../../base/bytes.ts';
import { crc32c } from '../../../base/hash.ts';
import type { Commit } from '../kv.ts';
import { bytesOfEntry } from '../pages.ts';

const seeds = { put: 1, delete: 2 };
/** etcd's file needs about this much for a write, besides its key and value. */
const bytesPerWrite = 100;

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

/** The head key has the sum, followed by the approximate size of the revision (log-size.ts). */
export function encodeHead(commits: readonly Commit[]): Uint8Array {
  let [sum, bytes] = [0, bytesPerWrite];
  for (const commit of commits) {
    sum += sumOfKeys(commit);
    for (const put of commit.put ?? []) bytes += bytesPerWrite + bytesOfEntry(put);
    for (const key of commit.delete ?? []) bytes += bytesPerWrite + key.byteLength;
  }
  return Buffer.concat([encodeSum(sum), encodeSum(bytes)]);
}

export function bytesInHead(stored: Uint8Array): number {
  return stored.byteLength > 8 ? asBuffer(stored).readUInt32BE(4) : bytesPerWrite;
}

/** The head key is empty in a revision that has no commit. */
export function decodeSum(bytes: Uint8Array): number {
  return bytes.byteLength === 0 ? 0 : asBuffer(bytes).readUInt32BE();
}
