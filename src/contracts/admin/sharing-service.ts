/** The part of the admin API for the data that objects share. The guarantees of contract.ts apply. */

import type { CallOptions } from '../../base/async/abort.ts';

export type SharingQuery = {
  readonly bucket: string;
  readonly prefix: string;
  /** The most versions to read, including old ones and delete markers. By default, there is no limit. */
  readonly countAtMost?: number | undefined;
};

/** The size of the current objects under a prefix. Both sizes are those of one copy. */
export type Sharing = {
  readonly objects: number;
  /** The sum of the objects' sizes. */
  readonly bytes: number;
  /** The size of their blocks, each counted once. It is at most `bytes`. */
  readonly distinctBytes: number;
  /** Whether `distinctBytes` comes from a sample, because there are very many blocks. The error is about 1 %. */
  readonly isEstimate: boolean;
  /** False if `countAtMost` ended the count. The numbers then describe only the first objects. */
  readonly isAll: boolean;
};

export type SharingService = {
  /** Reads the records and manifests of the objects, but none of their data. */
  measureSharing(input: SharingQuery, options?: CallOptions): Promise<Sharing>;
};
