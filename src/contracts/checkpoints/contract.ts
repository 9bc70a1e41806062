/** What the store and its clients say to each other about checkpoints. docs/checkpoints.md explains the terms. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { DataInfo, DataProgress, DataQuery, FoundData } from './data.ts';
import type { NamedData, Notes } from './provenance.ts';

export type CheckpointRule = {
  /** The folders of the runs, without the bucket. pattern.ts has the syntax. */
  readonly pattern: string;
  /** A checkpoint is due when this many others supersede it. Without this number, the rule deletes nothing. */
  readonly keep?: number | undefined;
  /** The multiples of this step are never due. */
  readonly every?: number | undefined;
  /** In how many sites a checkpoint must be durable. The default is 2 in a replicated bucket, and otherwise 1. */
  readonly sites?: number | undefined;
  /** How long the superseding checkpoints must have been durable, and the old one unchanged, before a deletion. */
  readonly graceMs?: number | undefined;
  /** Whether a commit may have far fewer bytes than the previous one. */
  readonly allowsSmaller?: boolean | undefined;
  /** Whether the checkpoints that stay, except the newest, go to the bucket's cold placement. */
  readonly cold?: boolean | undefined;
};

export const defaultGraceMs = 10 * 60_000;

/**
 * This tag on one of its files keeps a checkpoint, as its mark does. Clients set it before the mark, because that
 * either stops a deletion or fails, and because earlier releases know only the tag.
 */
export const keepTag = 'copyset-keep';

/** `put` replaces the rule that has the same pattern. `remove` is a pattern. */
export type CheckpointRuleChange = { readonly put: CheckpointRule } | { readonly remove: string };

/** Why a checkpoint is not due, with a text for people. */
export const keepReasons = {
  'no-keep': 'no rule with --keep',
  every: 'multiple of --every',
  tag: 'marked to be kept',
  locked: 'protected by object lock',
  'has-run': 'contains another run',
  unreadable: 'the run has an unreadable commit',
  newest: 'among the newest',
  larger: 'later ones are smaller',
  'not-durable': 'later ones are in too few sites',
} as const;
export type KeepReason = keyof typeof keepReasons;

/** A checkpoint, as its newest commit describes it. */
export type CheckpointInfo = {
  /** `s3://BUCKET/KEY`, with a final slash if the checkpoint is a folder. */
  readonly url: string;
  /** The URL of the parent folder. */
  readonly run: string;
  readonly step: number;
  /** It is `intact` if each committed file still has its size and its ETag. */
  readonly state: 'intact' | 'changed';
  /** Set if it has changed. The text names the first such file, as in `step-2/a.pt is missing`. */
  readonly change?: string | undefined;
  /** The number and the size of the committed files. */
  readonly files: number;
  readonly bytes: number;
  /** How many of them no longer exist. */
  readonly missingFiles: number;
  readonly committedAtMs: number;
  /** Whether it is marked to be kept, or one of its files has the tag `copyset-keep`. */
  readonly isTagged: boolean;
  /** The sites that are known to have its files and its commit. The list is empty if the bucket is not replicated. */
  readonly durableIn: readonly string[];
  /** What it was trained on, and the notes of its commit. Each is missing if the commit has none. */
  readonly data?: readonly DataInfo[] | undefined;
  readonly notes?: Notes | undefined;
};

/** A checkpoint that is due is deleted after the grace period. */
export type ListedCheckpoint = CheckpointInfo & {
  readonly isDue: boolean;
  readonly keptBecause?: KeepReason | undefined;
  /** Set if a rule sends it to the cold placement, or has done so. */
  readonly isCold?: boolean | undefined;
};

/** `warnings` are the reasons to doubt the answer, written for people. A client must show them. */
export type LatestCheckpoint =
  | { readonly outcome: 'found'; readonly checkpoint: CheckpointInfo; readonly warnings: readonly string[] }
  /** The run has no objects in the bucket's home, so a job may start from scratch. */
  | { readonly outcome: 'none' }
  /** This replica has no checkpoint to resume from, but the home may have one. */
  | { readonly outcome: 'ask-home' }
  /** A person must act. `problem` says why, and names the ways on. */
  | { readonly outcome: 'unclear'; readonly problem: string };

export type FileCount = { readonly files: number; readonly bytes: number };

/** The files of a run that no commit lists. No rule deletes them. They include a save that is still running. */
export type Uncommitted = FileCount & {
  /**
   * The first of them. An entry whose URL ends with a slash is a folder in which nothing is committed, and any other is
   * one file.
   */
  readonly entries: readonly (FileCount & { readonly url: string; readonly modifiedAtMs: number })[];
  /** Whether the run has more files than were counted. */
  readonly isPartial: boolean;
};

export type RunInfo = {
  /** `s3://BUCKET/FOLDER/`. */
  readonly url: string;
  /** What `latestCheckpoint` would answer in this site. */
  readonly latest: LatestCheckpoint;
  /** How many checkpoints its rules keep. It is undefined if no rule deletes any. */
  readonly keep?: number | undefined;
  readonly uncommitted: Uncommitted;
  /** Set if no rule can delete anything in the run, because one of its commits cannot be read. */
  readonly problem?: string | undefined;
};

export type CheckpointQuery = {
  /**
   * A folder with its final slash, or nothing for the bucket's root. The listing has the folder itself and its direct
   * subfolders if they have commits, and all runs below it that a rule names and that have files.
   */
  readonly prefix: string;
  /** The value of `next` in the previous page. */
  readonly after?: string | undefined;
  /** The listing is made as if this rule had been stored. It then has only the runs that this rule names. */
  readonly rule?: CheckpointRule | undefined;
};

/** Any page may be empty. */
export type CheckpointPage = {
  /** The runs that begin on this page. */
  readonly runs: readonly RunInfo[];
  /**
   * The checkpoints of a run begin with its newest commit, and may continue on the next page. Older ones whose files
   * have all been deleted are left out.
   */
  readonly checkpoints: readonly ListedCheckpoint[];
  readonly next?: string | undefined;
};

export type CheckpointProgress = {
  /** Undefined if no commit names the checkpoint. */
  readonly checkpoint?: CheckpointInfo | undefined;
  /** The key of the file with which a deletion would begin. A tag there either stops that deletion, or fails. */
  readonly firstKey?: string | undefined;
  /** Why a mark would not save it, and what to do instead. Clients then refuse to mark it. */
  readonly problemOfKeeping?: string | undefined;
  /** The key of its commit. */
  readonly commitKey?: string | undefined;
  /** The run accepts no commit with fewer bytes after this one, unless the request allows that. */
  readonly minNextBytes?: number | undefined;
  /** What the run's rules require. Without a rule, it is 2 in a replicated bucket, and otherwise 1. */
  readonly requiredSites: number;
  /** The number of sites that have the bucket. */
  readonly siteCount: number;
  /** The former home, if it has not returned since a failover. It counts as a site, but receives nothing. */
  readonly absentSite?: string | undefined;
  /** Set if the checkpoint names data. */
  readonly withData?: DataProgress | undefined;
};

/** `path` is the key of the checkpoint's object, or its folder. A folder may lack its final slash. */
export type CommitRequest<Data = readonly NamedData[]> = { readonly path: string } & (
  | {
      readonly step: number;
      /** Allows a step below the one from which a job would resume. */
      readonly isRollback?: boolean | undefined;
      /** Allows less than 99 % of the bytes of the previous checkpoint. */
      readonly allowsSmaller?: boolean | undefined;
      /** The checkpoint must have exactly this many files and bytes. Folder markers do not count. */
      readonly expected?: FileCount | undefined;
      /** The folder must have a file of this name, and no newer file unless `isAnyOrder` is set. */
      readonly lastFile?: string | undefined;
      /** Also allows a rollback while the run has saves without a commit. */
      readonly isAnyOrder?: boolean | undefined;
      /** Without this field, an intact checkpoint keeps the data of its earlier commit. */
      readonly data?: Data | undefined;
      /** An intact checkpoint also keeps its other notes. An empty text removes a note. */
      readonly notes?: Notes | undefined;
    }
  /**
   * Renews the ETags in the checkpoint's commit, whose files must all have their sizes. The commit keeps its place.
   * Comparing the content can take hours, so the client does that. `etags` says what it has compared: the SHA-256, in
   * hex, of the files' present ETags in the order of the commit, each followed by a newline.
   */
  | { readonly isCopied: true; readonly etags?: string | undefined }
);

/** A client names data by URLs, which the S3 API checks and resolves. `hub` is the bucket of those with `hf://`. */
export type ClientCommit = CommitRequest<{ readonly urls: readonly string[]; readonly hub: string }>;

export type CommitResult = {
  readonly checkpoint: CheckpointInfo;
  /** The key of the commit. */
  readonly key: string;
  /** It is false if the request has repeated an existing commit, and changed nothing. */
  readonly isWritten: boolean;
  /** Texts for people, which a client must show. */
  readonly warnings: readonly string[];
};

/** The calls that clients make. */
export type CheckpointRequests<Options, CommitOptions = Options, Commit = ClientCommit> = {
  readonly listCheckpointRules: (bucket: string, options?: Options) => Promise<readonly CheckpointRule[]>;
  readonly listCheckpoints: (bucket: string, query: CheckpointQuery, options?: Options) => Promise<CheckpointPage>;
  /** `run` is a folder with its final slash, or empty for the bucket's root. */
  readonly latestCheckpoint: (bucket: string, run: string, options?: Options) => Promise<LatestCheckpoint>;
  /** `path` is the key of the checkpoint's object, or its folder. A folder may lack its final slash. */
  readonly checkpointProgress: (bucket: string, path: string, options?: Options) => Promise<CheckpointProgress>;
  /**
   * Records the files that the checkpoint has now. Only the bucket's home does that. Repeating the request is harmless.
   *
   * Rejects with `request.invalid` and the reason if the checkpoint is empty, is not as the request describes it, has
   * shrunk, would turn the run back, or would give up a kept one. A fence whose lock is lost causes
   * `precondition_failed`.
   */
  readonly commitCheckpoint: (bucket: string, request: Commit, options?: CommitOptions) => Promise<CommitResult>;
};

/** The calls that the S3 API makes. All data in their replies has the state `unknown`. */
export type CheckpointCalls<Options = CallOptions, CommitOptions = Options> = CheckpointRequests<
  Options,
  CommitOptions,
  CommitRequest
> & {
  /** Looks data up in this site, for any sender. Rejects with `format.damaged` if a repository is damaged. */
  readonly findData: (query: DataQuery, options?: Options) => Promise<FoundData>;
};
