/** The part of the admin API about edges. The guarantees of contract.ts apply. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { FrontStatus } from './front-status.ts';
import type { Issue } from './issues.ts';

export type EdgeUsage = {
  readonly budgetBytes: number;
  /** The disk space that blocks take. */
  readonly usedBytes: number;
  /** The size of the pinned objects, and how much of them the edge does not have. */
  readonly pinnedBytes: number;
  readonly missingBytes: number;
  /** The bytes that differences have kept off the link since the edge's process started. */
  readonly savedBytes?: number | undefined;
};

/** Where an edge has got the bytes of blocks from, since its process started. */
export type ByteSources = { readonly site: number; readonly members: number; readonly disk: number };

/** A machine of a fleet, as it has last reported to the site. */
export type MemberStatus = EdgeUsage & {
  readonly name: string;
  /** The address at which the other members call it. */
  readonly address: string;
  /** `silent` after 30 seconds without a report. */
  readonly state: 'connected' | 'silent';
  readonly lastContactMs: number;
  readonly viewAgeMs?: number | undefined;
  readonly bytesFrom?: ByteSources | undefined;
  /** The next two lists name up to eight members that this one skips. */
  readonly cannotReach: readonly string[];
  readonly gotWrongBytesFrom: readonly string[];
  /** The addresses of other machines that use the same name. */
  readonly duplicates: readonly string[];
  readonly isDiskFailing?: boolean | undefined;
};

/**
 * An edge as its upstream sees it. The usage and the age of the view are what the edge has last reported. A fleet has
 * the sums and the oldest view of its connected members.
 */
export type EdgeStatus = Partial<EdgeUsage> & {
  readonly name: string;
  readonly buckets: readonly string[];
  /** The granted buckets that were deleted. The edge cannot read later buckets with these names. */
  readonly deletedBuckets?: readonly string[] | undefined;
  /** `new` until the edge has called for the first time. */
  readonly state: 'new' | 'connected' | 'disconnected';
  /** The pins that were set at this site, oldest first. */
  readonly pins?: readonly SitePinStatus[] | undefined;
  readonly lastContactMs?: number | undefined;
  readonly bytesFrom?: ByteSources | undefined;
  /** The last write to the disk has failed, in a fleet on any member. */
  readonly isDiskFailing?: boolean | undefined;
  /** Only a fleet has this field. */
  readonly members?: readonly MemberStatus[] | undefined;
  readonly viewAgeMs?: number | undefined;
};

/**
 * Why a machine will not have its part of a pin. `duplicate` is a name that several machines use, and `gone` is a name
 * in the pin that no member has any more. An `unreachable` member has its part, but others cannot read it.
 */
export type UnmetPinReason = 'silent' | 'full' | 'failing' | 'encrypted' | 'duplicate' | 'gone' | 'unreachable';

export type SitePinStatus = {
  /** `s3://BUCKET/PREFIX` */
  readonly location: string;
  /** The members that keep all blocks instead of their share, or only `all`. */
  readonly machines: readonly string[];
  readonly state: 'loading' | 'loaded' | 'unmet';
  /** The sums over the machines that have reported, so a block counts once for each machine that keeps it. */
  readonly bytes: number;
  readonly missingBytes: number;
  /** The machines that have not reported since the pins or the members have changed. */
  readonly waitsFor: readonly string[];
  readonly unmet: readonly { readonly machine: string; readonly obstacle: UnmetPinReason }[];
};

export type EdgePin = {
  /** The pin was set at the upstream. In a fleet, the sizes are then those of this member's part. */
  readonly isFromSite?: boolean | undefined;
  readonly bucket: string;
  readonly prefix: string;
  readonly bytes: number;
  readonly missingBytes: number;
};

export const memberStates = ['up', 'silent', 'unreachable', 'slow', 'failing', 'wrong-bytes'] as const;

/**
 * What one member of a fleet knows of another. A `silent` one does not call the site, and a `failing` one cannot store
 * or fetch blocks. `up` means only that no call to it has failed lately.
 */
export type MemberState = (typeof memberStates)[number];

export type FleetAtMember = {
  /** The name of this member, and the address that it gives the site. */
  readonly member: string;
  readonly address: string;
  /** The site's last list, which includes this member once the site has admitted it. */
  readonly members: readonly { readonly name: string; readonly address: string; readonly state: MemberState }[];
};

export type StatusAtEdge = EdgeUsage & {
  readonly edge: string;
  readonly summary: string;
  readonly version: string;
  readonly endpoint: string;
  readonly metrics: string;
  readonly front: FrontStatus;
  /** The addresses at which the edge calls its upstream. */
  readonly upstream: readonly string[];
  readonly state: 'connected' | 'disconnected' | 'removed';
  /** `viewAgeMs` is undefined until the bucket has been listed. Its requests are forwarded meanwhile. */
  readonly buckets: readonly { readonly name: string; readonly viewAgeMs?: number | undefined }[];
  readonly pins: readonly EdgePin[];
  /** The bytes of blocks that this process has received from its upstream since it started. */
  readonly receivedBytes: number;
  /**
   * The bytes of blocks that came from the site and from other members since the start, and the bytes of downloads that
   * were on the disk when the download began.
   */
  readonly bytesFrom: { readonly site: number; readonly members: number; readonly disk: number };
  /** Only a member of a fleet has this field. */
  readonly fleet?: FleetAtMember | undefined;
  readonly issues: readonly Issue[];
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

/** `name` is that of the edge. `machines` are the members that keep all blocks, or only `all`. */
export type WarmupFromSite = Warmup & { readonly name: string; readonly machines?: readonly string[] | undefined };

export type EdgeService = {
  /** Rejects with `already_exists` if the name is taken, and with `not_found` for an unknown bucket. */
  addEdge(input: EdgeGrant, options?: CallOptions): Promise<NewEdge>;
  /** Replaces the list of an edge's buckets. It needs `force` to grant a name in `deletedBuckets` again. */
  setEdge(input: EdgeGrant & { readonly force?: boolean | undefined }, options?: CallOptions): Promise<EdgeGrant>;
  /**
   * The edge gets nothing more from this site, and deletes its data at its next contact. If another site has not
   * confirmed that within ten seconds, the call rejects like `removeKey`, and so does a repetition.
   */
  removeEdge(input: { readonly name: string }, options?: CallOptions): Promise<EdgeGrant>;
  /**
   * `pin` stores the pin, and reports until no machine of the edge is loading it. The last progress is `failed` if one
   * lacks its part, and the pin stays. `check` concerns the pins at and below the path, and `evict` only the one at the
   * path. Both report once.
   * Rejects with `not_found` for an unknown edge, member, path or pin, with `precondition_failed` if the edge cannot
   * have the bucket, and with `request.too_large` if there are too many pins.
   */
  warmEdgeFromSite(input: WarmupFromSite, options?: CallOptions): AsyncIterable<JobProgress>;
  /** Only an edge has this operation and the next one, and it has no others. */
  statusAtEdge(input: Readonly<Record<never, never>>, options?: CallOptions): Promise<StatusAtEdge>;
  /**
   * `pin` rejects with `request.too_large` if the objects do not fit. For `check`, the
   * progress says how many of their bytes the edge has.
   */
  warmEdge(input: Warmup, options?: CallOptions): AsyncIterable<JobProgress>;
};
