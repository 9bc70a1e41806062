/**
 * Describes and encodes transactions. The generated encoder builds and checks a message for each operation, which took
 * much of the time of a call. The types have only the fields that are encoded here, with the numbers in proto/.
 */
import { ByteWriter } from '../../../base/streams/byte-stream.ts';
import { bytesTag, numberTag, type Read } from './answers.ts';
import type { Compare_CompareResult, Compare_CompareTarget } from './generated/rpc_pb.js';

export type Compare = {
  readonly result: Compare_CompareResult;
  readonly target: Compare_CompareTarget;
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
  readonly targetUnion:
    | { readonly case: 'createRevision'; readonly value: bigint }
    | { readonly case: 'modRevision'; readonly value: bigint }
    | { readonly case: 'value'; readonly value: Uint8Array };
};

type Write = { readonly key: Uint8Array; readonly value: Uint8Array };

export type RequestOp = {
  readonly request:
    | { readonly case: 'requestRange'; readonly value: Read }
    | { readonly case: 'requestPut'; readonly value: Write }
    | { readonly case: 'requestDeleteRange'; readonly value: Pick<Write, 'key'> }
    | { readonly case: 'requestTxn'; readonly value: Transaction };
};

export type Transaction = {
  readonly compare?: Compare[];
  readonly success: RequestOp[];
  readonly failure?: RequestOp[];
};

const fields = {
  compare: { result: 1, target: 2, key: 3, createRevision: 5, modRevision: 6, value: 7, rangeEnd: 64 },
  range: { key: 1, rangeEnd: 2, limit: 3, revision: 4, serializable: 7, keysOnly: 8, countOnly: 9 },
  write: { key: 1, value: 2 },
  requestOp: { requestRange: 1, requestPut: 2, requestDeleteRange: 3, requestTxn: 4 },
  txn: { compare: 1, success: 2, failure: 3 },
} as const;

/** Encodes a `TxnRequest`, with the same bytes as the generated encoder. */
export function encodeTransaction(request: Transaction): Uint8Array {
  const writer = new ByteWriter();
  transaction.write(writer, request);
  return writer.finish();
}

const transaction = {
  write(writer: ByteWriter, { compare = [], success, failure = [] }: Transaction): void {
    for (const each of compare) writer.varint(bytesTag(fields.txn.compare)).within(comparison, each);
    for (const each of success) writer.varint(bytesTag(fields.txn.success)).within(operation, each);
    for (const each of failure) writer.varint(bytesTag(fields.txn.failure)).within(operation, each);
  },
};

const comparison = {
  write(writer: ByteWriter, { result, target, key, rangeEnd, targetUnion: operand }: Compare): void {
    writeNumber(writer, fields.compare.result, result);
    writeNumber(writer, fields.compare.target, target);
    writeBytes(writer, fields.compare.key, key);
    // The chosen field of a union is written even if it is zero or empty.
    if (operand.case === 'value') writer.varint(bytesTag(fields.compare.value)).block(operand.value);
    else writeInt64(writer.varint(numberTag(fields.compare[operand.case])), operand.value);
    writeBytes(writer, fields.compare.rangeEnd, rangeEnd);
  },
};

const operation = {
  write(writer: ByteWriter, { request }: RequestOp): void {
    writer.varint(bytesTag(fields.requestOp[request.case]));
    if (request.case === 'requestRange') writer.within(range, request.value);
    else if (request.case === 'requestTxn') writer.within(transaction, request.value);
    else writer.within(putOrDelete, request.value);
  },
};

const range = {
  write(writer: ByteWriter, read: Read): void {
    writeBytes(writer, fields.range.key, read.key);
    writeBytes(writer, fields.range.rangeEnd, read.rangeEnd);
    writeNumber(writer, fields.range.limit, read.limit);
    writeNumber(writer, fields.range.revision, read.revision);
    writeNumber(writer, fields.range.serializable, read.serializable);
    writeNumber(writer, fields.range.keysOnly, read.keysOnly);
    writeNumber(writer, fields.range.countOnly, read.countOnly);
  },
};

const putOrDelete = {
  write(writer: ByteWriter, { key, value }: Pick<Write, 'key'> & Partial<Write>): void {
    writeBytes(writer, fields.write.key, key);
    writeBytes(writer, fields.write.value, value);
  },
};

function writeBytes(writer: ByteWriter, field: number, bytes: Uint8Array | undefined): void {
  if (bytes !== undefined && bytes.byteLength > 0) writer.varint(bytesTag(field)).block(bytes);
}

function writeNumber(writer: ByteWriter, field: number, value: number | bigint | boolean | undefined): void {
  if (value) writeInt64(writer.varint(numberTag(field)), BigInt(value));
}

/** A damaged record can have any revision, even a negative one, and its repair compares with that. */
function writeInt64(writer: ByteWriter, value: bigint): void {
  let rest = BigInt.asUintN(64, value);
  for (; rest >= 0x80n; rest >>= 7n) writer.byte(Number(rest & 0x7fn) | 0x80);
  writer.byte(Number(rest));
}
