/**
 * The catalog as the holder of a lease uses it. Every commit expects the lease to be held, and a read fails if the
 * lease may have ended. Otherwise, a process that was paused could overwrite what others have written since, or answer
 * with stale data.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { Change, Commit, CommitResult, Entry, Kv, KvLimits, KvStatus, RangeQuery, RangeResult } from '../kv/kv.ts';
import type { Verification, VerifyOptions } from '../kv/verification.ts';
import type { Lease } from './lease.ts';

export class LeasedKv implements Wrapper<Kv> {
  readonly limits: KvLimits;
  readonly #inner: Kv;
  readonly #lease: Lease;

  constructor(inner: Kv, lease: Lease) {
    this.#inner = inner;
    this.#lease = lease;
    this.limits = reserveOneOperation(inner.limits);
  }

  get(key: Uint8Array, options?: CallOptions): Promise<Entry | undefined> {
    return this.#whileHeld(() => this.#inner.get(key, options));
  }

  range(query: RangeQuery, options?: CallOptions): Promise<RangeResult> {
    return this.#whileHeld(() => this.#inner.range(query, options));
  }

  /** A commit needs no check afterwards, because its result shows that the lease was held. */
  async commit(commit: Commit, options?: CallOptions): Promise<CommitResult> {
    this.check();
    return await this.#lease.commit(commit, options);
  }

  changes(after: number, limit: number, options?: CallOptions): Promise<readonly Change[]> {
    return this.#whileHeld(() => this.#inner.changes(after, limit, options));
  }

  trim(upTo: number, options?: CallOptions): Promise<void> {
    return this.#whileHeld(() => this.#inner.trim(upTo, options));
  }

  status(options?: CallOptions): Promise<KvStatus> {
    return this.#whileHeld(() => this.#inner.status(options));
  }

  verify(options?: VerifyOptions): Promise<Verification> {
    return this.#whileHeld(() => this.#inner.verify(options));
  }

  confirmReads(since: number, options?: CallOptions): Promise<void> {
    return this.#whileHeld(() => this.#inner.confirmReads(since, options));
  }

  /** Closes the store but does not release the lease, which is released separately after all writers have stopped. */
  close(): Promise<void> {
    return this.#inner.close();
  }

  /** Throws `not_serving` if the lease may have ended. */
  check(): void {
    const { problem } = this.#lease;
    if (problem !== undefined) throw problem;
  }

  /** Only the check after the read is needed for safety. The one before it spares the caller a long wait. */
  async #whileHeld<T>(read: () => Promise<T>): Promise<T> {
    this.check();
    const result = await read();
    this.check();
    return result;
  }
}

/** The limits for the callers of a store that adds an operation with a short value to their commits. */
export function reserveOneOperation(limits: KvLimits): KvLimits {
  return {
    ...limits,
    maxOpsPerCommit: limits.maxOpsPerCommit - 1,
    maxCommitBytes: limits.maxCommitBytes - limits.maxKeyBytes,
  };
}
