/**
 * Translates commits into etcd transactions. Expectations become comparisons. If a comparison fails, the transaction
 * reads the compared keys, which shows the expectation that did not hold.
 *
 * Concurrent commits are grouped into one transaction, so that they need only one entry in the Raft log. Each commit
 * becomes a nested transaction with its own comparisons. etcd evaluates all comparisons before it changes anything, and
 * allows only one write per key. No commit in a group may therefore read or write a key that another commit in the
 * group writes. All commits of a group get the same revision.
 */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { present } from '../../../base/assert.ts';
import { asBuffer, concatBytes, emptyBytes, equalBytes, prefixEnd, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { withChecksum } from '../checksum.ts';
import { mapKey } from '../draft.ts';
import type { Commit, CommitResult, Entry, Expectation, Revision } from '../kv.ts';
import { type Answer, type EtcdRecord, orDamage, type Range, type Read, verifiedRecords, zeroKey } from './answers.ts';
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  type CompareSchema,
  type RequestOpSchema,
} from './generated/rpc_pb.js';
import { encodeHead, encodeSum, sumOfKeys } from './key-sums.ts';

type Compare = MessageInitShape<typeof CompareSchema>;
type RequestOp = MessageInitShape<typeof RequestOpSchema>;

export type Transaction = {
  readonly compare?: Compare[];
  readonly success: RequestOp[];
  readonly failure?: RequestOp[];
};

/**
 * The default of etcd's `--max-txn-ops`. It limits the operations of the outer transaction plus those of the largest
 * nested transaction.
 */
const maxOperations = 128;
/** Every group also writes the head key and reads the marks. A commit and a delete can each add a placeholder. */
const ownOperations = 4;
/** etcd limits a request to 1.5 MiB. The keys of a group may take this much, and the commit queue limits the values. */
const maxGroupKeyBytes = 768 * 1024;
/** This is more than the encoding adds to any write or expectation. */
const framingBytes = 80;

type BoundaryChange = { readonly key: Uint8Array; readonly isDeleted: boolean };
type KeySpaceOptions = { readonly ownsCluster?: boolean; readonly keysPerWindow?: number | undefined };

/**
 * The keys of a store in etcd, below its prefix. This layout is frozen:
 * - `b` + key exists together with the entry, if the key's hash makes it a boundary (windows.ts);
 * - `c`, the head key, is written by every commit, so its mod_revision is the newest revision of this store;
 * - `c` + a number is a placeholder for writes that did not happen (key-sums.ts);
 * - `d` + key is an entry;
 * - `m` lists the addresses that the cluster's members had when they were last seen (own-cluster.ts);
 * - `r` exists while a client has the permit to compare the members (permit.ts);
 * - `s` is the secret of the hash that chooses the boundaries;
 * - `t` is the revision to which the change log was trimmed;
 * - `u` exists while checksums are added to the entries of an earlier release (store/migrations);
 * - `v` + a member's id is the start time of its last process that was compared (referee.ts);
 * - `x` is written when the change log is cut, and `x` + `ID STATE` marks a damaged member (exclusions.ts).
 *
 * `c` sorts just before the entries, so that one watch covers both. Every value ends with a checksum, which covers the
 * whole key including the prefix.
 */
export class KeySpace {
  readonly boundaries: Range;
  /** The average distance between boundaries. */
  readonly keysPerWindow: number;
  /** The value of `secretKey`, once it is known. It determines which keys are boundaries. */
  secret: Uint8Array | undefined;
  readonly secretKey: Uint8Array;
  readonly head: Uint8Array;
  readonly addresses: Uint8Array;
  readonly permit: Uint8Array;
  readonly trimmed: Uint8Array;
  readonly unchecked: Uint8Array;
  readonly marks: Uint8Array;
  /** The range in which every record must verify. If the store owns the cluster, it covers damaged prefixes too. */
  readonly all: Range;
  /** End of the range of entries, exclusive. */
  readonly end: Uint8Array;
  readonly #entries: Uint8Array;
  readonly #prefix: Uint8Array;

  constructor(prefix: Uint8Array, { ownsCluster = false, keysPerWindow = 1_024 }: KeySpaceOptions = {}) {
    if (prefix.byteLength === 0) throw new CopysetError('request.invalid', 'a store in etcd needs a prefix of its own');
    this.head = concatBytes(prefix, utf8('c'));
    this.boundaries = { key: concatBytes(prefix, utf8('b')), rangeEnd: this.head };
    this.keysPerWindow = keysPerWindow;
    this.addresses = concatBytes(prefix, utf8('m'));
    this.secretKey = concatBytes(prefix, utf8('s'));
    this.trimmed = concatBytes(prefix, utf8('t'));
    this.unchecked = concatBytes(prefix, utf8('u'));
    this.permit = concatBytes(prefix, utf8('r'));
    this.marks = concatBytes(prefix, utf8('x'));
    this.all = ownsCluster
      ? { key: zeroKey, rangeEnd: zeroKey }
      : { key: prefix, rangeEnd: prefixEnd(prefix) ?? zeroKey };
    this.#prefix = prefix;
    this.#entries = concatBytes(prefix, utf8('d'));
    this.end = prefixEnd(this.#entries) as Uint8Array;
  }

  inside(key: Uint8Array): Uint8Array {
    return concatBytes(this.#entries, key);
  }

  /** Returns the boundaries among the entries that the commit writes. */
  boundariesIn({ put = [], delete: deletes = [] }: Commit): BoundaryChange[] {
    const secret = present(this.secret, 'the secret of the boundaries');
    const isBoundary = (key: Uint8Array) => asBuffer(sha256(secret, key)).readUInt32BE() < 2 ** 32 / this.keysPerWindow;
    const changes: BoundaryChange[] = [];
    for (const key of deletes) if (isBoundary(key)) changes.push({ key, isDeleted: true });
    for (const { key } of put) if (isBoundary(key)) changes.push({ key, isDeleted: false });
    // Even the largest commit can hold 24 boundaries. The chance that it has more is below 1 in 10^50.
    return changes.slice(0, maxOperations - ownOperations - put.length - deletes.length);
  }

  compared(id: string): Uint8Array {
    return concatBytes(this.#prefix, utf8(`v${id}`));
  }

  placeholder(index: number): Uint8Array {
    return concatBytes(this.head, utf8(String(index)));
  }

  /** Whether the key is one that the driver keeps for itself. */
  isOwn(etcdKey: Uint8Array): boolean {
    const start = etcdKey.subarray(0, this.head.byteLength);
    const own = [
      this.boundaries.key,
      this.head,
      this.addresses,
      this.permit,
      this.secretKey,
      this.trimmed,
      this.compared(''),
      this.marks,
    ];
    return own.some((key) => equalBytes(key, start));
  }

  isEntry(etcdKey: Uint8Array): boolean {
    return equalBytes(etcdKey.subarray(0, this.#entries.byteLength), this.#entries);
  }

  entryOf({ key, value, revision }: EtcdRecord): Entry {
    return { key: this.ofEntry(key), value, revision };
  }

  /** Converts the etcd key of an entry to the entry's own key. */
  ofEntry(etcdKey: Uint8Array): Uint8Array {
    return etcdKey.subarray(this.#entries.byteLength);
  }
}

type AccessedKeys = { readonly writes: readonly string[]; readonly reads: readonly Interval[] };
/** A single key, or the keys in [from, to). */
type Interval = { readonly from: string; readonly to?: string };

/** Starts a group and returns a function that adds a commit to it if possible. The first commit is always accepted. */
export function newGroup(space: KeySpace): (commit: Commit) => boolean {
  const written = new Set<string>();
  const readKeys = new Set<string>();
  const readRanges: Interval[] = [];
  let [count, largest, keyBytes] = [0, 0, 0];
  return (commit) => {
    const { writes, reads } = touchedBy(commit, space);
    const size = Math.max(largest, writes.length, reads.length);
    const isIndependent =
      !writes.some((key) => written.has(key) || readKeys.has(key) || readRanges.some((range) => covers(range, key))) &&
      !reads.some((read) => (read.to === undefined ? written.has(read.from) : written.values().some(within(read))));
    if (!isIndependent || (count > 0 && count + 1 + ownOperations + size > maxOperations)) return false;
    const bytes = keyBytes + encodedKeyBytes({ writes, reads }, space);
    if (count > 0 && bytes > maxGroupKeyBytes) return false;
    keyBytes = bytes;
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

/** Returns an upper bound. A key is sent at most three times, and a delete also has a placeholder with the prefix. */
function encodedKeyBytes({ writes, reads }: AccessedKeys, space: KeySpace): number {
  const keys = [...writes, ...reads.flatMap(({ from, to }) => (to === undefined ? [from] : [from, to]))];
  return keys.reduce((sum, key) => sum + 3 * key.length + 3 * space.head.byteLength + framingBytes, 0);
}

/** A boundary is among the writes twice, because it takes two operations. */
function touchedBy(commit: Commit, space: KeySpace): AccessedKeys {
  const { expect = [], put = [], delete: deletes = [] } = commit;
  const keys = [...put, ...space.boundariesIn(commit)].map(({ key }) => key);
  return { writes: [...keys, ...deletes].map(mapKey), reads: expect.map(intervalOf) };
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

/** Returns the put that stands for these writes in the change log if they do not happen. */
type Placeholder = (writes: Commit) => RequestOp;

export function groupTransaction(commits: readonly Commit[], space: KeySpace): Transaction {
  let placeholders = 0;
  const placeholder: Placeholder = (writes) => putOf(space.placeholder(placeholders++), encodeSum(sumOfKeys(writes)));
  const inner = commits.map((commit) => {
    const { compare, failure } = checksOf(commit.expect ?? [], space);
    // A commit that fails alone makes no revision.
    if (commits.length > 1 && compare.length > 0 && countWrites(commit) > 0) failure.push(placeholder(commit));
    return { compare, success: effects(commit, space, placeholder), failure };
  });
  const hasWrites = commits.some((commit) => countWrites(commit) > 0);
  const head = hasWrites ? [putOf(space.head, encodeHead(commits, placeholders))] : [];
  const [first] = inner;
  if (first !== undefined && inner.length === 1) return { ...first, success: [...first.success, ...head] };
  return { success: [...inner.map((value): RequestOp => ({ request: { case: 'requestTxn', value } })), ...head] };
}

/** The result of a commit, or `catalog.damaged` if its answer has a damaged record. */
export type Outcome = CommitResult | CopysetError;

type ShortTransaction = {
  readonly transaction: Transaction;
  /** If a shared expectation has failed, every result names it, although an earlier one may have failed too. */
  readonly resultsOf: (answer: Answer) => Outcome[];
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
  const withOriginalIndex = (result: Outcome, at: number): Outcome => {
    if (result instanceof CopysetError || result.committed) return result;
    const failed = present(rest[at]?.expect[result.failed], 'the expectation that failed');
    return { committed: false, failed: commits[at]?.expect?.indexOf(failed) as number };
  };
  const resultsOf = (answer: Answer): Outcome[] => {
    if (answer.succeeded) return groupResults(rest, answer, space).map(withOriginalIndex);
    const failed = orDamage(() => shared[firstFailed(shared, answer, space)] as Expectation);
    if (failed instanceof CopysetError) return commits.map(() => failed);
    const isFailed = (own: Expectation) => isSameValue(own, failed);
    return commits.map(({ expect = [] }) => ({ committed: false, failed: expect.findIndex(isFailed) }));
  };
  return { transaction: { ...checksOf(shared, space), ...groupTransaction(rest, space) }, resultsOf };
}

function isSameValue(left: Expectation, right: Expectation): boolean {
  if (left.kind !== 'value' || right.kind !== 'value') return false;
  return equalBytes(left.key, right.key) && equalBytes(left.value, right.value);
}

/** Extracts the result of each commit from the response to `groupTransaction`. */
export function groupResults(commits: readonly Commit[], answer: Answer, space: KeySpace): Outcome[] {
  const { revision } = answer;
  return commits.map(({ expect = [] }, at) => {
    const own = commits.length === 1 ? answer : present(answer.nested[at], 'the answer to a commit');
    if (own.succeeded) return { committed: true, revision };
    return orDamage(
      (): CommitResult => ({ committed: false, failed: firstFailed(expect, { ...own, revision }, space) }),
    );
  });
}

/** If a comparison fails, the reads in `failure` show which expectation did not hold. */
function checksOf(expectations: readonly Expectation[], space: KeySpace): { compare: Compare[]; failure: RequestOp[] } {
  return {
    compare: expectations.map((expectation) => comparison(expectation, space)),
    failure: expectations.map((expectation) => readOf(readRequest(expectation, space))),
  };
}

/**
 * Returns a comparison that holds if the key has not been written since `modRevision`. With 0, the key must be absent.
 */
export function unchangedSince(key: Uint8Array, modRevision: Revision): Compare {
  const targetUnion = { case: 'modRevision' as const, value: BigInt(modRevision) };
  return { result: Compare_CompareResult.EQUAL, target: Compare_CompareTarget.MOD, key, targetUnion };
}

/** Returns a comparison with the stored bytes, which include the checksum. It never holds for an absent key. */
export function storedAs(key: Uint8Array, value: Uint8Array, result = Compare_CompareResult.EQUAL): Compare {
  return { result, target: Compare_CompareTarget.VALUE, key, targetUnion: { case: 'value', value } };
}

/** Finds the first failed expectation from the reads of a failed transaction. Throws if any of them shows damage. */
function firstFailed(expect: readonly Expectation[], { pages, revision }: Answer, space: KeySpace): number {
  const held = expect.map((expectation, at) => {
    const [found] = verifiedRecords(readRequest(expectation, space), pages[at]?.records ?? [], revision);
    if (expectation.kind !== 'value') return found === undefined;
    return found !== undefined && equalBytes(found.value, expectation.value);
  });
  if (held.includes(false)) return held.indexOf(false);
  throw new CopysetError('catalog.damaged', 'etcd refused a commit although its records are as the commit expects');
}

/**
 * Translates an expectation into a comparison. An absent key has create_revision 0. A comparison of a range must hold
 * for every key in it, so requiring create_revision 0 means that the range is empty.
 */
function comparison(expectation: Expectation, space: KeySpace): Compare {
  const result = Compare_CompareResult.EQUAL;
  if (expectation.kind === 'value') {
    const key = space.inside(expectation.key);
    return storedAs(key, withChecksum(key, expectation.value));
  }
  const target = Compare_CompareTarget.CREATE;
  const targetUnion = { case: 'createRevision' as const, value: 0n };
  if (expectation.kind === 'absent') return { result, target, targetUnion, key: space.inside(expectation.key) };
  const [key, rangeEnd] = [space.inside(expectation.from), space.inside(expectation.to)];
  return { result, target, targetUnion, key, rangeEnd };
}

/** Returns the read that shows whether an expectation held. */
export function readRequest(expectation: Expectation, space: KeySpace): Read {
  if (expectation.kind !== 'empty-range') return { key: space.inside(expectation.key) };
  return { key: space.inside(expectation.from), rangeEnd: space.inside(expectation.to), limit: 1n };
}

function effects(commit: Commit, space: KeySpace, placeholder: Placeholder): RequestOp[] {
  const { expect = [], put = [], delete: deletes = [] } = commit;
  const removalOf = (key: Uint8Array): RequestOp => {
    const inside = space.inside(key);
    if (expect.some((each) => each.kind === 'value' && equalBytes(each.key, key))) return deleteOf(inside);
    // No stored value is a single byte, so this holds for every record, even one with damaged revisions.
    const exists = storedAs(inside, Uint8Array.of(0), Compare_CompareResult.NOT_EQUAL);
    const value = { compare: [exists], success: [deleteOf(inside)], failure: [placeholder({ delete: [key] })] };
    return { request: { case: 'requestTxn', value } };
  };
  const puts = put.map(({ key, value }) => putOf(space.inside(key), value));
  return [...puts, ...deletes.map(removalOf), ...boundaryEffects(commit, space)];
}

export function boundaryEffects(commit: Commit, space: KeySpace): RequestOp[] {
  return space.boundariesIn(commit).map(({ key, isDeleted }) => {
    const listed = concatBytes(space.boundaries.key, key);
    return isDeleted ? deleteOf(listed) : putOf(listed);
  });
}

/** The number of keys that the commit writes. */
function countWrites({ put = [], delete: deletes = [] }: Commit): number {
  return put.length + deletes.length;
}

/** These operations trim the change log up to their own revision, so that all its readers start again with a scan. */
export function cutLog(space: KeySpace): RequestOp[] {
  return [putOf(space.marks), deleteOf(space.trimmed), putOf(space.head)];
}

export function readOf(read: Read): RequestOp {
  return { request: { case: 'requestRange', value: read } };
}

export function putOf(key: Uint8Array, value = emptyBytes): RequestOp {
  return { request: { case: 'requestPut', value: { key, value: withChecksum(key, value) } } };
}

export function deleteOf(key: Uint8Array): RequestOp {
  return { request: { case: 'requestDeleteRange', value: { key } } };
}
