/** The part of the admin API for forks. The guarantees of contract.ts apply. */

import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { CallerOptions } from './bucket-rights.ts';

export type ForkRequest = {
  /** The source. */
  readonly bucket: string;
  /** The fork gets the objects whose keys begin with this text, under the same keys. */
  readonly prefix: string;
  /** The name of the new bucket. */
  readonly name: string;
  readonly isReadOnly?: boolean | undefined;
};

/** The origin of a fork. */
export type ForkStatus = {
  /** It stays the same in all sites and after a restore. A later fork of the same name has another id. */
  readonly id: string;
  readonly bucket: string;
  readonly prefix: string;
  /** When the source had these objects. It is undefined while the fork is being filled or removed. */
  readonly atMs?: number | undefined;
  readonly isReadOnly: boolean;
};

/** Whether `removeFork` deletes the fork with its objects. Any other one is removed like an ordinary bucket. */
export function isRemovedWhole({
  isReadOnly,
  atMs,
}: Partial<Pick<ForkStatus, 'atMs'> & Pick<ForkRequest, 'isReadOnly'>>): boolean {
  return isReadOnly === true || atMs === undefined;
}

export type ForkService = {
  /**
   * Creates a bucket with the objects that the source has at one moment shortly before the job ends. It copies no data.
   * The bucket refuses reads until then, and a job that fails removes it. Repeating an interrupted call starts over.
   *
   * Rejects with `not_found` if no object has the prefix, with `already_exists` if the name is taken, with
   * `precondition_failed` if the source may lack objects in this site, and with `access.denied` unless the caller may
   * create the bucket and list the prefix. The job fails if the caller may not read one of the objects.
   */
  forkBucket(input: ForkRequest, options?: CallerOptions): AsyncIterable<JobProgress>;
  /**
   * Removes a read-only or unfinished fork with its objects. Without `force`, it rejects with `precondition_failed` if
   * a checkpoint in this site names the fork as its data. An interrupted removal goes on by itself.
   */
  removeFork(
    input: { readonly bucket: string; readonly force?: boolean | undefined },
    options?: CallerOptions,
  ): AsyncIterable<JobProgress>;
};
