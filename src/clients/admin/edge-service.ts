/** The part of the admin API about edges. The guarantees of contract.ts apply. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { Issue } from './issues.ts';

export type EdgeUsage = {
  readonly budgetBytes: number;
  /** The disk space that blocks take. */
  readonly usedBytes: number;
  /** The size of the pinned objects, and how much of them the edge does not have. */
  readonly pinnedBytes: number;
  readonly missingBytes: number;
};

/** An edge as its upstream sees it. The usage and the age of the view are what the edge has last reported. */
export type EdgeStatus = Partial<EdgeUsage> & {
  readonly name: string;
  readonly buckets: readonly string[];
  /** `new` until the edge has called for the first time. */
  readonly state: 'new' | 'connected' | 'disconnected';
  readonly lastContactMs?: number | undefined;
  readonly viewAgeMs?: number | undefined;
};

export type EdgePin = {
  readonly bucket: string;
  readonly prefix: string;
  readonly bytes: number;
  readonly missingBytes: number;
};

export type StatusAtEdge = EdgeUsage & {
  readonly edge: string;
  readonly summary: string;
  readonly version: string;
  readonly endpoint: string;
  readonly metrics: string;
  /** The addresses at which the edge calls its upstream. */
  readonly upstream: readonly string[];
  readonly state: 'connected' | 'disconnected' | 'removed';
  /** `viewAgeMs` is undefined until the bucket has been listed. Its requests are forwarded meanwhile. */
  readonly buckets: readonly { readonly name: string; readonly viewAgeMs?: number | undefined }[];
  readonly pins: readonly EdgePin[];
  /** The bytes of blocks that this process has received since it started. */
  readonly receivedBytes: number;
  /** Older edges omit this field. */
  readonly issues?: readonly Issue[];
  readonly problems: readonly string[];
};

export type EdgeGrant = { readonly name: string; readonly buckets: readonly string[] };

export type NewEdge = EdgeGrant & {
  /** What `copyset edge serve` needs. It cannot be shown again. */
  readonly token: string;
  /** The addresses at which the edge will call this site. */
  readonly addresses: readonly string[];
  /** The key with which applications read at the edge. It is valid only there. */
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
};

export type Warmup = { readonly bucket: string; readonly prefix: string; readonly action: 'pin' | 'check' | 'evict' };

export type EdgeService = {
  /** Rejects with `already_exists` if the name is taken, and with `not_found` for an unknown bucket. */
  addEdge(input: EdgeGrant, options?: CallOptions): Promise<NewEdge>;
  /** Replaces the list of an edge's buckets. */
  setEdge(input: EdgeGrant, options?: CallOptions): Promise<EdgeGrant>;
  /** The edge gets nothing more from this site, and deletes its data at its next contact. */
  removeEdge(input: { readonly name: string }, options?: CallOptions): Promise<EdgeGrant>;
  /** Only an edge has this operation and the next one, and it has no others. */
  statusAtEdge(input: Readonly<Record<never, never>>, options?: CallOptions): Promise<StatusAtEdge>;
  /**
   * `pin` rejects with `request.too_large` if the objects do not fit. For `check`, the
   * progress says how many of their bytes the edge has.
   */
  warmEdge(input: Warmup, options?: CallOptions): AsyncIterable<JobProgress>;
};
