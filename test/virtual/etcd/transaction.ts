/** Checks and runs etcd's transactions. The numbers of the fields are those in src/store/kv/etcd/proto. */
import { crc32 } from 'node:zlib';
import {
  type Compare,
  Compare_CompareResult,
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from '../../../src/store/kv/etcd/generated/rpc_pb.js';
import { type Bounds, find, insert, remove } from '../../../src/store/kv/ordered-map.ts';
import {
  boundsOf,
  type Database,
  isWithin,
  type KeyEvent,
  type Records,
  recordsIn,
  type StoredRecord,
  versionAt,
  withVersion,
} from './database.ts';
import { bytesField, GrpcError, notModelled, numberField, textOf } from './wire.ts';

/** `answer` is the encoded response without its header. */
export type Outcome = { readonly database: Database; readonly answer: string };

/** A transaction that is under way. */
type Draft = { readonly before: Database; readonly revision: number; readonly events: KeyEvent[]; records: Records };

/** Throws what etcd throws before it looks at any record. Returns whether the transaction may put a key. */
export function checkTransaction(request: TxnRequest, maxOperations: number): boolean {
  checkOperations(request, maxOperations);
  return writesOf(request.success).puts.size + writesOf(request.failure).puts.size > 0;
}

function checkOperations({ compare, success, failure }: TxnRequest, maxOperations: number): void {
  const left = maxOperations - Math.max(compare.length, success.length, failure.length);
  if (left < 0) throw new GrpcError('INVALID_ARGUMENT', 'etcdserver: too many operations in txn request');
  for (const { key } of compare) checkKey(key);
  for (const { request } of [...success, ...failure]) {
    if (request.case === 'requestTxn') checkOperations(request.value, left);
    else checkKey(request.value?.key);
  }
}

export function checkKey(key: Uint8Array | undefined): void {
  if (!key?.length) throw new GrpcError('INVALID_ARGUMENT', 'etcdserver: key is not provided');
}

/** Refuses a key that is written twice. Like etcd, it overlooks a delete without an end, or after a nested put. */
function writesOf(operations: readonly RequestOp[]): { readonly puts: Set<string>; readonly deletes: Bounds[] } {
  const requests = operations.map(({ request }) => request);
  const deletes = requests.flatMap((request) => (request.case === 'requestDeleteRange' ? boundsOf(request.value) : []));
  const puts = new Set<string>();
  const addPut = (key: string) => {
    if (puts.has(key) || deletes.some((bounds) => bounds.to !== undefined && isWithin(bounds, key)))
      throw new GrpcError('INVALID_ARGUMENT', 'etcdserver: duplicate key given in txn request');
    puts.add(key);
  };
  for (const request of requests) {
    if (request.case !== 'requestTxn') continue;
    const [success, failure] = [writesOf(request.value.success), writesOf(request.value.failure)];
    for (const key of success.puts.union(failure.puts)) addPut(key);
    deletes.push(...success.deletes, ...failure.deletes);
  }
  for (const request of requests) if (request.case === 'requestPut') addPut(textOf(request.value.key));
  return { puts, deletes };
}

export function transact(before: Database, request: TxnRequest): Outcome {
  const draft: Draft = { before, revision: before.newest.revision + 1, events: [], records: before.newest.records };
  const answer = runBranch(draft, request);
  const { revision, records, events } = draft;
  if (events.length === 0) return { database: before, answer };
  const hash = events.reduce((sum, { encoded }) => crc32(encoded, sum), before.newest.hash);
  return { database: withVersion(before, { revision, records, events, hash }), answer };
}

/** Even the comparisons of nested transactions see the records as they were before the outermost one. */
function runBranch(draft: Draft, { compare, success, failure }: TxnRequest): string {
  const succeeded = compare.every((comparison) => holds(draft.before.newest.records, comparison));
  let answer = numberField(2, succeeded);
  for (const operation of succeeded ? success : failure) answer += bytesField(3, runOperation(draft, operation));
  return answer;
}

function runOperation(draft: Draft, { request }: RequestOp): string {
  switch (request.case) {
    case 'requestRange':
      return bytesField(1, readRange(draft.before, request.value, draft));
    case 'requestPut':
      return bytesField(2, put(draft, request.value));
    case 'requestDeleteRange':
      return bytesField(3, deleteRange(draft, request.value));
    case 'requestTxn':
      return bytesField(4, runBranch(draft, request.value));
    case undefined:
      throw notModelled('empty operations');
  }
}

/** The fields in the order of `Compare.CompareTarget`. */
const targets = ['version', 'createRevision', 'modRevision', 'value'] as const;

function holds(records: Records, comparison: Compare): boolean {
  const { target, targetUnion, result } = comparison;
  const field = targets.at(target);
  if (field === undefined || field !== targetUnion.case) throw notModelled('this target of a comparison');
  const wanted = targetUnion.case === 'value' ? textOf(targetUnion.value) : Number(targetUnion.value);
  const matches = (actual: string | number) => {
    if (result === Compare_CompareResult.GREATER) return actual > wanted;
    if (result === Compare_CompareResult.LESS) return actual < wanted;
    return (actual === wanted) === (result === Compare_CompareResult.EQUAL);
  };
  const found = recordsIn(records, comparison);
  return found.length === 0 ? field !== 'value' && matches(0) : found.every((record) => matches(record[field]));
}

export function readRange(database: Database, request: RangeRequest, draft?: Draft): string {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision, sortOrder, sortTarget } = request;
  if (minModRevision || maxModRevision || minCreateRevision || maxCreateRevision || sortOrder || sortTarget)
    throw notModelled('filtered or sorted ranges');
  const revision = Number(request.revision);
  const { records } = revision === 0 && draft !== undefined ? draft : versionAt(database, revision);
  const found = recordsIn(records, request);
  const count = numberField(4, found.length);
  if (request.countOnly) return count;
  const page = found.slice(0, Number(request.limit) || undefined);
  let answer = '';
  for (const record of page)
    answer += bytesField(2, request.keysOnly ? encodeRecord({ ...record, value: '' }) : record.encoded);
  return answer + numberField(3, page.length < found.length) + count;
}

function put(draft: Draft, request: PutRequest): string {
  if (request.lease || request.prevKv || request.ignoreValue) throw notModelled('options of a put');
  const key = textOf(request.key);
  const previous = find(draft.records, key);
  const record = {
    key,
    value: textOf(request.value),
    createRevision: previous?.createRevision ?? draft.revision,
    modRevision: draft.revision,
    version: (previous?.version ?? 0) + 1,
  };
  const encoded = encodeRecord(record);
  draft.records = insert(draft.records, key, { ...record, encoded });
  draft.events.push({ key, encoded: bytesField(2, encoded), obsoleteBytes: previous ? storedBytes(previous) : 0 });
  return '';
}

function deleteRange(draft: Draft, request: DeleteRangeRequest): string {
  if (request.prevKv) throw notModelled('options of a delete');
  const found = recordsIn(draft.records, request);
  for (const record of found) {
    const { key } = record;
    const encoded = numberField(1, 1) + bytesField(2, bytesField(1, key) + numberField(3, draft.revision));
    draft.records = remove(draft.records, key);
    draft.events.push({ key, encoded, obsoleteBytes: storedBytes(record) + encoded.length });
  }
  return numberField(2, found.length);
}

/** A record takes as much space as the event that has written it. */
function storedBytes({ encoded }: StoredRecord): number {
  return bytesField(2, encoded).length;
}

function encodeRecord({ key, value, createRevision, modRevision, version }: Omit<StoredRecord, 'encoded'>): string {
  const numbers = numberField(2, createRevision) + numberField(3, modRevision) + numberField(4, version);
  return bytesField(1, key) + numbers + (value && bytesField(5, value));
}
