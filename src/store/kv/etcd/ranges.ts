/**
 * Decodes etcd's answers to reads. The generated decoder creates several objects and three BigInts for each key, which
 * took a large part of the time of a listing. The field numbers are those in proto/.
 */
import { BinaryReader } from '@bufbuild/protobuf/wire';
import type { Entry, RangeResult } from '../kv.ts';

/** Converts a key of etcd to the key of an entry. */
type KeyOf = (etcdKey: Uint8Array) => Uint8Array;

const fields = {
  header: { revision: 3 },
  keyValue: { key: 1, modRevision: 3, value: 5 },
  rangeResponse: { header: 1, kvs: 2, more: 3 },
  responseOp: { responseRange: 1 },
  txnResponse: { header: 1, responses: 3 },
} as const;

const noBytes = new Uint8Array(0);

/** Decodes a `RangeResponse`. Keys and values are views of `bytes`. */
export function decodeRange(bytes: Uint8Array, keyOf: KeyOf): RangeResult {
  return readRange(new BinaryReader(bytes), bytes.byteLength, keyOf);
}

/** Decodes the `TxnResponse` of a transaction that only reads ranges. All of them are from the same revision. */
export function decodeRanges(bytes: Uint8Array, keyOf: KeyOf): RangeResult[] {
  const reader = new BinaryReader(bytes);
  const ranges: RangeResult[] = [];
  let revision = 0;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.txnResponse.header) revision = readRevision(reader);
    else if (tag >>> 3 !== fields.txnResponse.responses) reader.skip(tag & 7);
    else {
      for (const end = endOfMessage(reader); reader.pos < end; ) {
        const inner = reader.uint32();
        if (inner >>> 3 === fields.responseOp.responseRange)
          ranges.push(readRange(reader, endOfMessage(reader), keyOf));
        else reader.skip(inner & 7);
      }
    }
  }
  return ranges.map(({ entries, more }) => ({ entries, more, revision }));
}

/** Reads the length of a nested message, and returns the position after that message. */
function endOfMessage(reader: BinaryReader): number {
  const length = reader.uint32();
  return reader.pos + length;
}

function readRange(reader: BinaryReader, end: number, keyOf: KeyOf): RangeResult {
  const entries: Entry[] = [];
  let [revision, more] = [0, false];
  while (reader.pos < end) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.rangeResponse.kvs) entries.push(readEntry(reader, keyOf));
    else if (tag >>> 3 === fields.rangeResponse.header) revision = readRevision(reader);
    else if (tag >>> 3 === fields.rangeResponse.more) more = reader.bool();
    else reader.skip(tag & 7);
  }
  return { entries, revision, more };
}

function readRevision(reader: BinaryReader): number {
  let revision = 0;
  for (const end = endOfMessage(reader); reader.pos < end; ) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.header.revision) revision = Number(reader.int64());
    else reader.skip(tag & 7);
  }
  return revision;
}

function readEntry(reader: BinaryReader, keyOf: KeyOf): Entry {
  const entry: { -readonly [Name in keyof Entry]: Entry[Name] } = { key: noBytes, value: noBytes, revision: 0 };
  for (const end = endOfMessage(reader); reader.pos < end; ) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.keyValue.key) entry.key = keyOf(reader.bytes());
    else if (tag >>> 3 === fields.keyValue.value) entry.value = reader.bytes();
    else if (tag >>> 3 === fields.keyValue.modRevision) entry.revision = Number(reader.int64());
    else reader.skip(tag & 7);
  }
  return entry;
}
