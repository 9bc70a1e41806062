/** Says what has become of the data that a checkpoint names. Only the S3 API knows who may be told. */
import type { NamedData } from './provenance.ts';

/** The states of data in the site that answers, with a text for people. */
export const dataStates = {
  present: 'is in this site',
  incomplete: 'is being copied into this site, or removed',
  missing: 'was removed, or is not in this site',
  replaced: 'is gone, and another bucket has its name',
  unknown: 'cannot be checked with this access key',
} as const;
export type DataState = keyof typeof dataStates;

export type DataInfo = NamedData & { readonly state: DataState };

/** The bucket of a revision, unless a request names another one. */
export const defaultHub = 'hub';

export type ForkQuery = {
  readonly bucket: string;
  readonly prefix: string;
  /** If this is set, any other bucket of the name counts as `replaced`. */
  readonly forkId?: string | undefined;
};

export type RevisionQuery = {
  readonly bucket: string;
  /** As in `datasets/NAMESPACE/NAME`. */
  readonly repository: string;
  /** A branch, a tag, or at least seven digits of a commit id. */
  readonly revision: string;
  /** The search sees only these of the repository's private and public prefix. */
  readonly prefixes: readonly string[];
};

/** `wantsSites` asks where the data is durable, which in a mirror costs a scan of the revision. */
export type DataQuery = (ForkQuery | RevisionQuery) & { readonly wantsSites?: boolean | undefined };

/** All lists are empty if the bucket is not replicated, and will not be. */
export type DataSites = {
  readonly all: readonly string[];
  /** The sites of which this one can learn, now or later, that they have the data. */
  readonly visible: readonly string[];
  /** The sites that are known to have it. */
  readonly durableIn: readonly string[];
};

/** `problem` says why no commit may name the data, and what to do. */
export type FoundData =
  | { readonly state: 'missing' | 'replaced'; readonly problem: string }
  | {
      readonly state: 'present' | 'incomplete';
      readonly problem?: string | undefined;
      readonly data: NamedData;
      readonly sites: DataSites;
    };

/** How far a checkpoint has come together with all its data. A site counts only if it has both. */
export type DataProgress = {
  /** The list is empty if the checkpoint's bucket is not replicated. */
  readonly durableIn: readonly string[];
  readonly durableCount: number;
  /** No wait can bring `durableCount` above this number. */
  readonly maxCount: number;
  /** Set if the data lowers `maxCount`. It is the end of a sentence about the checkpoint, and says what to do. */
  readonly problem?: string | undefined;
};
