/**
 * Translates commits into etcd transactions. Expectations become comparisons. If a comparison fails, the transaction
 * reads the compared keys, which shows the expectation that did not hold.
 *
 * Concurrent commits are grouped into one transaction, so that they need only one entry in the Raft log. Each commit
 * becomes a nested transaction with its own comparisons. etcd evaluates all comparisons before it changes anything, and
 * allows only one write per key. No commit in a group may therefore read or write a key that another commit in the
 * group writes. All commits of a group get the same revision.
 *
 * A member that has reached its quota refuses transactions that put a key, but it does not check nested transactions.
 * Commits that free space are nested for that reason, and so is the put of the head key (see `KeySpace`).
 */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { present } from '../../../base/assert.ts';
import { asBuffer, concatBytes, equalBytes, prefixEnd, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { mapKey } from '../draft.ts';
import type { Commit, CommitResult, Expectation, Revision } from '../kv.ts';
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  type CompareSchema,
  type RangeRequestSchema,
  type RequestOpSchema,
  type TxnResponse,
} from './generated/rpc_pb.js';

type Compare = MessageInitShape<typeof CompareSchema>;
type RequestOp = MessageInitShape<typeof RequestOpSchema>;

type Transaction = {
  readonly compare?: Compare[];
  readonly success: RequestOp[];
  readonly failure?: RequestOp[];
};

/**
 * The default of etcd's `--max-txn-ops`. It limits the operations of the outer transaction plus those of the largest
 * nested transaction.
 */
const maxOperations = 128;

/**
 * The keys of a store in etcd, below its prefix. This layout is frozen:
 * - `c`, the head key, is written by every commit, so its mod_revision is the newest revision of this store;
 * - `d` + key is an entry;
 * - `m` lists the addresses that the cluster's members had when they were last seen (own-cluster.ts);
 * - `t` is the revision to which the change log was trimmed. `c` sorts just before the entries, so that one watch
 *   covers both.
 */
export class KeySpace {
  readonly head: Uint8Array;
  readonly addresses: Uint8Array;
  readonly trimmed: Uint8Array;
  /** End of the range of entries, exclusive. */
  readonly end: Uint8Array;
  readonly #entries: Uint8Array;

  constructor(prefix: Uint8Array) {
    if (prefix.byteLength === 0) throw new CopysetError('request.invalid', 'a store in etcd needs a prefix of its own');
    this.head = concatBytes(prefix, utf8('c'));
    this.addresses = concatBytes(prefix, utf8('m'));
    this.trimmed = concatBytes(prefix, utf8('t'));
    this.#entries = concatBytes(prefix, utf8('d'));
    this.end = prefixEnd(this.#entries) as Uint8Array;
  }

  inside(key: Uint8Array): Uint8Array {
    return concatBytes(this.#entries, key);
  }

  /** Converts an etcd key to the key of an entry. Returns undefined for the head key. */
  outside(etcdKey: Uint8Array): Uint8Array | undefined {
    if (asBuffer(etcdKey).equals(this.head)) return undefined;
    return this.ofEntry(etcdKey);
  }

  /** Like `outside`, for a key that is known to be that of an entry. */
  ofEntry(etcdKey: Uint8Array): Uint8Array {
    return etcdKey.subarray(this.#entries.byteLength);
  }
}

type AccessedKeys = { readonly writes: readonly string[]; readonly reads: readonly Interval[] };
/** A single key, or the keys in [from, to). */
type Interval = { readonly from: string; readonly to?: string };

/** Starts a group and returns a function that adds a commit to it if possible. The first commit is always accepted. */
export function newGroup(): (commit: Commit) => boolean {
  const written = new Set<string>();
  const readKeys = new Set<string>();
  const readRanges: Interval[] = [];
  let [count, largest] = [0, 0];
  return (commit) => {
    const { writes, reads } = touchedBy(commit);
    const size = Math.max(largest, writes.length, reads.length);
    const isIndependent =
      !writes.some((key) => written.has(key) || readKeys.has(key) || readRanges.some((range) => covers(range, key))) &&
      !reads.some((read) => (read.to === undefined ? written.has(read.from) : written.values().some(within(read))));
    if (!isIndependent || (count > 0 && count + 2 + size > maxOperations)) return false;
    count = count + 1;
    largest = size;
    for (const key of writes) written.add(key);
    for (const read of reads) {
      if (read.to === undefined) readKeys.add(read.from);
      else readRanges.push(read);
    }
    return true;
  };
}

function touchedBy({ expect = [], put = [], delete: deletes = [] }: Commit): AccessedKeys {
  return { writes: [...put.map(({ key }) => key), ...deletes].map(mapKey), reads: expect.map(intervalOf) };
}

function intervalOf(expectation: Expectation): Interval {
  if (expectation.kind !== 'empty-range') return { from: mapKey(expectation.key) };
  return { from: mapKey(expectation.from), to: mapKey(expectation.to) };
}

function covers({ from, to = '' }: Interval, key: string): boolean {
  return key >= from && key < to;
}

function within(range: Interval): (key: string) => boolean {
  return (key) => covers(range, key);
}

export type GroupOptions = {
  /** The cluster has reached its quota. */
  readonly isFull: boolean;
};

export function groupTransaction(commits: readonly Commit[], space: KeySpace, { isFull }: GroupOptions): Transaction {
  const head = operation('requestPut', { key: space.head });
  const [first, ...more] = commits;
  if (first !== undefined && more.length === 0 && !isFull) {
    const single = transactionOf(first, space);
    return { ...single, success: countWrites(first) === 0 ? [] : [...single.success, head] };
  }
  const inner = commits.map((commit) => operation('requestTxn', transactionOf(commit, space)));
  if (commits.every((commit) => countWrites(commit) === 0)) return { success: inner };
  return { success: [...inner, isFull ? operation('requestTxn', { success: [head] }) : head] };
}

type ShortTransaction = {
  readonly transaction: Transaction;
  /** Returns undefined if a shared expectation has failed. Nothing was written; `groupTransaction` tells why. */
  resultsOf(answer: TxnResponse): CommitResult[] | undefined;
};

/** For a smaller group, sharing saves too little to risk a second call. */
const minSharingCommits = 4;

/**
 * Concurrent PUTs all expect the same lease, bucket and epoch, and every member of etcd would read them for each
 * commit. This function moves the expectations that all commits share to the outer transaction. That changes nothing,
 * because no commit of a group writes what another one expects. Returns undefined if there is nothing to share.
 */
export function transactionWithSharedChecks(commits: readonly Commit[], space: KeySpace): ShortTransaction | undefined {
  if (commits.length < minSharingCommits) return undefined;
  const isInAll = (one: Expectation) => commits.every(({ expect = [] }) => expect.some((own) => isSameValue(one, own)));
  // With at most one comparison for each commit, the outer transaction counts no more against `maxOperations`.
  const shared = (commits[0]?.expect ?? []).filter(isInAll).slice(0, commits.length);
  if (shared.length === 0) return undefined;
  const isOwn = (own: Expectation) => !shared.some((one) => isSameValue(one, own));
  const rest = commits.map((commit) => ({ ...commit, expect: (commit.expect ?? []).filter(isOwn) }));
  const group = { isFull: false };
  const withOriginalIndex = (result: CommitResult, at: number): CommitResult => {
    if (result.committed) return result;
    const failed = present(rest[at]?.expect[result.failed], 'the expectation that failed');
    return { committed: false, failed: commits[at]?.expect?.indexOf(failed) as number };
  };
  return {
    transaction: { ...groupTransaction(rest, space, group), compare: shared.map((one) => comparison(one, space)) },
    resultsOf: (answer) => (answer.succeeded ? groupResults(rest, answer, group).map(withOriginalIndex) : undefined),
  };
}

function isSameValue(left: Expectation, right: Expectation): boolean {
  if (left.kind !== 'value' || right.kind !== 'value') return false;
  return equalBytes(left.key, right.key) && equalBytes(left.value, right.value);
}

/** Extracts the result of each commit from the response to `groupTransaction`. */
export function groupResults(
  commits: readonly Commit[],
  answer: TxnResponse,
  { isFull }: GroupOptions,
): CommitResult[] {
  const revision = revisionOf(answer);
  const isSingle = commits.length === 1 && !isFull;
  return commits.map((commit, at) => {
    const { response } = isSingle ? { response: undefined } : present(answer.responses[at], 'the answer to a commit');
    const own = response?.case === 'responseTxn' ? response.value : answer;
    return own.succeeded ? { committed: true, revision } : { committed: false, failed: firstFailed(commit, own) };
  });
}

/**
 * Translates one commit. The caller adds the put of the head key. If a comparison fails, the reads in `failure` show
 * which expectation did not hold.
 */
function transactionOf(commit: Commit, space: KeySpace): Transaction {
  const expectations = commit.expect ?? [];
  return {
    compare: expectations.map((expectation) => comparison(expectation, space)),
    success: effects(commit, space),
    failure: expectations.map((expectation) => operation('requestRange', readRequest(expectation, space))),
  };
}

/**
 * Returns a comparison that holds if the key has not been written since `modRevision`. With 0, the key must be absent.
 */
export function unchangedSince(key: Uint8Array, modRevision: bigint): Compare {
  const targetUnion = { case: 'modRevision' as const, value: modRevision };
  return { result: Compare_CompareResult.EQUAL, target: Compare_CompareTarget.MOD, key, targetUnion };
}

/** Finds the first failed expectation from the reads of a failed transaction. */
function firstFailed({ expect = [] }: Commit, { responses }: TxnResponse): number {
  return expect.findIndex((expectation, index) => {
    const response = responses[index]?.response;
    const found = response?.case === 'responseRange' ? response.value.kvs[0] : undefined;
    if (expectation.kind !== 'value') return found !== undefined;
    return found === undefined || !equalBytes(found.value, expectation.value);
  });
}

function revisionOf({ header }: { readonly header?: { readonly revision: bigint } | undefined }): Revision {
  return Number(header?.revision ?? 0n);
}

/**
 * Translates an expectation into a comparison. An absent key has create_revision 0. A comparison of a range must hold
 * for every key in it, so requiring create_revision 0 means that the range is empty.
 */
function comparison(expectation: Expectation, space: KeySpace): Compare {
  const result = Compare_CompareResult.EQUAL;
  if (expectation.kind === 'value') {
    const { key, value } = expectation;
    return {
      result,
      target: Compare_CompareTarget.VALUE,
      key: space.inside(key),
      targetUnion: { case: 'value', value },
    };
  }
  const target = Compare_CompareTarget.CREATE;
  const targetUnion = { case: 'createRevision' as const, value: 0n };
  if (expectation.kind === 'absent') return { result, target, targetUnion, key: space.inside(expectation.key) };
  const [key, rangeEnd] = [space.inside(expectation.from), space.inside(expectation.to)];
  return { result, target, targetUnion, key, rangeEnd };
}

/**
 * Returns the read that shows whether an expectation held. It fetches the value only if the expectation depends on it.
 */
function readRequest(expectation: Expectation, space: KeySpace): MessageInitShape<typeof RangeRequestSchema> {
  if (expectation.kind === 'value') return { key: space.inside(expectation.key) };
  if (expectation.kind === 'absent') return { key: space.inside(expectation.key), keysOnly: true };
  const [key, rangeEnd] = [space.inside(expectation.from), space.inside(expectation.to)];
  return { key, rangeEnd, keysOnly: true, limit: 1n };
}

function effects({ put = [], delete: deletes = [] }: Commit, space: KeySpace): RequestOp[] {
  return [
    ...put.map(({ key, value }) => operation('requestPut', { key: space.inside(key), value })),
    ...deletes.map((key) => operation('requestDeleteRange', { key: space.inside(key) })),
  ];
}

/** The number of keys that the commit writes. */
function countWrites({ put = [], delete: deletes = [] }: Commit): number {
  return put.length + deletes.length;
}

type Request = NonNullable<RequestOp['request']>;

export function operation<C extends NonNullable<Request['case']>>(
  name: C,
  value: Extract<Request, { case?: C }>['value'],
): RequestOp {
  return { request: { case: name, value } as Request };
}
