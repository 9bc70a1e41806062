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
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { logHeadCodec, logHeadKey } from '../../store/catalog/records/bucket-log.ts';
import { type LinkReport, noReport } from '../../store/catalog/records/link.ts';
import { tombstoneCodec, tombstonesIn } from '../../store/catalog/records/tombstone.ts';
import type { VersionName } from '../../store/catalog/records/version.ts';
import {
  isWriter,
  type ReplicatedBucket,
  readersOf,
  readLinkReports,
  sourcesOf,
  waitsToWrite,
} from '../../store/catalog/replicated.ts';
import { readRecord, type Stored, scanRecords, unchanged } from '../../store/catalog/stored.ts';
import type { Revision } from '../../store/kv/kv.ts';
import { catchUpWith } from './catch-up.ts';
import { ticketOf } from './core/roles.ts';
import { lookUpVersions } from './link/messages.ts';
import { changeReport } from './link/reports.ts';
import type { SiteParts } from './parts.ts';
import { askAbout } from './roles/agree.ts';
import { findUnchanged } from './roles/store-roles.ts';

const deletesPerCommit = 32;
const maxCatchUpMs = 10 * 60_000;

type Tombstone = Stored<VersionName>;
type Reports = ReadonlyMap<string, Stored<LinkReport>>;

/** Drops the tombstones that are older than the limit, as far as the other sites allow that. */
export async function dropTombstones(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions): Promise<void> {
  const { kv } = parts.context;
  const { sites } = bucket;
  // The replay of a scan may bring versions that only their tombstones keep out. So may the logs of other writers,
  // which a home with a hold or a site that waits to become a writer may have yet to read.
  if (sites.isIncomplete === true || sites.hold !== undefined) return;
  if (waitsToWrite(sites)) return;
  const reports = await readLinkReports(kv, bucket, options);
  const upTo = await receivedByAll(parts, bucket, reports, options);
  const maxRemovedMs = parts.context.stamps.passedMs() - parts.limits.keepTombstonesMs;
  // Only a writer needs steps 2 and 3. It runs them once, when it finds the first tombstone to drop.
  let isAgreed = !isWriter(sites);
  const drop = async (candidates: readonly Tombstone[]) => {
    const tombstones = await droppedByHome(parts, bucket, candidates, options);
    if (tombstones.length === 0) return;
    const expect = [unchanged(await findUnchanged(kv, bucket, options)), ...tombstones.map(unchanged)];
    await kv.commit({ expect, delete: tombstones.map(({ key }) => key) }, options);
  };
  const old: Tombstone[] = [];
  for await (const tombstone of scanRecords(kv, tombstoneCodec, tombstonesIn(bucket.id), options)) {
    if (tombstone.revision > upTo || tombstone.record.removedAtMs > maxRemovedMs) continue;
    isAgreed ||= await agreeWithWriters(parts, bucket, reports, options);
    if (!isAgreed) return;
    if (old.push(tombstone) === deletesPerCommit) await drop(old.splice(0));
  }
  if (old.length > 0) await drop(old);
}

/** Runs step 1. Resolves with the revision of this site's catalog up to which the readers have every change. */
async function receivedByAll(
  { context: { kv }, limits }: SiteParts,
  { id, sites }: ReplicatedBucket,
  reports: Reports,
  options: CallOptions,
): Promise<Revision> {
  const { revision } = await kv.status(options);
  const removals = (await readRecord(kv, logHeadCodec, logHeadKey(id), options))?.record.end.removals ?? 0;
  const isWaitedFor = (site: string) => {
    const isListedWriter = ticketOf(sites, site) !== undefined;
    const missingRemovals = removals - (reports.get(site)?.record.applied?.removals ?? 0);
    return isListedWriter || missingRemovals <= limits.maxLogChanges;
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
