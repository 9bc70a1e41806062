/** The part of the admin API about concurrent writes to multi-primary buckets. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';

export type ConflictingVersion = {
  readonly versionId: string;
  /** The name of the site that wrote the version, or its number after `#` if it has left the group. */
  readonly site: string;
  /** The time of the write, by the clock of that site. */
  readonly modifiedAtMs: number;
  readonly bytes: number;
  readonly isDeleteMarker: boolean;
};

/** Two versions of a key that different sites wrote without knowing of each other. */
export type Conflict = {
  readonly bucket: string;
  readonly key: string;
  /** The version that hides the other one. It is no longer current if the key was written again afterwards. */
  readonly winner: ConflictingVersion & { readonly isCurrent: boolean };
  readonly other: ConflictingVersion;
};

/** The number of conflicts in a multi-primary bucket. In a large bucket, the number follows changes with a delay. */
export type ConflictCount = {
  readonly bucket: string;
  readonly count: number;
  /** False until the whole bucket has been read once since the process started. */
  readonly isAll: boolean;
};

export type ConflictService = {
  /**
   * Lists the conflicts that this site has received, sorted by bucket and key. By default it reads all multi-primary
   * buckets. Rejects with `precondition_failed` if the named bucket was never replicated.
   */
  listConflicts(
    input: { readonly bucket?: string; readonly prefix?: string },
    options?: CallOptions,
  ): AsyncIterable<Conflict>;
};
