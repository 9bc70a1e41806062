/** The part of the admin API about the writes that a rejoin has set aside. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';

export type UnreplicatedRequest = {
  /** The bucket to which the writes were made, or the one in which they are now. The default is all buckets. */
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
  readonly action: 'list' | 'discard';
  readonly force?: boolean | undefined;
};

export type UnreplicatedWrite = {
  /** The bucket to which the write was made, if this site still has it. Otherwise the one that holds the write. */
  readonly bucket: string;
  /** The local bucket that holds the write. */
  readonly heldIn: string;
  readonly key: string;
  readonly isDelete: boolean;
  readonly bytes: number;
  /** The time of the write. A delete that left no marker has the time of the rejoin. */
  readonly modifiedAtMs: number;
  /** A listing has `waiting` for every write. A skipped write stays set aside, and has a reason. */
  readonly outcome: 'waiting' | 'discarded' | 'skipped';
  readonly reason?: string | undefined;
};

export type UnreplicatedService = {
  /**
   * Yields each write that this site has set aside, by bucket and key, and the newest write of a key first.
   *
   * - `list` changes nothing.
   * - `discard` deletes them, and then their bucket if it is empty. The work ends when the call is aborted, and another
   *   call continues it. Without `force`, it rejects with `precondition_failed` and names what would be lost.
   */
  handleUnreplicated(input: UnreplicatedRequest, options?: CallOptions): AsyncIterable<UnreplicatedWrite>;
};
