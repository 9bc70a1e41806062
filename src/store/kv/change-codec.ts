/**
 * Encodes and measures the changes that `Kv.changes` returns. The logs of the journal and of a catalog's copies have
 * this encoding; see docs/formats/journal.md.
 */
import { ByteReader, ByteWriter } from '../../base/streams/byte-stream.ts';
import type { Change, Put } from './kv.ts';

export function encodeChanges(changes: readonly Change[]): Uint8Array {
  const writer = new ByteWriter().varint(changes.length);
  for (const { revision, puts, deletes } of changes) {
    writer.varint(revision).varint(puts.length).varint(deletes.length);
    for (const { key, value } of puts) writer.block(key).block(value);
    for (const key of deletes) writer.block(key);
  }
  return writer.finish();
}

/** Throws `format.damaged` if the bytes are invalid. */
export function decodeChanges(bytes: Uint8Array): Change[] {
  const reader = new ByteReader(bytes);
  return times(reader.varint(), () => decodeChange(reader));
}

function decodeChange(reader: ByteReader): Change {
  const [revision, putCount, deleteCount] = [reader.varint(), reader.varint(), reader.varint()];
  const puts = times(putCount, (): Put => ({ key: reader.block(), value: reader.block() }));
  return { revision, puts, deletes: times(deleteCount, () => reader.block()) };
}

/**
 * Calls `one` `count` times and returns the results. The array is not preallocated, because a damaged count can be
 * huge.
 */
export function times<T>(count: number, one: () => T): T[] {
  const list: T[] = [];
  for (let at = 0; at < count; at++) list.push(one());
  return list;
}

export function bytesOfEntry({ key, value }: Put): number {
  return key.byteLength + value.byteLength;
}

export function bytesOfChange({ puts, deletes }: Change): number {
  return puts.reduce((sum, put) => sum + bytesOfEntry(put), 0) + deletes.reduce((sum, key) => sum + key.byteLength, 0);
}

export function bytesOfChanges(changes: readonly Change[]): number {
  return changes.reduce((sum, change) => sum + bytesOfChange(change), 0);
}
