/** What the store and its clients say to each other about checkpoints. docs/checkpoints.md explains the terms. */
import type { CallOptions } from '../async/abort.ts';

export type CheckpointRule = {
  /** The keys of the checkpoints, without the bucket. pattern.ts has the syntax. */
  readonly pattern: string;
  /** The file that a writer stores after all others. Only a pattern of folders has one. */
  readonly lastFile?: string | undefined;
  /** A checkpoint is due when this many others supersede it. Without this number, the rule deletes nothing. */
  readonly keep?: number | undefined;
  /** The multiples of this step are never due. */
  readonly every?: number | undefined;
  /** In how many sites a checkpoint must be durable. The default is 2 in a replicated bucket, and otherwise 1. */
  readonly sites?: number | undefined;
  /** How long the superseding checkpoints must have been unchanged and durable before a deletion. */
  readonly graceMs?: number | undefined;
};

/** The part of a rule that a copy needs, and that anyone who may list the checkpoints may know. */
export type CheckpointLayout = Pick<CheckpointRule, 'pattern' | 'lastFile'>;

export const defaultGraceMs = 10 * 60_000;

/** No rule deletes a checkpoint if one of its files has this tag. */
export const keepTag = 'copyset-keep';

/** `put` replaces the rule that has the same pattern. `remove` is a pattern. */
export type CheckpointRuleChange = { readonly put: CheckpointRule } | { readonly remove: string };

/**
 * A checkpoint is `incomplete` without its last file, and `changed` if another file was written after that one. It is
 * `undersized` if it is so much smaller than the previous ones that its save may have been cut short.
 */
export type CheckpointState = 'complete' | 'incomplete' | 'changed' | 'undersized';

/** This metadata field of a last file holds the checkpoint's size in bytes, if a person has accepted that size. */
export const acceptedBytesName = 'copyset-accepted-bytes';

/** This metadata field of a shard names the last file that is to follow, encoded as by `encodeURIComponent`. */
export const lastFileName = 'copyset-last-file';

/** An upload puts this folder marker beside the last file that it deletes, until it has stored the new one. */
export const replacingMarker = '.copyset-replacing/';

/** Why a checkpoint is not due, with a text for people. */
export const keepReasons = {
  conflict: 'conflicts with another checkpoint',
  'no-keep': 'its rule has no --keep',
  every: 'multiple of --every',
  tag: 'has the tag copyset-keep',
  locked: 'protected by object lock',
  'other-rule': 'shares files with a checkpoint of another rule',
  newest: 'among the newest',
  size: 'needed to judge the size of higher steps',
  'not-superseded': 'higher steps are too small, not later, or in conflict',
  'not-durable': 'higher steps are in too few sites',
} as const;

export type KeepReason = keyof typeof keepReasons;

export type CheckpointFile = { readonly key: string; readonly modifiedAtMs: number };

export type CheckpointInfo = {
  /** `s3://BUCKET/KEY`, with a final slash if the checkpoint is a folder. */
  readonly url: string;
  /** The URL of the parent folder. */
  readonly run: string;
  readonly step: number;
  readonly state: CheckpointState;
  /** The size of its objects, without open uploads. */
  readonly bytes: number;
  /** The time of its newest file. */
  readonly modifiedAtMs: number;
  /** A checkpoint that is one object is its own last file. */
  readonly lastFile?: CheckpointFile | undefined;
  readonly newestOtherFile?: CheckpointFile | undefined;
  /** The sites that are known to have all its objects. The list is empty if the bucket is not replicated. */
  readonly durableIn: readonly string[];
};

/** A checkpoint that is due is deleted after the grace period. */
export type ListedCheckpoint = CheckpointInfo & {
  readonly isDue: boolean;
  readonly keptBecause?: KeepReason | undefined;
};

export type CheckpointQuery = {
  readonly prefix: string;
  /** The value of `next` in the previous page. */
  readonly after?: string | undefined;
  /** The listing is made as if this rule had been stored. */
  readonly rule?: CheckpointRule | undefined;
};

/** Each run is sorted by step, and may continue on the next page. Any page may be empty. */
export type CheckpointPage = {
  readonly checkpoints: readonly ListedCheckpoint[];
  /** One sentence for each run that is too large to be judged. */
  readonly problems: readonly string[];
  readonly next?: string | undefined;
  /** The rules that may match below the prefix. Only `view=layouts` has them, and it lists no checkpoints. */
  readonly layouts?: readonly CheckpointLayout[];
};

/** `warnings` are the reasons to doubt the answer, written for people. A client must show them. */
export type LatestCheckpoint =
  | { readonly outcome: 'found'; readonly checkpoint: CheckpointInfo; readonly warnings: readonly string[] }
  /** The bucket's home has nothing that looks like a finished save, so a job may start from scratch. */
  | { readonly outcome: 'none'; readonly warnings: readonly string[] }
  /** This replica has no finished save, but the home may have one. */
  | { readonly outcome: 'ask-home' }
  /** A person must choose the checkpoint. */
  | { readonly outcome: 'unclear'; readonly problem: string };

export type CheckpointProgress = {
  /** Undefined if the checkpoint has no file yet. */
  readonly checkpoint?: CheckpointInfo | undefined;
  /** The last files that its rules name, relative to its folder. A checkpoint that is one object has none. */
  readonly lastFiles: readonly string[];
  /** Whether one of its files has the tag `copyset-keep`. */
  readonly isTagged: boolean;
  readonly requiredSites: number;
  /** The number of sites that have the bucket. */
  readonly siteCount: number;
  /** The former home, if it has not returned since a failover. It counts as a site, but receives nothing. */
  readonly absentSite?: string | undefined;
  /** Whether the checkpoint is complete, and durable in the required sites. */
  readonly isSafe: boolean;
  /** Set if the checkpoint is undersized, but may still be whole. `wait` then shows it instead of failing. */
  readonly warning?: string | undefined;
};

/**
 * The questions that a site answers from its own catalog. The last two reject with `request.invalid` if no rule
 * matches, and with `request.too_large` if the run is too large to be judged.
 */
export type CheckpointCalls<Options = CallOptions> = {
  readonly listCheckpointRules: (bucket: string, options?: Options) => Promise<readonly CheckpointRule[]>;
  readonly listCheckpoints: (bucket: string, query: CheckpointQuery, options?: Options) => Promise<CheckpointPage>;
  /** `run` is a folder with its final slash, or empty for the bucket's root. */
  readonly latestCheckpoint: (bucket: string, run: string, options?: Options) => Promise<LatestCheckpoint>;
  /** `path` is the key of the checkpoint's object, or its folder with the final slash. */
  readonly checkpointProgress: (bucket: string, path: string, options?: Options) => Promise<CheckpointProgress>;
};
