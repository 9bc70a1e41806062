/** The state of replication between sites, as the admin API reports it. */

import { counted } from '../../base/text/counted.ts';
import type { Issue } from './issues.ts';
import type { LastVerification } from './verification.ts';

/**
 * - `in-sync`: the replica has everything.
 * - `catching-up`: changes are on their way, in order.
 * - `scanning`: the replica compares its whole copy with the home's. Until that ends, the home answers its reads.
 * - `unreachable`: the two sites have had no contact for a while.
 * - `stopped`: the link cannot continue; `problem` says why and what to do.
 */
export type LinkState = 'in-sync' | 'catching-up' | 'scanning' | 'unreachable' | 'stopped';

/** The replication of one bucket from its home, or from another writer, to one site. Both sites report it. */
export type LinkStatus = {
  readonly from: string;
  readonly to: string;
  readonly state: LinkState;
  /**
   * Every write and delete that the home acknowledged before this time is durable in the replica. The time is in
   * milliseconds since the epoch, by the home's clock. It is undefined until the first scan has ended.
   */
  readonly watermarkMs?: number | undefined;
  /** The number of new versions, changed versions and deletes that the replica still lacks. */
  readonly pendingChanges: number;
  /** The size of the versions that the replica still lacks. Fewer bytes cross the link if it has some of the blocks. */
  readonly pendingBytes: number;
  /**
   * Set while the sites do not know what the replica lacks, because it has not begun a scan or needs a rejoin. That is
   * the state of the old home after a forced failover. The two fields above are then 0.
   */
  readonly isPendingUnknown?: boolean | undefined;
  /** The bytes that did not cross the link, because blocks came as differences. It is missing until one has. */
  readonly savedBytes?: number | undefined;
  /** Only in the source: too few of the receiving site's cold volumes work. The link goes on. */
  readonly hasColdFailure?: boolean | undefined;
  /** When the two sites last had contact, by the clock of the reporting site. Undefined if they never had. */
  readonly lastContactMs?: number | undefined;
  /** Full sentences that say what is wrong and what to do. */
  readonly problem?: string | undefined;
  /** What `problem` advises, if that is a rejoin or a forced failover. */
  readonly remedy?: LinkRemedy | undefined;
};

/** Returns what the states and the counts of the links do not tell, as parts of a list. */
export function caveatsOf(links: readonly LinkStatus[]): string[] {
  return [
    ...(links.some(({ isPendingUnknown }) => isPendingUnknown) ? ['backlog unknown'] : []),
    ...(links.some(({ hasColdFailure }) => hasColdFailure) ? ['cold volumes have failed'] : []),
  ];
}

export const linkRemedies = ['rejoin', 'wait-or-rejoin', 'failover'] as const;
export type LinkRemedy = (typeof linkRemedies)[number];

export type BucketReplicationStatus = {
  readonly bucket: string;
  readonly home: string;
  /** The home before a failover, until `copyset failback` has run there. */
  readonly formerHome?: string | undefined;
  /** All sites that have the bucket, with the home first. */
  readonly sites: readonly string[];
  /** The links that end or start in the reporting site. */
  readonly links: readonly LinkStatus[];
  /** The home reports all replicas, and a replica only itself. The field is missing while there is nothing to say. */
  readonly verifications?: readonly LastVerification[] | undefined;
  /** The epoch increases with every forced failover. */
  readonly epoch: number;
  /** The sites that accept writes. This field is set only in a multi-primary bucket. */
  readonly writers?: readonly string[] | undefined;
  readonly readsLatest: boolean;
  /** Only a standby that is `ready` has every acknowledged write. Writes wait for it unless it is `behind`. */
  readonly standby?: { readonly site: string; readonly state: 'behind' | 'arming' | 'ready' } | undefined;
  readonly failsOverAutomatically: boolean;
  /** Set if writes fail while the standby is lost, although the bucket fails over automatically. */
  readonly keepsLostStandby?: boolean | undefined;
  /** Why the reporting site accepts no writes, although it is the home. */
  readonly hold?: 'moving' | 'taking-over' | 'restored' | undefined;
  /** Full sentences that say what is wrong with the home or the arbiter, and what to do. */
  readonly problem?: string | undefined;
  /** The parts of `problem` with their codes, and the warnings about sites that are far behind. */
  readonly issues: readonly Issue[];
};

/** A change of a bucket's home, as it happened or as it would happen. */
export type TakeOver = {
  readonly bucket: string;
  readonly from: string;
  readonly to: string;
  /** `none` means that the site already is the home. */
  readonly kind: 'none' | 'planned' | 'forced';
  /** Whether the move is planned, or the standby is ready and no site or arbiter knows of a write that it lacks. */
  readonly isLossless: boolean;
  /** A site that has received more. It takes over first, and then hands over. */
  readonly via?: string | undefined;
  /** In a forced failover, writes that the old home acknowledged after this time may be lost. */
  readonly watermarkMs?: number | undefined;
  readonly lastContactMs?: number | undefined;
  /** The next two fields count what was known to be missing at the last contact. Later writes are unknown. */
  readonly pendingChanges: number;
  readonly pendingBytes: number;
  /** In the preview of a planned move: the open uploads that it would abort, with the keys of the first ten. */
  readonly lostUploads?: { readonly count: number; readonly keys: readonly string[] } | undefined;
  /** In the preview of a planned move: the number of locks that it would end. */
  readonly lostLocks?: number | undefined;
  /** The sites that do not answer, besides the old home. */
  readonly silentSites: readonly string[];
};

/** The database that decides automatic failovers, as the node that was asked sees it. */
export type ArbiterStatus = {
  /** The URL without its user, password and parameters. */
  readonly url: string;
  /** Why the last check has failed. Undefined if the arbiter answers. */
  readonly failure?: string | undefined;
};

/** A local bucket in which a rejoin has set writes aside. Delete markers count as versions. */
export type UnreplicatedWrites = {
  readonly bucket: string;
  readonly versions: number;
  /** False if the bucket has more versions than were counted. */
  readonly isAll: boolean;
  /**
   * The name to suggest for a new bucket that takes the copies. In the original bucket, a policy that protects the
   * original keys might not protect the copies.
   */
  readonly newBucket: string;
};

/** A read-only copy that the bucket's other sites have left behind. `home` is the last home that it knows of. */
export type DroppedCopy = { readonly bucket: string; readonly home: string };

/** The changes that a rejoin has made to a replica. */
export type RejoinReport = {
  /** The number of versions that the home did not know. They were moved to `setAsideIn`. */
  readonly setAside: number;
  /** The name of the local bucket for such versions. */
  readonly setAsideIn: string;
  /** The number of versions that were deleted in the replica and that the home still has. */
  readonly undoneDeletes: number;
  /** The names of the bucket's settings that now have another value, such as `policy`. */
  readonly changedSettings: readonly string[];
};

export type BucketLink = LinkStatus & { readonly bucket: string };

/** Returns the links of all buckets in one list. */
export function linksOf(replication: readonly BucketReplicationStatus[]): BucketLink[] {
  return replication.flatMap(({ bucket, links }) => links.map((link) => ({ bucket, ...link })));
}

/** Returns the age of the link's watermark. At a replica, it includes the difference between the two sites' clocks. */
export function lagMsOf({ watermarkMs }: LinkStatus, nowMs: number): number | undefined {
  return watermarkMs === undefined ? undefined : Math.max(0, nowMs - watermarkMs);
}

/** Names up to three buckets, such as `s3://a, s3://b`, or else counts them. Each bucket counts once. */
export function nameBuckets(items: readonly { readonly bucket: string }[]): string {
  const names = bucketsOf(items).map((bucket) => `s3://${bucket}`);
  return names.length <= 3 ? names.join(', ') : counted(names.length, 'bucket');
}

/** Returns each bucket's name once. */
export function bucketsOf(items: readonly { readonly bucket: string }[]): string[] {
  return [...new Set(items.map(({ bucket }) => bucket))];
}
