/**
 * Tells what part this site plays for a replicated bucket, and how far the bucket's links have come.
 *
 * The *home* decides whatever cannot be merged, and the other sites have *replicas*. Every transaction on a bucket
 * therefore calls `requireHome` or `requireWriter` with the record that its commit expects.
 *
 * A *link* replicates one bucket from a source site to a reading site (features/sites/link/link.ts). The reader stores
 * its position, and each end has a report. features/sites/roles/link-invariants.ts asserts the invariants of these
 * records.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import {
  bytesField,
  defineRecord,
  enumField,
  flagField,
  idField,
  idKey,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  terminator,
  textField,
  textKey,
  uintField,
} from './codec.ts';
import type { BucketRecord } from './records/bucket.ts';
import { type BucketSites, logPositionField, type SiteRoles } from './records/bucket-sites.ts';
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

const scanFields = {
  /**
   * features/sites/link/scan.ts explains the phases. Invariant: a scan goes through `check`, `add`, `remove`,
   * `tombstones` and `replay` in this order, and skips none. A new scan can replace it at any time.
   */
  phase: required(1, enumField(['check', 'add', 'remove', 'replay', 'tombstones'])),
  /** The catalog key of the last version or tombstone that this phase has finished. */
  after: optional(2, bytesField),
  /** This position in the source's log covers everything that the scan has seen. The replay ends there. */
  seen: required(3, logPositionField),
  /** The next two fields estimate what the phase `add` still has to compare. */
  leftVersions: required(4, uintField),
  leftBytes: required(5, uintField),
  /** The copy began empty, and was never complete. Such a scan may follow the log before the replay, up to `seen`. */
  isFirst: optional(6, flagField),
  /** The copy was empty when this very scan began, so it has missed no removal. */
  wasEmpty: optional(8, flagField),
  /** The phase `check` has counted the source's versions up to this catalog key. */
  countedTo: optional(7, bytesField),
};

export type ScanState = RecordOf<typeof scanFields>;

const rejoinFields = {
  /** Whether the next or the running scan may set versions aside and undo deletes. */
  isRunning: required(1, flagField),
  setAside: required(2, uintField),
  undoneDeletes: required(3, uintField),
};

const linkFields = {
  /** Every commit of the link expects the record and writes a new token, so two processes cannot both apply changes. */
  token: required(1, idField<string>()),
  /**
   * The position in the source's log up to which changes are applied. During a scan, changes before this position may
   * still be missing. A link without a position begins a scan. Invariant: the position never moves back, unless a new
   * scan begins.
   */
  applied: optional(2, logPositionField),
  /**
   * How many changes of the batch after `applied` are applied, too. A batch can need several commits. Invariant: the
   * number is 0 if the link has no position, and until the replay of a scan that is not the first.
   */
  appliedOfNext: required(3, uintField),
  /**
   * The end of that batch, while `appliedOfNext` is above 0. A source that was restored to the position `applied`
   * writes another batch after it, and only this position reveals that.
   */
  endOfNext: optional(6, logPositionField),
  /** The running scan. Invariant: a link that scans has a position. */
  scan: optional(4, recordField(defineRecord('scan', 1, scanFields))),
  /** The token that the record had before the last scan began. It tells one scan from another. */
  lastScan: optional(7, textField),
  /** This site has compared its quota with the home's as a standby. The log brings all later changes. */
  hasComparedQuota: optional(8, flagField),
  /** The running or the last rejoin. */
  rejoin: optional(5, recordField(defineRecord('rejoin', 1, rejoinFields))),
};

/** How far a link has come. The record is in the reader's catalog, and is committed together with the versions. */
export type LinkRecord = RecordOf<typeof linkFields>;
export const linkCodec = defineRecord('link', 1, linkFields);

export function linkKey(bucket: BucketId, source: string): Uint8Array {
  return keyOf('link', idKey(bucket), textKey(source));
}

const reportFields = {
  /**
   * The name and the number of the reading site. The number is 0 in a report that a new home has made for a reader
   * before their first contact. Invariant: the name is the reader in the record's key.
   */
  site: required(1, textField),
  siteNumber: required(2, uintField),
  /** The reader's position in the source's log. The source keeps the batches after it. */
  applied: optional(3, logPositionField),
  /**
   * The reader has all changes up to this revision of the source's catalog, so the source may drop older tombstones.
   * The reader's own report always has 0. Invariant: the revision is 0 while `isScanning` is set.
   */
  revision: required(4, uintField),
  /** The reader has everything that the source committed before this time, by the source's clock. */
  watermarkMs: optional(5, uintField),
  /** The time of the last contact, by the clock of this site. */
  contactMs: optional(6, uintField),
  /** How often the reader reports while nothing changes. */
  periodMs: required(7, uintField),
  isScanning: required(8, flagField),
  /** In the source, the next two fields count only what a scan has left. In the reader, they include the log. */
  pendingChanges: required(9, uintField),
  pendingBytes: required(10, uintField),
  problem: optional(11, textField),
  /**
   * The floor of a writer that reads another writer's log. The reader has dropped tombstones because the source had in
   * turn read the reader's log up to this sequence number. A source that has read less was restored from an old copy.
   * Invariant: only a writer raises a floor, in its own report, and the floor never falls while the report exists.
   */
  floor: optional(12, uintField),
  /** The bytes that differences have kept off the link. The reader counts them. */
  savedBytes: optional(13, uintField),
  /** The code of what `problem` advises; see `LinkRemedy`. */
  remedy: optional(14, textField),
  /** In the source, why a standby would not take over by itself, as full sentences. */
  arbiterProblem: optional(20, textField),
  /** In the source: too few of the reader's cold volumes work. */
  hasColdFailure: optional(30, flagField),
  /** In the source, this is set while the reader lacks tombstones that come close to their limit in bytes. */
  holdsTombstones: optional(15, flagField),
  /** The source has dropped tombstones up to this revision. The field is removed when `revision` reaches it. */
  droppedTo: optional(16, uintField),
  /**
   * The source stores the last watermark that the reader has sent back. It proves that the reader still followed the
   * source at that time.
   */
  confirmedMs: optional(17, uintField),
  /**
   * At `misdatedAtMs`, the source found the reader's next batch dated in the future. The changes up to the revision
   * `misdatedTo` existed by then, so the watermark cannot pass that time until the reader has them.
   */
  misdatedAtMs: optional(18, uintField),
  misdatedTo: optional(19, uintField),
};

/** The state of a link at the last contact. The source and the reader each have their own report. */
export type LinkReport = RecordOf<typeof reportFields>;
export const linkReportCodec = defineRecord('link report', 1, reportFields);

/** These values stand in for the report of a link that has not reported yet. */
export const noReport = { revision: 0, periodMs: 0, isScanning: true, pendingChanges: 0, pendingBytes: 0 };

export function linkReportKey(bucket: BucketId, { from, to }: { readonly from: string; readonly to: string }) {
  return keyOf('linkReport', idKey(bucket), textKey(from), terminator, textKey(to));
}

function linkReportsFrom(bucket: BucketId, source: string): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('linkReport', idKey(bucket), textKey(source), terminator);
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
