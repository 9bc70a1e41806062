/**
 * A tombstone keeps a removed version from returning, so it may be dropped only when no site can send that version.
 *
 * 1. Every site that reads this site's log has reported that it has the tombstone.
 * 2. A writer then catches up with every other writer. Their logs may still contain the version, and the writer must
 *    read past those entries while it has the tombstone.
 * 3. For each other writer, it records how far that site had read its log, as the *floor*. A site that is later found
 *    below the floor was restored from an old copy, and may have the version again. That site must start over
 *    (roles/detect-restore.ts).
 * 4. Any site but the home waits until the home has dropped the tombstone. Only the home knows whether its replicas
 *    still need the tombstone, and this site must be able to send it to them if it becomes the home.
 *
 * Step 1 does not wait for a replica that only follows and lacks more removals than a log may hold. If that replica
 * needs a dropped tombstone, its scan finds a version that the home does not know, and its link stops.
 *
 * If the tombstones of all buckets exceed their limit in bytes, young ones that all readers have are dropped, too. If
 * those that readers lack exceed it on their own, step 1 waits only for writers and the standby in the buckets with
 * the most. The status warns of that at least one round earlier.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { dayMs } from '../../../base/units.ts';
import { logHeadCodec, logHeadKey } from '../../../store/catalog/records/bucket-log.ts';
import { tombstoneCodec, tombstonesIn, type VersionName } from '../../../store/catalog/records/version.ts';
import {
  isReplicated,
  isWriter,
  type LinkReport,
  noReport,
  type ReplicatedBucket,
  readersOf,
  readLink,
  readLinkReports,
  sourcesOf,
  waitsToWrite,
} from '../../../store/catalog/replicated.ts';
import { insertedOrigin } from '../../../store/catalog/stamps.ts';
import { readRecord, type Stored, scanRecords, unchanged } from '../../../store/catalog/stored.ts';
import type { Revision } from '../../../store/kv/kv.ts';
import { withRetriedReads } from '../../../store/kv/retried-reads.ts';
import { largestBeyond, warningRatio } from '../protocol/core/largest.ts';
import { isAwaitedStandby, ticketOf } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { lookUpVersions } from '../protocol/messages.ts';
import { askAbout, ignorePassing } from '../roles/agree.ts';
import { catchUpWith } from '../roles/catch-up.ts';
import { changeReport } from '../roles/link-reports.ts';
import { findUnchanged } from '../roles/store-roles.ts';

const tombstonesPerLookup = 512;
const deletesPerCommit = 32;
const maxCatchUpMs = 10 * 60_000;
/**
 * Only its tombstone keeps an undo from using the id of an inserted version again, which the other sites would ignore.
 * That tombstone outlasts the undo window by this time, because a replica that was down begins its window late.
 */
const keepInsertedMs = 30 * dayMs;

type Tombstone = Stored<VersionName> & { readonly revision: Revision };
type Reports = ReadonlyMap<string, Stored<LinkReport>>;

type Rules = { readonly keepMs: number; readonly waitsForFollowers: boolean };

/** The tombstones that a bucket still has. Some reader lacks `lackedBytes` of them. */
type Remainder = { bytes: number; lackedBytes: number; lastRevision: Revision };

/** Resolves with whether the tombstones were close to their limit after the old ones had been dropped. */
export async function dropAllTombstones(deps: SiteDependencies, options: CallOptions): Promise<boolean> {
  const { context, limits, log } = deps;
  const remainders = new Map<ReplicatedBucket, Remainder>();
  const dropIn = async (bucket: ReplicatedBucket, rules: Rules) => {
    const remainder = await dropTombstones(deps, bucket, rules, options).catch(ignorePassing);
    if (remainder !== undefined) remainders.set(bucket, remainder);
  };
  const beyond = (size: 'bytes' | 'lackedBytes', maxBytes: number) => {
    const sizes = remainders.entries().map(([bucket, remainder]) => [bucket, remainder[size]] as const);
    return largestBeyond(sizes, maxBytes);
  };
  const totalBytes = () => remainders.values().reduce((sum, { bytes }) => sum + bytes, 0);

  for (const bucket of await context.buckets.where(isReplicated, options))
    await dropIn(bucket, { keepMs: limits.keepTombstonesMs, waitsForFollowers: true });
  const isClose = totalBytes() > limits.maxLogBytes * warningRatio;
  for (const bucket of beyond('bytes', 0)) {
    if (totalBytes() <= limits.maxLogBytes) break;
    log.warn('Tombstones are dropped early, because they exceed max-log-bytes.', { bucket: bucket.name });
    await dropIn(bucket, { keepMs: 0, waitsForFollowers: true });
  }
  for (const bucket of beyond('lackedBytes', limits.maxLogBytes)) {
    const reports = await readLinkReports(context.kv, bucket, options);
    const hasWarned = reports.values().some(({ record }) => record.holdsTombstones === true);
    if (hasWarned) await dropIn(bucket, { keepMs: 0, waitsForFollowers: false });
  }
  const atRisk = new Set(beyond('lackedBytes', limits.maxLogBytes * warningRatio));
  for (const [bucket, { lastRevision }] of remainders)
    await markHolders(deps, bucket, atRisk.has(bucket) ? lastRevision : 0, options).catch(ignorePassing);
  return isClose;
}

async function dropTombstones(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  rules: Rules,
  options: CallOptions,
): Promise<Remainder> {
  const kv = withRetriedReads(deps.context.kv, deps.context.clock);
  const { sites } = bucket;
  const reports = await readLinkReports(kv, bucket, options);
  const receivedTo = leastReceived(reports, readersOf(sites));
  const upTo = await receivedByAll(deps, bucket, { ...rules, reports }, options);
  const passedMs = deps.context.stamps.passedMs();
  const keepMsOf = ({ site }: VersionName) =>
    Math.max(rules.keepMs, site >= insertedOrigin ? deps.limits.undoWindowMs + keepInsertedMs : 0);
  // This is read after `upTo`, which therefore excludes the tombstones that a later phase of a scan brings.
  let isBlocked = await needsAllTombstones(deps, bucket, options);
  // Only a writer needs steps 2 and 3. It runs them once, when it finds the first tombstone to drop.
  let isAgreed = !isWriter(sites);
  const remainder = { bytes: 0, lackedBytes: 0, lastRevision: 0 };
  const keep = ({ key, value, revision }: Tombstone) => {
    const bytes = key.byteLength + value.byteLength;
    remainder.bytes += bytes;
    if (revision > receivedTo) remainder.lackedBytes += bytes;
    remainder.lastRevision = Math.max(remainder.lastRevision, revision);
  };
  const drop = async (candidates: readonly Tombstone[]) => {
    // The tombstones are still counted if another site does not answer.
    isAgreed ||= (await agreeWithWriters(deps, bucket, reports, options).catch(ignorePassing)) === true;
    const dropped = isAgreed ? await droppedByHome(deps, bucket, candidates, options).catch(ignorePassing) : undefined;
    if (dropped === undefined) isBlocked = true;
    else await deleteTombstones(deps, bucket, dropped, options);
    for (const tombstone of new Set(candidates).difference(new Set(dropped))) keep(tombstone);
  };
  const old: Tombstone[] = [];
  for await (const tombstone of scanRecords(kv, tombstoneCodec, tombstonesIn(bucket.id), options)) {
    const isYoung = tombstone.record.removedAtMs > passedMs - keepMsOf(tombstone.record);
    if (isBlocked || tombstone.revision > upTo || isYoung) keep(tombstone);
    else if (old.push(tombstone) === tombstonesPerLookup) await drop(old.splice(0));
  }
  if (old.length > 0) await drop(old);
  return remainder;
}

/**
 * The replay of a scan may bring versions that only their tombstones keep out. So may the logs of other writers, which
 * a home with a hold or a site that waits to become a writer may have yet to read. A first copy that still adds
 * versions has no tombstone from beyond its position in the log, so neither the log nor a page can bring those back.
 */
async function needsAllTombstones(
  { context }: SiteDependencies,
  { id, sites }: ReplicatedBucket,
  options: CallOptions,
) {
  if (sites.hold !== undefined) return true;
  if (sites.isIncomplete !== true) return waitsToWrite(sites);
  const scan = (await readLink(context.kv, id, sites.home, options))?.scan;
  return scan?.isFirst !== true || scan.phase !== 'add';
}

/** Deletes the tombstones, after noting that in the reports of the readers that lack some of them. */
async function deleteTombstones(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  tombstones: readonly Tombstone[],
  options: CallOptions,
): Promise<void> {
  const kv = withRetriedReads(deps.context.kv, deps.context.clock);
  const last = Math.max(0, ...tombstones.map(({ revision }) => revision));
  const note = ({ revision, droppedTo = 0 }: LinkReport) =>
    last > Math.max(revision, droppedTo) ? { droppedTo: last } : undefined;
  await noteInReports(deps, bucket, note, options);
  for (let at = 0; at < tombstones.length; at += deletesPerCommit) {
    const some = tombstones.slice(at, at + deletesPerCommit);
    const expect = [unchanged(await findUnchanged(kv, bucket, options)), ...some.map(unchanged)];
    await kv.commit({ expect, delete: some.map(({ key }) => key) }, options);
  }
}

/** Marks the readers that are furthest behind if they have not reached `lastRevision`, and unmarks all others. */
async function markHolders(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  lastRevision: Revision,
  options: CallOptions,
) {
  const least = leastReceived(await readLinkReports(deps.context.kv, bucket, options), readersOf(bucket.sites));
  const note = ({ revision, holdsTombstones = false }: LinkReport) => {
    const holds = revision <= least && revision < lastRevision;
    return holds === holdsTombstones ? undefined : { holdsTombstones: holds };
  };
  await noteInReports(deps, bucket, note, options);
}

/** `note` returns the fields to change in a reader's report, or undefined. */
async function noteInReports(
  { context: { kv } }: SiteDependencies,
  bucket: ReplicatedBucket,
  note: (report: LinkReport) => Pick<LinkReport, 'holdsTombstones' | 'droppedTo'> | undefined,
  options: CallOptions,
): Promise<void> {
  const reports = await readLinkReports(kv, bucket, options);
  for (const to of readersOf(bucket.sites)) {
    const first = { ...noReport, site: to, siteNumber: 0 };
    if (note(reports.get(to)?.record ?? first) === undefined) continue;
    const withNote = (report: LinkReport = first) => ({ ...report, ...note(report) });
    await changeReport(kv, { bucket, from: bucket.sites.self, to }, withNote, options);
  }
}

function leastReceived(reports: Reports, readers: readonly string[]): Revision {
  return Math.min(...readers.map((site) => reports.get(site)?.record.revision ?? 0));
}

/** Runs step 1. Resolves with the revision of this site's catalog up to which the readers have every change. */
async function receivedByAll(
  { context: { kv }, limits }: SiteDependencies,
  { id, sites }: ReplicatedBucket,
  { reports, waitsForFollowers }: Rules & { readonly reports: Reports },
  options: CallOptions,
): Promise<Revision> {
  const { revision } = await kv.status(options);
  const removals = (await readRecord(kv, logHeadCodec, logHeadKey(id), options))?.record.end.removals ?? 0;
  // A new home continues the old home's counts, and after a forced failover it has no position for that site.
  const inherited = sites.writers === undefined ? sites.inherited : undefined;
  const isWaitedFor = (site: string) => {
    const isListedWriter = ticketOf(sites, site) !== undefined;
    const missingRemovals = removals - ((reports.get(site)?.record.applied ?? inherited)?.removals ?? 0);
    const isWorthWaiting = waitsForFollowers || isAwaitedStandby(sites, site);
    return isListedWriter || (isWorthWaiting && missingRemovals <= limits.maxLogChanges);
  };
  const waitedFor = readersOf(sites).filter(isWaitedFor);
  return Math.min(revision, leastReceived(reports, waitedFor));
}

/** Runs step 4. Resolves with those of the tombstones that the home has dropped, or with all of them in the home. */
async function droppedByHome(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  tombstones: readonly Tombstone[],
  options: CallOptions,
): Promise<readonly Tombstone[]> {
  const { home, self } = bucket.sites;
  if (home === self) return tombstones;
  const versions = tombstones.map(({ record }) => record);
  const { states } = await askAbout({ deps, bucket, site: home }, lookUpVersions, { versions }, options);
  return tombstones.filter((_, at) => states[at] === 'unknown');
}

/** Runs steps 2 and 3. Resolves with false if a writer is scanning, or no longer has what it has reported. */
async function agreeWithWriters(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  reports: Reports,
  options: CallOptions,
) {
  const { kv, clock } = deps.context;
  const { self, selfNumber } = bucket.sites;
  using limit = deadline(clock, maxCatchUpMs, 'catching up with the other writers', options);
  for (const site of sourcesOf(bucket.sites)) {
    const floor = reports.get(site)?.record.applied?.sequence;
    const applied = await catchUpWith({ deps, bucket, site }, { signal: limit.signal });
    if (floor === undefined || applied === undefined || applied.sequence < floor) return false;
    const first = { ...noReport, site: self, siteNumber: selfNumber };
    const withFloor = (own: LinkReport = first) => ({ ...own, floor: Math.max(floor, own.floor ?? 0) });
    await changeReport(kv, { bucket, from: site, to: self }, withFloor, options);
  }
  return true;
}
