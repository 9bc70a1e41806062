/**
 * Decodes and verifies etcd's answers to transactions and watches. The generated decoder creates several objects and
 * three BigInts for each key, which took a large part of the time of a listing. The field numbers are those in proto/.
 */
import { fromBinary } from '@bufbuild/protobuf';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import { compareBytes, emptyBytes, equalBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { verifiedValue } from '../checksum.ts';
import type { Revision } from '../kv.ts';
import { Event_EventType } from './generated/kv_pb.js';
import { type WatchResponse, WatchResponseSchema } from './generated/rpc_pb.js';

/** Reads one key of etcd, or the keys in [key, rangeEnd). */
export type Read = {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
  readonly limit?: bigint;
  readonly revision?: bigint;
  readonly countOnly?: boolean;
  readonly keysOnly?: boolean;
  readonly serializable?: boolean;
};

export type Range = { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };

/** `version` counts the writes of the key since its creation. */
export type EtcdRecord = { key: Uint8Array; value: Uint8Array; revision: Revision; created: Revision; version: number };
/** `count` is the number of keys in the whole range. etcd has visited them all. */
export type Page = { records: EtcdRecord[]; more: boolean; count: number };

/** The ids are hexadecimal. A nested transaction has no header. */
export type Header = { cluster: string; member: string; revision: Revision };

/**
 * `pages` has the answers to the reads and `nested` those to the nested transactions, both in the request's order.
 * `term` is the Raft term, which rises with every election.
 */
export type Answer = Header & { term: number; succeeded: boolean; pages: Page[]; nested: Answer[] };

type WatchEvent = { isDelete: boolean; record: EtcdRecord | undefined };

/** An answer can have a million events, so they are decoded only when they are read, and can be read only once. */
export type WatchAnswer = Omit<WatchResponse, 'events'> & { readonly events: Iterable<WatchEvent> };

const fields = {
  event: { type: 1, kv: 2 },
  watchResponse: { events: 11 },
  header: { cluster: 1, member: 2, revision: 3, term: 4 },
  keyValue: { key: 1, createRevision: 2, modRevision: 3, version: 4, value: 5 },
  rangeResponse: { kvs: 2, more: 3, count: 4 },
  responseOp: { responseRange: 1, responseTxn: 4 },
  txnResponse: { header: 1, succeeded: 2, responses: 3 },
} as const;

/** Decodes a `TxnResponse`. Keys and values are views of `bytes`, and are not verified yet. */
export function decodeAnswer(bytes: Uint8Array): Answer {
  return readAnswer(new BinaryReader(bytes), bytes.byteLength);
}

/** Decodes a `WatchResponse`. etcd writes the fields in the order of their numbers, so the events come last. */
export function decodeWatchAnswer(bytes: Uint8Array): WatchAnswer {
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len && bytes[reader.pos] !== bytesTag(fields.watchResponse.events))
    reader.skip(reader.uint32() & 7);
  return { ...fromBinary(WatchResponseSchema, bytes.subarray(0, reader.pos)), events: readEvents(reader) };
}

/** Returns the records without their checksums. Throws `catalog.damaged` unless all of them can answer the read. */
export function verifiedRecords(read: Read, records: readonly EtcdRecord[], newest: Revision): EtcdRecord[] {
  return records.map(({ key, value: stored, revision, created, version }, at) => {
    const value = verifiedValue(key, stored);
    const previous = records[at - 1];
    const isAtEdge = at === 0 || at === records.length - 1;
    if ((isAtEdge && !covers(read, key)) || (previous !== undefined && compareBytes(previous.key, key) >= 0))
      throw new CopysetError('catalog.damaged', 'etcd returned a record of the catalog in the place of another one');
    // etcd assigns the revisions, so the checksum cannot cover them.
    if (created < 1 || created > revision || revision > newest)
      throw new CopysetError('catalog.damaged', 'etcd returned a record of the catalog with an impossible revision');
    return { key, value, revision, created, version };
  });
}

/** Returns `catalog.damaged` instead of throwing it, so that it does not fail the other calls of a group. */
export function orDamage<T>(verify: () => T): T | CopysetError {
  try {
    return verify();
  } catch (error) {
    if (isCopysetError(error, 'catalog.damaged')) return error;
    throw error;
  }
}

/** As the end of a range, this key means that the range has no end. */
export const zeroKey = Uint8Array.of(0);

function covers({ key: from, rangeEnd }: Read, key: Uint8Array): boolean {
  if (rangeEnd === undefined) return equalBytes(key, from);
  return compareBytes(key, from) >= 0 && (compareBytes(key, rangeEnd) < 0 || equalBytes(rangeEnd, zeroKey));
}

/** Reads the length of a nested message, and returns the position after that message. */
function endOfMessage(reader: BinaryReader): number {
  const length = reader.uint32();
  return reader.pos + length;
}

function readAnswer(reader: BinaryReader, end: number): Answer {
  const answer: Answer = { cluster: '', member: '', revision: 0, term: 0, succeeded: false, pages: [], nested: [] };
  while (reader.pos < end) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.txnResponse.header) readHeader(reader, answer);
    else if (tag >>> 3 === fields.txnResponse.succeeded) answer.succeeded = reader.bool();
    else if (tag >>> 3 === fields.txnResponse.responses) readResponse(reader, answer);
    else reader.skip(tag & 7);
  }
  return answer;
}

function readHeader(reader: BinaryReader, into: Answer): void {
  for (const end = endOfMessage(reader); reader.pos < end;) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.header.cluster) into.cluster = BigInt(reader.uint64()).toString(16);
    else if (tag >>> 3 === fields.header.member) into.member = BigInt(reader.uint64()).toString(16);
    else if (tag >>> 3 === fields.header.revision) into.revision = Number(reader.int64());
    else if (tag >>> 3 === fields.header.term) into.term = Number(reader.uint64());
    else reader.skip(tag & 7);
  }
}

function readResponse(reader: BinaryReader, into: Answer): void {
  for (const end = endOfMessage(reader); reader.pos < end;) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.responseOp.responseRange) into.pages.push(readPage(reader));
    else if (tag >>> 3 === fields.responseOp.responseTxn) into.nested.push(readAnswer(reader, endOfMessage(reader)));
    else reader.skip(tag & 7);
  }
}

function readPage(reader: BinaryReader): Page {
  const page: Page = { records: [], more: false, count: 0 };
  for (const end = endOfMessage(reader); reader.pos < end;) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.rangeResponse.kvs) page.records.push(readRecord(reader));
    else if (tag >>> 3 === fields.rangeResponse.more) page.more = reader.bool();
    else if (tag >>> 3 === fields.rangeResponse.count) page.count = readNumber(reader);
    else reader.skip(tag & 7);
  }
  return page;
}

function* readEvents(reader: BinaryReader): Generator<WatchEvent> {
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.watchResponse.events) yield readEvent(reader);
    else reader.skip(tag & 7);
  }
}

function readEvent(reader: BinaryReader): WatchEvent {
  const event: WatchEvent = { isDelete: false, record: undefined };
  for (const end = endOfMessage(reader); reader.pos < end;) {
    const tag = reader.uint32();
    if (tag >>> 3 === fields.event.type) event.isDelete = reader.int32() === Event_EventType.DELETE;
    else if (tag >>> 3 === fields.event.kv) event.record = readRecord(reader);
    else reader.skip(tag & 7);
  }
  return event;
}

function readRecord(reader: BinaryReader): EtcdRecord {
  const record: EtcdRecord = { key: emptyBytes, value: emptyBytes, revision: 0, created: 0, version: 0 };
  for (const end = endOfMessage(reader); reader.pos < end;) {
    // etcd passes on fields that it does not know, so a damaged tag can have a known number and another type.
    const tag = reader.uint32();
    if (tag === bytesTag(fields.keyValue.key)) record.key = reader.bytes();
    else if (tag === bytesTag(fields.keyValue.value)) record.value = reader.bytes();
    else if (tag === numberTag(fields.keyValue.modRevision)) record.revision = readNumber(reader);
    else if (tag === numberTag(fields.keyValue.createRevision)) record.created = readNumber(reader);
    else if (tag === numberTag(fields.keyValue.version)) record.version = readNumber(reader);
    else reader.skip(tag & 7);
  }
  return record;
}

/** Reads an int64. One of up to four bytes needs no BigInt. */
function readNumber(reader: BinaryReader): number {
  const start = reader.pos;
  const low = reader.uint32();
  if (reader.pos - start <= 4) return low;
  reader.pos = start;
  return Number(reader.int64());
}

const numberTag = (field: number) => field << 3;
const bytesTag = (field: number) => (field << 3) | 2;
