/** The part of the admin API about lifecycle rules. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';

/** A bucket with enabled rules. The counts belong to the running pass, or else to the last one. */
export type LifecycleStatus = {
  readonly bucket: string;
  /** The state is `unknown` until the server has read the passes of a store with many buckets. */
  readonly state: 'unknown' | 'waiting' | 'running' | 'done';
  /** When a pass last ended. Until one has, it is the time at which the first one began. */
  readonly upToDateAtMs?: number | undefined;
  readonly scannedVersions: number;
  readonly expiredVersions: number;
  readonly deletedBytes: number;
  readonly abortedUploads: number;
  /** The versions that were sent to the cold placement. A job moves their data. */
  readonly coldVersions: number;
  readonly coldBytes: number;
  /** The versions that are due, but that object lock or a commit protects. */
  readonly protectedVersions: number;
  /** Why the rules are not being applied. */
  readonly problem?: string | undefined;
};

/** Something that a rule removes or moves. */
export type LifecycleEffect = {
  /** A current or noncurrent version, a delete marker that hides nothing, or an unfinished upload. */
  readonly kind: 'current' | 'noncurrent' | 'marker' | 'upload';
  /**
   * `hide` adds a delete marker, and `move` sends the version to the cold placement. `keep` means that object lock or a
   * commit protects the version from being removed.
   */
  readonly action: 'delete' | 'hide' | 'abort' | 'keep' | 'move';
  readonly key: string;
  readonly versionId?: string | undefined;
  readonly bytes: number;
  readonly ruleId: string;
  readonly dueAtMs: number;
};

export type LifecycleProgress = { readonly kind: 'progress'; readonly scannedVersions: number };

export type LifecycleService = {
  /**
   * Lists what one pass would remove or move now, or after `withinMs` if the bucket did not change. It changes nothing.
   * `configuration` is the XML of PutBucketLifecycleConfiguration; by default the bucket's rules are used. The last
   * item is the progress. Rejects with `request.invalid` if the rules are invalid, or if there are none.
   */
  explainLifecycle(
    input: {
      readonly bucket: string;
      readonly configuration?: string | undefined;
      readonly withinMs?: number | undefined;
    },
    options?: CallOptions,
  ): AsyncIterable<LifecycleEffect | LifecycleProgress>;
};

/** `status` describes the lifecycle passes of at most this many buckets. */
export const maxLifecycleStatuses = 100;
