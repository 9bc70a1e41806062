/** The part of the admin API that brings back versions of replicated buckets. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { UnreplicatedService } from './unreplicated-service.ts';

export type ForgetRequest = {
  readonly bucket: string;
  readonly prefix: string;
  readonly dryRun?: boolean | undefined;
  /**
   * Leaves out the deleted buckets of this name that are not back. It is always set unless the caller is a full
   * administrator, because permissions are checked against the bucket that has the name now.
   */
  readonly onlyExisting?: boolean | undefined;
};

export type UndoRequest = ForgetRequest & {
  /** Deletes from this time on are undone. It is in milliseconds since the epoch. */
  readonly sinceMs: number;
  /** Brings a deleted bucket back under this name. Of its policy, it then keeps only the denials. */
  readonly into?: string | undefined;
};

/** Prints a time for `--since`. It is exact, because one bucket may have followed another within a second. */
export function printSince(ms: number): string {
  return new Date(ms).toISOString();
}

export type UndoneVersion = {
  readonly key: string;
  readonly bytes: number;
  /** False for an older version, which returns to its place in the history of its key. */
  readonly isCurrent: boolean;
  /** In a dry run, `restored` means that the version would be restored. */
  readonly outcome: 'restored' | 'skipped' | 'failed';
  readonly reason?: string | undefined;
};

export type UndoProgress = {
  readonly isDone: boolean;
  /** The number of versions to restore. It grows until all have been counted. */
  readonly total: number;
  readonly restored: number;
  readonly restoredBytes: number;
  /** The number of objects that an earlier undo has restored. */
  readonly restoredEarlier: number;
  /** The number of objects that were written again after the delete. */
  readonly skipped: number;
  readonly failed: number;
  /** The versions that were finished since the previous report. */
  readonly versions: readonly UndoneVersion[];
  /** Only in the last report: full sentences about deletes that this site cannot undo. */
  readonly notes?: readonly string[] | undefined;
  /** Only in the last report: the name under which this call has brought a deleted bucket back. */
  readonly broughtBack?: string | undefined;
};

export type MassDeletion = {
  /** The bucket has lost this many objects, of `objectsBefore`. */
  readonly objects: number;
  readonly objectsBefore: number;
  /** An undo with these two values covers all of them. */
  readonly prefix: string;
  readonly sinceMs: number;
};

/** The deleted versions that this site keeps of one bucket. */
export type KeptVersions = {
  readonly bucket: string;
  readonly versions: number;
  readonly bytes: number;
  /** How long they are kept. */
  readonly windowMs: number;
  /** When a version was last given up early for lack of space, if that was within the window. */
  readonly givenUpAtMs?: number | undefined;
  readonly massDeletion?: MassDeletion | undefined;
};

/** A bucket that was deleted in a protected pair, and that an undo can bring back. */
export type DeletedBucket = Pick<KeptVersions, 'bucket' | 'versions' | 'bytes' | 'givenUpAtMs'> & {
  readonly deletedAtMs: number;
  /** An undo from this time on covers the deletes that emptied the bucket. They are all kept until `untilMs`. */
  readonly sinceMs: number;
  readonly untilMs: number;
  /** A new bucket has the name, so the undo needs `into`. */
  readonly isNameTaken: boolean;
  /** If this site was the bucket's home: the site that keeps its objects, and in which the undo must run. */
  readonly replica?: string | undefined;
};

/** The deleted buckets are sorted by the time of their deletion, the latest first. */
export type Kept = { readonly kept: readonly KeptVersions[]; readonly deletedBuckets: readonly DeletedBucket[] };

export type UndoService = UnreplicatedService & {
  /**
   * Writes deleted versions again, through the bucket's home. It replaces nothing that was written after the delete.
   * The work ends when the call is aborted, and another call continues it. Rejects with `precondition_failed` if this
   * site has nothing to restore and another one may have. A bucket that was deleted since `sinceMs` is created
   * again first; that rejects with `already_exists` if another bucket is named `into`.
   */
  undoDeletes(input: UndoRequest, options?: CallOptions): AsyncIterable<UndoProgress>;
  /**
   * Gives up the versions that this site keeps under the prefix, also of deleted buckets of this name. Without a
   * prefix, those buckets can no longer return. Other sites keep theirs.
   * The result has a warning if deletes may still be on their way, whose versions the site would keep.
   */
  forgetDeleted(
    input: ForgetRequest,
    options?: CallOptions,
  ): Promise<{ readonly versions: number; readonly bytes: number; readonly warning?: string }>;
  /** Ends this site's report of a mass deletion. The deletes can still be undone. */
  acceptDeletion(input: { readonly bucket: string }, options?: CallOptions): Promise<{ readonly wasReported: boolean }>;
};
