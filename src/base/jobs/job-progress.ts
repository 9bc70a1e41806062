/** How the admin API reports long-running work. */
import type { ErrorCode } from '../errors.ts';

export type JobKind =
  | 'repair'
  | 'move'
  | 'quota-count'
  | 'fork'
  | 'fork-removal'
  | 'hub-cleanup'
  | 'drain'
  | 'retire'
  | 'replace'
  | 'forget'
  | 'rebalance'
  | 'rejoin'
  | 'site-scan'
  | 'site-verify'
  | 'target-scan'
  | 'scrub'
  | 'compare'
  | 'journal-scrub'
  | 'collect'
  | 'backup'
  | 'prune'
  | 'drill'
  | 'restore'
  | 'rewrap'
  | 'warmup'
  | 'loss-search'
  | 'catalog-verify'
  | 'catalog-rebuild'
  | 'catalog-migrate';

/** A one-sentence description of a problem, and the location of the problem. */
export type Finding = { readonly where: string; readonly problem: string };

export type JobProgress = {
  readonly id: string;
  readonly kind: JobKind;
  readonly state: 'running' | 'done' | 'failed';
  /** The node that runs the job, unless it is the one that was asked. */
  readonly node?: string | undefined;
  /** The volume that the job is about, if any. */
  readonly volume?: string | undefined;
  /** Its name when the job began. A job that removes the volume leaves no other way to look that up. */
  readonly volumeName?: string | undefined;
  /** The node that the job is about, if any. */
  readonly ofNode?: string | undefined;
  /** The bucket that the job is about, if any. */
  readonly bucket?: string | undefined;
  readonly unit: 'blocks' | 'bytes' | 'partitions' | 'revisions' | 'records' | 'packs' | 'buckets';
  readonly done: number;
  /** The total number of units, or undefined while it is unknown. */
  readonly total?: number | undefined;
  readonly startedAtMs: number;
  /** Estimated remaining time; undefined while unknown. */
  readonly etaMs?: number | undefined;
  /** Set until the job first reports on its work. Until then, it may still refuse its request. */
  readonly isPreparing?: boolean | undefined;
  /** What keeps a running job from going on, such as a volume that is offline. */
  readonly waitsFor?: string | undefined;
  /** Problems found since the previous report. */
  readonly findings?: readonly Finding[];
  /** Why the job failed. */
  readonly error?: string | undefined;
  readonly errorCode?: ErrorCode | undefined;
  readonly errorParts?: ErrorParts | undefined;
};

/** The parts of an error whose text ends with advice for the command line. */
export type ErrorParts = {
  /** What is wrong, and what to do about it. */
  readonly problem?: string | undefined;
  readonly advice?: string | undefined;
  /** What `force` would accept, as full sentences. */
  readonly losses?: readonly string[] | undefined;
};
