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
 * If the tombstones of all buckets exceed their limit in bytes, the buckets with the most also drop young tombstones.
 * If that is not enough, their step 1 waits only for writers and the standby.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { logHeadCodec, logHeadKey } from '../../store/catalog/records/bucket-log.ts';
import { type LinkReport, noReport } from '../../store/catalog/records/link.ts';
import { tombstoneCodec, tombstonesIn } from '../../store/catalog/records/tombstone.ts';
import type { VersionName } from '../../store/catalog/records/version.ts';
import {
  isReplicated,
  isWriter,
  type ReplicatedBucket,
  readersOf,
  readLinkReports,
  sourcesOf,
  waitsToWrite,
} from '../../store/catalog/replicated.ts';
import { readRecord, type Stored, scanRecords, unchanged } from '../../store/catalog/stored.ts';
import type { Revision } from '../../store/kv/kv.ts';
import { withRetriedReads } from '../../store/kv/retried-reads.ts';
import { catchUpWith } from './catch-up.ts';
import { largestBeyond } from './core/largest.ts';
import { isAwaitedStandby, ticketOf } from './core/roles.ts';
import { lookUpVersions } from './link/messages.ts';
import { changeReport } from './link/reports.ts';
import type { SiteParts } from './parts.ts';
import { askAbout, ignorePassing } from './roles/agree.ts';
import { findUnchanged } from './roles/store-roles.ts';

const tombstonesPerLookup = 512;
const deletesPerCommit = 32;
const maxCatchUpMs = 10 * 60_000;

type Tombstone = Stored<VersionName>;
type Reports = ReadonlyMap<string, Stored<LinkReport>>;

type Rules = { readonly keepMs: number; readonly waitsForFollowers: boolean };

/** Resolves with whether the tombstones exceeded their limit after the old ones had been dropped. */
export async function dropAllTombstones(parts: SiteParts, options: CallOptions): Promise<boolean> {
  const { context, limits, log } = parts;
  const sizes = new Map<ReplicatedBucket, number>();
  const dropIn = async (buckets: readonly ReplicatedBucket[], rules: Rules) => {
    for (const bucket of buckets)
      sizes.set(bucket, (await dropTombstones(parts, bucket, rules, options).catch(ignorePassing)) ?? 0);
    return largestBeyond(sizes, limits.maxLogBytes);
  };
  const all = await context.buckets.where(isReplicated, options);
  const largest = await dropIn(all, { keepMs: limits.keepTombstonesMs, waitsForFollowers: true });
  for (const { name } of largest)
    log.warn('Tombstones are dropped early, because they exceed max-log-bytes.', { bucket: name });
  const stillLarge = await dropIn(largest, { keepMs: 0, waitsForFollowers: true });
  await dropIn(
    stillLarge.filter((bucket) => largest.includes(bucket)),
    { keepMs: 0, waitsForFollowers: false },
  );
  return largest.length > 0;
}

/** Resolves with the size of the tombstones that the rules keep, or with undefined if none may be dropped now. */
async function dropTombstones(
  parts: SiteParts,
  bucket: ReplicatedBucket,
  rules: Rules,
  options: CallOptions,
): Promise<number | undefined> {
  const kv = withRetriedReads(parts.context.kv, parts.context.clock);
  const { sites } = bucket;
  // The replay of a scan may bring versions that only their tombstones keep out. So may the logs of other writers,
  // which a home with a hold or a site that waits to become a writer may have yet to read.
  if (sites.isIncomplete === true || sites.hold !== undefined) return undefined;
  if (waitsToWrite(sites)) return undefined;
  const reports = await readLinkReports(kv, bucket, options);
  const upTo = await receivedByAll(parts, bucket, { ...rules, reports }, options);
  const maxRemovedMs = parts.context.stamps.passedMs() - rules.keepMs;
  // Only a writer needs steps 2 and 3. It runs them once, when it finds the first tombstone to drop.
  let isAgreed = !isWriter(sites);
  const drop = async (candidates: readonly Tombstone[]) => {
    const tombstones = [...(await droppedByHome(parts, bucket, candidates, options))];
    while (tombstones.length > 0) {
      const some = tombstones.splice(0, deletesPerCommit);
      const expect = [unchanged(await findUnchanged(kv, bucket, options)), ...some.map(unchanged)];
      await kv.commit({ expect, delete: some.map(({ key }) => key) }, options);
    }
  };
  let keptBytes = 0;
  const old: Tombstone[] = [];
  for await (const tombstone of scanRecords(kv, tombstoneCodec, tombstonesIn(bucket.id), options)) {
    if (tombstone.revision > upTo || tombstone.record.removedAtMs > maxRemovedMs) {
      keptBytes += tombstone.key.byteLength + tombstone.value.byteLength;
      continue;
    }
    isAgreed ||= await agreeWithWriters(parts, bucket, reports, options);
    if (!isAgreed) return undefined;
    if (old.push(tombstone) === tombstonesPerLookup) await drop(old.splice(0));
  }
  if (old.length > 0) await drop(old);
  return keptBytes;
}

/** Runs step 1. Resolves with the revision of this site's catalog up to which the readers have every change. */
async function receivedByAll(
  { context: { kv }, limits }: SiteParts,
  { id, sites }: ReplicatedBucket,
  { reports, waitsForFollowers }: Rules & { readonly reports: Reports },
  options: CallOptions,
): Promise<Revision> {
  const { revision } = await kv.status(options);
  const removals = (await readRecord(kv, logHeadCodec, logHeadKey(id), options))?.record.end.removals ?? 0;
  const isWaitedFor = (site: string) => {
    const isListedWriter = ticketOf(sites, site) !== undefined;
    const missingRemovals = removals - (reports.get(site)?.record.applied?.removals ?? 0);
    const isWorthWaiting = waitsForFollowers || isAwaitedStandby(sites, site);
    return isListedWriter || (isWorthWaiting && missingRemovals <= limits.maxLogChanges);
  };
  const waitedFor = readersOf(sites).filter(isWaitedFor);
  return Math.min(revision, ...waitedFor.map((site) => reports.get(site)?.record.revision ?? 0));
}

/** Runs step 4. Resolves with those of the tombstones that the home has dropped, or with all of them in the home. */
async function droppedByHome(
  parts: SiteParts,
  bucket: ReplicatedBucket,
  tombstones: readonly Tombstone[],
  options: CallOptions,
): Promise<readonly Tombstone[]> {
  const { home, self } = bucket.sites;
  if (home === self) return tombstones;
  const versions = tombstones.map(({ record }) => record);
  const { states } = await askAbout({ parts, bucket, site: home }, lookUpVersions, { versions }, options);
  return tombstones.filter((_, at) => states[at] === 'unknown');
}

/** Runs steps 2 and 3. Resolves with false if a writer is scanning, or no longer has what it has reported. */
async function agreeWithWriters(parts: SiteParts, bucket: ReplicatedBucket, reports: Reports, options: CallOptions) {
  const { kv, clock } = parts.context;
  const { self, selfNumber } = bucket.sites;
  using limit = deadline(clock, maxCatchUpMs, 'catching up with the other writers', options);
  for (const site of sourcesOf(bucket.sites)) {
    const floor = reports.get(site)?.record.applied?.sequence;
    const applied = await catchUpWith({ parts, bucket, site }, { signal: limit.signal });
    if (floor === undefined || applied === undefined || applied.sequence < floor) return false;
    const first = { ...noReport, site: self, siteNumber: selfNumber };
    const withFloor = (own: LinkReport = first) => ({ ...own, floor: Math.max(floor, own.floor ?? 0) });
    await changeReport(kv, { bucket, from: site, to: self }, withFloor, options);
  }
  return true;
}
