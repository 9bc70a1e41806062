/**
 * The contract of the metadata store: an ordered, transactional key-value space with a single order of commits. One
 * commit maps to one transaction of SQLite, PostgreSQL or etcd.
 *
 * Guarantees
 * - Order: keys are ordered by unsigned bytes. Every commit that changes something gets one revision, greater than
 *   those of all commits that resolved before it was called. Concurrent commits may get the same revision; `changes`
 *   returns them as one change. Revisions are positive safe integers and may have gaps. Keys never contain the
 *   revision.
 * - Atomicity: a commit takes effect completely or not at all. Its expectations are checked against the state that it
 *   changes.
 * - Linearizability: `get` and `range` see every commit that resolved before they were called, and never a commit that
 *   failed. Each `range` call reads one snapshot, but successive calls may read different snapshots.
 * - Durability: a commit that resolved survives a crash of the process or the machine, except in the memory driver.
 * - Outcomes: a commit resolves, or rejects without any effect, or has an unknown outcome. The outcome is unknown after
 *   `kv.unknown_outcome` or an abort: the commit may have taken effect or may still do so. Read before retrying it.
 * - Ownership: bytes passed in must not change until the call settles. Callers may retain returned bytes, but must not
 *   change them.
 * - Limits: a call that exceeds `limits` rejects with `request.too_large` before anything happens. Keys have at least
 *   one byte. The bounds of a range may also be empty, or longer than a key (the successor of a key of maximum length).
 * - Pages: `range` and `changes` may return fewer items than `limit` although there are more, but only if those would
 *   take the page beyond `minPageBytes`. They always return at least one. Never take a short page for the last one.
 * - Changes: `changes(after)` returns commits in revision order, each with its puts and deletes. If `trim` has deleted
 *   some of them, it rejects with `kv.compacted`. A store that may have lost revisions in a rebuild has a new
 *   `incarnation`.
 * - Damage: a call that meets a damaged record rejects with `catalog.damaged`, and never treats the record as absent.
 *   But a record whose key is damaged is no longer where a read looks for it. See `confirmReads`.
 * - Cancellation: every call takes `{signal}`; see base/async/abort.ts.
 *
 * Costs, apart from the logarithm of the store's size (conformance/costs.conformance.ts)
 * - `get` and `status` cost the same in every store.
 * - `range` and `changes` cost what a page costs, however much follows it.
 * - `commit` costs what it expects and changes. A range that is empty as expected counts as one key.
 * - `trim` costs what it deletes, and works in batches, so that no length of the log causes a timeout.
 * - Deleted keys stop costing once the log is trimmed and the database has cleaned up.
 * - `verify` and `confirmReads` take time in proportion to the store's size, and a fixed amount of memory.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { Verification, VerifyOptions } from './verification.ts';

export type Revision = number;

export type KvLimits = {
  readonly maxKeyBytes: number;
  readonly maxValueBytes: number;
  readonly maxOpsPerCommit: number;
  /** Total of all keys and values in one commit, including those of its expectations. Keys count twice. */
  readonly maxCommitBytes: number;
};

/**
 * The minimum that every driver supports. The memory and SQLite drivers enforce exactly these limits, so that code
 * tested with them also works on etcd.
 */
export const commonLimits: KvLimits = {
  maxKeyBytes: 2048,
  maxValueBytes: 512 * 1024,
  maxOpsPerCommit: 100,
  // This allows replacing one value of maximum size, and stays within etcd's default request limit of 1.5 MiB.
  maxCommitBytes: 1280 * 1024,
};

/** A page ends at the latest with the entry or change that takes its keys and values to this size. */
export const maxPageBytes = 4 * 1024 * 1024;

/** A range of at most this size is not cut short, so one call can read many small records in one snapshot. */
export const minPageBytes = maxPageBytes / 2;

export type Entry = {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The commit that last wrote the key. */
  readonly revision: Revision;
};

/**
 * A condition that must hold before the commit: a key has exactly the given value, a key is absent, or the range [from,
 * to) contains no keys.
 */
export type Expectation =
  | { readonly kind: 'value'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly kind: 'absent'; readonly key: Uint8Array }
  | { readonly kind: 'empty-range'; readonly from: Uint8Array; readonly to: Uint8Array };

export type Put = { readonly key: Uint8Array; readonly value: Uint8Array };

/**
 * Expectations, puts and deletes count against maxOpsPerCommit together. A commit may put or delete each key only once.
 * A commit that changes nothing gets no revision. A put always counts as a change, even if the value stays the same.
 */
export type Commit = {
  readonly expect?: readonly Expectation[];
  readonly put?: readonly Put[];
  /** Deleting an absent key is not an error. */
  readonly delete?: readonly Uint8Array[];
  /**
   * Marks a small commit that the process needs in order to keep working. Like a commit that frees space, it is
   * accepted even if the database is full. It may overtake other commits, and does not wait after a failover.
   */
  readonly isEssential?: boolean;
  /** Marks an essential commit that takes, renews or ends a lease. It waits for no other commits of this client. */
  readonly isUrgent?: boolean;
};

/**
 * The result of a commit. If it was not committed, `failed` is the index of the first expectation that did not hold.
 */
export type CommitResult =
  { readonly committed: true; readonly revision: Revision } | { readonly committed: false; readonly failed: number };

/**
 * Selects at most `limit` entries with keys in [from, to), in ascending order. Without `to`, there is no upper bound.
 */
export type RangeQuery = {
  readonly from: Uint8Array;
  readonly to?: Uint8Array | undefined;
  readonly limit: number;
  /**
   * The caller guarantees that every key in this range, now and later, is `from` followed by exactly this many bytes.
   * Results are the same without this hint, but it lets a driver cache the first entry of such a range.
   */
  readonly suffixBytes?: number | undefined;
  /** Marks a read of the leases. It waits for no other reads of this client. */
  readonly isUrgent?: boolean;
};

/** The highest limit of a small read. */
export const smallReadLimit = 16;

/** A large read never shares a call to the database with other reads. */
export function isLargeRead({ limit }: Pick<RangeQuery, 'limit'>): boolean {
  return limit > smallReadLimit;
}

export type RangeResult = {
  readonly entries: readonly Entry[];
  /** The snapshot contains every commit up to this revision and none after it. */
  readonly revision: Revision;
  /** True if the range has entries after those that were returned. */
  readonly more: boolean;
  /**
   * Reads before this revision may have come from a damaged member of the database, or from a former primary. When it
   * changes, drop what you have cached. Readers of the change log need not look here, because either the log is trimmed
   * to this revision, or the incarnation has changed.
   */
  readonly doubtedTo?: Revision;
  /**
   * How often this client has found, up to this read, that the database may have been restarted or replaced.
   * It can then lack its last commits without any other sign. Absent means 0.
   */
  readonly restarts?: number;
};

/** The effect of one revision. `deletes` contains only keys that existed. */
export type Change = {
  readonly revision: Revision;
  readonly puts: readonly Put[];
  readonly deletes: readonly Uint8Array[];
};

export type KvStatus = {
  /** Revision of the newest commit; 0 before the first one. */
  readonly revision: Revision;
  /** `changes(after)` works for after >= trimmedTo. */
  readonly trimmedTo: Revision;
  /** An id that changes whenever acknowledged revisions may have been lost. Cursors store it to detect such a loss. */
  readonly incarnation: string;
  /** An estimate of the size of the changes after `trimmedTo`. A driver that cannot tell leaves it out. */
  readonly logBytes?: number;
};

export type Kv = {
  readonly limits: KvLimits;
  get(key: Uint8Array, options?: CallOptions): Promise<Entry | undefined>;
  range(query: RangeQuery, options?: CallOptions): Promise<RangeResult>;
  commit(commit: Commit, options?: CallOptions): Promise<CommitResult>;
  /**
   * Returns at most `limit` changes after the revision `after`, oldest first. Returns an empty list if there are none
   * yet.
   */
  changes(after: Revision, limit: number, options?: CallOptions): Promise<readonly Change[]>;
  /** Deletes the change log up to and including `upTo`. Entries are not affected. */
  trim(upTo: Revision, options?: CallOptions): Promise<void>;
  status(options?: CallOptions): Promise<KvStatus>;
  /**
   * Verifies the checksums of all records, in pages, and compares the members of the database at one revision. Damage
   * is part of the result. The call rejects only if it could not finish.
   */
  verify(options?: VerifyOptions): Promise<Verification>;
  /**
   * Resolves if this client's reads since the revision `since` can be believed. Await it after reading, and before
   * deleting anything because a record was absent. `since` is `status().revision` from before the first read.
   *
   * A majority of etcd's members must agree at one revision. It must include every member that has served this client
   * since then, and none of those may have been replaced. Without a second opinion, all records must verify. Rejects
   * with `catalog.damaged` otherwise, and with `kv.unreachable` or `busy` if the driver cannot tell now.
   *
   * This costs a pass over the catalog, so call it once for a batch, and only if there is something to delete.
   */
  confirmReads(since: Revision, options?: CallOptions): Promise<void>;
  /** Finishes running calls, then releases all resources. Later calls reject with `closed`. */
  close(): Promise<void>;
};

/**
 * Returns a view of the store in which `commit` is replaced by the given function. The wrappers that guard changes rely
 * on the fact that no other method changes an entry. A new method that does must become a parameter here.
 */
export function withCommit(kv: Kv, commit: Kv['commit'], limits = kv.limits): Wrapper<Kv> {
  return {
    limits,
    get: kv.get.bind(kv),
    range: kv.range.bind(kv),
    commit,
    changes: kv.changes.bind(kv),
    trim: kv.trim.bind(kv),
    verify: kv.verify.bind(kv),
    confirmReads: kv.confirmReads.bind(kv),
    status: kv.status.bind(kv),
    close: kv.close.bind(kv),
  };
}
