/** Tells whether a bucket is replicated and which site is its home, and reads the records of its links. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import type { BucketRecord } from './records/bucket.ts';
import type { BucketSites, SiteRoles } from './records/bucket-sites.ts';
import {
  type LinkReport,
  linkCodec,
  linkKey,
  linkReportCodec,
  linkReportKey,
  linkReportsFrom,
} from './records/link.ts';
import { readRecord, type Stored, scanRecords } from './stored.ts';

export type ReplicatedBucket = BucketRecord & { readonly sites: BucketSites };

/** Whether the bucket is in several sites now. This site may be its home or a replica. */
export function isReplicated(bucket: BucketRecord): bucket is ReplicatedBucket {
  return bucket.sites !== undefined && bucket.sites.replicas.length > 0;
}

/** Whether the bucket is replicated and this site is its home. The home may have a hold. */
export function isHome(bucket: BucketRecord): bucket is ReplicatedBucket {
  return isReplicated(bucket) && bucket.sites.home === bucket.sites.self;
}

/** Whether another site is the bucket's home. This site may be a writer all the same. */
export function isReplica(bucket: BucketRecord): bucket is ReplicatedBucket {
  return bucket.sites !== undefined && bucket.sites.home !== bucket.sites.self;
}

/** Whether this site is one of the writers of a multi-primary bucket. It may be the home or a replica. */
export function isWriter({ writers, self, ticket }: BucketSites): boolean {
  return writers?.some((writer) => writer.site === self && writer.ticket === ticket) === true;
}

/** Whether this site's copy takes no writes from clients, because it only follows the home or was dropped. */
export function isPassive({ sites }: BucketRecord): boolean {
  return sites !== undefined && (sites.dropped !== undefined || (sites.home !== sites.self && !isWriter(sites)));
}

/** Whether this site is the bucket's standby, in any state. */
export function isStandby({ sites }: BucketRecord): boolean {
  return sites !== undefined && sites.standby?.site === sites.self;
}

/** Whether the bucket is multi-primary, but this site is not yet, or no longer, one of its writers. */
export function waitsToWrite(sites: BucketSites): boolean {
  return sites.writers !== undefined && !isWriter(sites);
}

/**
 * Whether this site is a writer that commits ordinary writes itself. While the roles are draining, it forwards them.
 */
export function acceptsWrites(sites: BucketSites): boolean {
  return isWriter(sites) && sites.isDraining !== true;
}

/** Returns all sites of a bucket, the home first. */
export function sitesOf({ home, replicas }: SiteRoles): string[] {
  return [home, ...replicas];
}

/** Returns the sites whose logs this site reads. Writers read each other's logs, and other replicas read the home's. */
export function sourcesOf(sites: BucketSites): string[] {
  if (isWriter(sites)) return otherWriters(sites);
  return sites.home === sites.self ? [] : [sites.home];
}

/** Returns the sites that read this site's log. A restored home serves its log to no site. */
export function readersOf(sites: BucketSites): readonly string[] {
  if (sites.home === sites.self) return sites.hold === 'restored' ? [] : sites.replicas;
  return isWriter(sites) ? otherWriters(sites) : [];
}

function otherWriters({ writers = [], self }: BucketSites): string[] {
  return writers.map(({ site }) => site).filter((site) => site !== self);
}

/**
 * Throws `site.not_home` unless this site may make a change that needs a decision: a conditional write, or a change of
 * tags, an ACL or settings. A transaction must call this with the record that its commit expects, so it must call it
 * again in every retry.
 */
export function requireHome(bucket: BucketRecord): void {
  const { name, sites } = bucket;
  if (sites === undefined) return;
  const { home, self, hold, dropped } = sites;
  if (dropped !== undefined) {
    const problem = `Bucket ${name} is read-only in site ${self}, because its other sites go on without this copy`;
    throw new CopysetError('site.not_home', `${problem}. Use site ${dropped.home}, or see \`copyset status\``);
  }
  if (home === self && isUnsettled(bucket)) throw unsettled(name);
  if (home === self && hold === undefined) return;
  const problem = hold === undefined ? `is a replica here; change it in its home site ${home}` : holds[hold];
  throw new CopysetError('site.not_home', `Bucket ${name} ${problem}`, { details: { home } });
}

/** Whether the bucket is being created or deleted. A failover could cancel either, so no client may learn of it. */
export function isUnsettled({ sites }: BucketRecord): boolean {
  return sites?.isUnconfirmed === true || sites?.isDeleting === true;
}

export function unsettled(name: string): CopysetError {
  const problem = `Bucket ${name} is being created or deleted, which needs its standby`;
  return new CopysetError('site.not_home', `${problem}; try again`);
}

const holds = {
  moving: 'is moving to another site; try again',
  'taking-over': 'is failing over to this site; try again',
  restored: 'was restored from an old copy in this site, and serves no requests; `copyset status` says what to do',
};

/** Works like `requireHome`, but for an ordinary write, which every writer of a multi-primary bucket may make. */
export function requireWriter(bucket: BucketRecord): void {
  if (!isReplica(bucket) || !acceptsWrites(bucket.sites)) requireHome(bucket);
}

/**
 * Works like `requireHome`, for a change of an open upload. In a multi-primary bucket, an upload belongs to the site in
 * which it began.
 */
export function requireSiteOfUploads(bucket: BucketRecord): void {
  if (bucket.sites?.writers === undefined) requireHome(bucket);
}

/** Returns how far this site has read the log of `source`, or undefined if that link has never committed. */
export async function readLink(kv: Kv, bucket: BucketId, source: string, options: CallOptions) {
  return (await readRecord(kv, linkCodec, linkKey(bucket, source), options))?.record;
}

/** Returns the reports of the links that start in this site, by the name of the reading site. */
export async function readLinkReports(
  kv: Kv,
  { id, sites }: ReplicatedBucket,
  options: CallOptions = {},
): Promise<Map<string, Stored<LinkReport>>> {
  const reports = new Map<string, Stored<LinkReport>>();
  for await (const report of scanRecords(kv, linkReportCodec, linkReportsFrom(id, sites.self), options))
    reports.set(report.record.site, report);
  return reports;
}

/** Whether this site's copy of the bucket may lack versions, because it is being scanned or must rejoin. */
export function mayLackVersions({ sites }: BucketRecord): boolean {
  return sites?.isIncomplete === true || sites?.hold === 'restored';
}

/** Reads the report of the link from `source` to this site. */
export function readOwnReport(kv: Kv, { id, sites }: ReplicatedBucket, source: string, options: CallOptions) {
  return readRecord(kv, linkReportCodec, linkReportKey(id, { from: source, to: sites.self }), options);
}

/**
 * A ready standby can take over while the home is cut off or paused. Returns the latest time at which the standby is
 * known not to have taken over, or 0 if there is none. Returns Infinity unless this site is a home with a ready
 * standby.
 */
export async function readUnreplacedMs(kv: Kv, { id, sites }: ReplicatedBucket, options: CallOptions): Promise<number> {
  const { home, self, standby } = sites;
  if (home !== self || standby?.state !== 'ready') return Number.POSITIVE_INFINITY;
  const report = await readRecord(kv, linkReportCodec, linkReportKey(id, { from: self, to: standby.site }), options);
  return report?.record.confirmedMs ?? 0;
}

/**
 * Returns a time before which this site has every write that other sites have accepted. It is 0 if none is known, and
 * Infinity if no other site accepts writes.
 */
export async function readCompleteMs(kv: Kv, bucket: ReplicatedBucket, options: CallOptions): Promise<number> {
  const reports = await Promise.all(sourcesOf(bucket.sites).map((site) => readOwnReport(kv, bucket, site, options)));
  const watermarks = reports.map((report) => report?.record.watermarkMs ?? 0);
  return Math.min(await readUnreplacedMs(kv, bucket, options), ...watermarks);
}
