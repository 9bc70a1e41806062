/** The part of the admin API about the writes that a rejoin has set aside. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';

export type UnreplicatedRequest = {
  /** The bucket to which the writes were made, or the one in which they are now. The default is all buckets. */
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
  readonly action: 'list' | 'restore' | 'discard';
  readonly force?: boolean | undefined;
};

export type UnreplicatedWrite = {
  /** The bucket to which the write was made, if this site still has it. Otherwise the one that holds the write. */
  readonly bucket: string;
  readonly key: string;
  readonly isDelete: boolean;
  readonly bytes: number;
  /** The time of the write. A delete that left no marker has the time of the rejoin. */
  readonly modifiedAtMs: number;
  /** A listing has `waiting` for a write that a restore would bring back. Skipped and failed writes stay set aside. */
  readonly outcome: 'waiting' | 'restored' | 'discarded' | 'skipped' | 'failed';
  readonly reason?: string | undefined;
};

export type UnreplicatedService = {
  /**
   * Yields each write that this site has set aside, once the action is done with it. The work ends when the call is
   * aborted, and another call continues it. A bucket that holds such writes is deleted when an action leaves it empty.
   *
   * - `list` changes nothing, and says what `restore` would do.
   * - `restore` writes them again through the home, in their original order. Without `force`, it skips those that would
   *   replace or delete a later write, or delete something for good. If a bucket's home cannot be reached, the call
   *   handles the other buckets and then rejects.
   * - `discard` deletes them. Without `force`, it rejects with `precondition_failed` and names what would be lost.
   */
  handleUnreplicated(input: UnreplicatedRequest, options?: CallOptions): AsyncIterable<UnreplicatedWrite>;
};
