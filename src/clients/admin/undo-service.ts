/** The part of the admin API that brings back versions of replicated buckets. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { UnreplicatedService } from './unreplicated-service.ts';

export type UndoRequest = {
  readonly bucket: string;
  readonly prefix: string;
  /** Deletes from this time on are undone. It is in milliseconds since the epoch. */
  readonly sinceMs: number;
  readonly dryRun?: boolean | undefined;
};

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

export type UndoService = UnreplicatedService & {
  /**
   * Writes deleted versions again, through the bucket's home. It replaces nothing that was written after the delete.
   * The work ends when the call is aborted, and another call continues it. Rejects with `precondition_failed` if this
   * site has nothing to restore and another one may have.
   */
  undoDeletes(input: UndoRequest, options?: CallOptions): AsyncIterable<UndoProgress>;
  /**
   * Gives up the versions that this site keeps under the prefix. Other sites keep theirs.
   * The result has a warning if deletes may still be on their way, whose versions the site would keep.
   */
  forgetDeleted(
    input: { readonly bucket: string; readonly prefix: string; readonly dryRun?: boolean | undefined },
    options?: CallOptions,
  ): Promise<{ readonly versions: number; readonly bytes: number; readonly warning?: string }>;
  /** Ends this site's report of a mass deletion. The deletes can still be undone. */
  acceptDeletion(input: { readonly bucket: string }, options?: CallOptions): Promise<{ readonly wasReported: boolean }>;
};
