/**
 * Turns the position that a replica has committed into its watermark. If the position is the end of the log, the
 * replica has everything that the log covers. Otherwise it has everything that was committed before the next batch
 * began. The result is stored in the link's report, from which every node reads the status of links and versions.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { LogPosition } from '../../../store/catalog/records/bucket-sites.ts';
import {
  type LinkReport,
  type ReplicatedBucket,
  readLinkReports,
  readUnreplacedMs,
} from '../../../store/catalog/replicated.ts';
import type { Peer } from '../peers.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { Coverage } from '../protocol/log/log-writer.ts';
import { type BucketLog, judgePosition, readBatchHeader } from '../protocol/log/read-log.ts';
import type { Progress } from '../protocol/messages.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { demoteStandby, isReadyAtHome } from '../roles/complete-standby.ts';
import { changeReport } from '../roles/link-reports.ts';

type Link = { readonly bucket: ReplicatedBucket; readonly peer: Peer };

/** Resolves with the watermark, and with what the replica still lacks. */
export async function recordProgress(
  deps: SiteDependencies,
  { progress, ...link }: Link & { readonly progress: Progress },
  options: CallOptions,
): Promise<Pick<LinkReport, 'watermarkMs' | 'pendingChanges' | 'pendingBytes'>> {
  const { coverage, head } = await deps.writer.open(link.bucket.id, options);
  const log = { kv: deps.context.kv, bucket: link.bucket.id, head: head.record };
  const { applied, leftVersions, leftBytes, periodMs, problem, remedy } = progress;
  const verdict = applied && (await judgePosition(log, applied, options));
  const valid = verdict === 'valid' ? applied : undefined;
  const covered = valid && !progress.isScanning ? await findCoverage(log, valid, coverage, options) : undefined;
  await demoteForgetfulStandby(deps, { ...link, progress }, options);
  // If the standby has taken over, it has its own writes, but the other replicas lack them.
  const isStandby = link.bucket.sites.standby?.site === link.peer.name;
  const limitMs = isStandby ? Number.POSITIVE_INFINITY : await readUnreplacedMs(log.kv, link.bucket, options);
  const coveredMs = covered === undefined || limitMs === 0 ? undefined : Math.min(covered.atMs, limitMs);
  const report = await changeReportOf(deps, link, options, (before) => {
    // The stored watermark counts only if the position has not moved back. A replica that was restored from an old copy
    // reports an earlier position, and must lose its watermark.
    const hasAdvanced = covered !== undefined && (before?.applied?.sequence ?? 0) <= (valid?.sequence ?? 0);
    const known = [coveredMs, progress.watermarkMs, hasAdvanced ? before?.watermarkMs : undefined];
    const misdated = covered && findMisdated(before, covered, coverage);
    const latestMs = misdated?.misdatedAtMs ?? coverage.atMs;
    // A time in the future was read from a clock that has since been corrected.
    const times = known.filter((time) => time !== undefined).filter((time) => time <= latestMs);
    return {
      ...misdated,
      // A report that was sent before a scan began must not release the log that the scan needs.
      applied: valid ?? before?.applied,
      revision: covered?.revision ?? 0,
      watermarkMs: verdict === 'foreign' || times.length === 0 ? undefined : Math.max(...times),
      confirmedMs: times.find((time) => time === progress.watermarkMs),
      isScanning: covered === undefined,
      pendingChanges: leftVersions,
      pendingBytes: leftBytes,
      periodMs,
      problem,
      remedy,
      savedBytes: progress.savedBytes,
      arbiterProblem: progress.arbiterProblem,
      hasColdFailure: progress.hasColdFailure,
    };
  });
  return { watermarkMs: report.watermarkMs, ...pendingOf(report, head.record.end) };
}

/**
 * A standby that scans or whose position has moved back was rebuilt or restored, and lacks acknowledged writes. An
 * unfit one may have lost their data. It must not count as ready until it has confirmed them again. Writes go on
 * waiting for it.
 */
async function demoteForgetfulStandby(
  deps: SiteDependencies,
  report: Link & { progress: Progress },
  options: CallOptions,
) {
  const { bucket, peer, progress } = report;
  if (!isReadyAtHome(bucket, peer.name)) return;
  const before = (await readLinkReports(deps.context.kv, bucket, options)).get(peer.name)?.record;
  const hasMovedBack = (progress.applied?.sequence ?? 0) < (before?.applied?.sequence ?? 0);
  if (!progress.isScanning && !hasMovedBack && progress.isUnfit !== true) return;
  await demoteStandby({ deps, bucket, site: peer.name }, options);
  throw rolesChanged(bucket.name);
}

/**
 * Makes the source keep its log after `position`, which the reader follows when its scan has ended. Resolves with false
 * if the log has been trimmed past that position meanwhile.
 */
export async function recordScanStart(
  deps: SiteDependencies,
  { position, ...link }: Link & { readonly position: LogPosition },
  options: CallOptions,
): Promise<boolean> {
  // The scan drops the standby's uploads and locks, and may end before any report shows it.
  if (isReadyAtHome(link.bucket, link.peer.name)) {
    await demoteStandby({ deps, bucket: link.bucket, site: link.peer.name }, options);
    throw rolesChanged(link.bucket.name);
  }
  const scanning = { applied: position, revision: 0, isScanning: true, pendingChanges: 0, pendingBytes: 0 };
  await changeReportOf(deps, link, options, (before) => ({ ...scanning, periodMs: before?.periodMs ?? 0 }));
  return (await deps.writer.open(link.bucket.id, options)).head.record.start.sequence <= position.sequence;
}

/**
 * Adds the changes in the log after the replica's position to those that its scan has left. Without a position, the
 * counts of the log say nothing, because they include the bucket's whole history.
 */
export function pendingOf(report: LinkReport | undefined, end: LogPosition) {
  const from = report?.applied ?? end;
  return {
    pendingChanges: (report?.pendingChanges ?? 0) + Math.max(0, end.changes - from.changes),
    pendingBytes: (report?.pendingBytes ?? 0) + Math.max(0, end.bytes - from.bytes),
  };
}

/**
 * Returns the time and the revision up to which a reader at `applied` has everything. `coverage` must have been
 * obtained before the log's head was read. Resolves with undefined if the next batch has been trimmed meanwhile.
 */
async function findCoverage(log: BucketLog, applied: LogPosition, coverage: Coverage, options: CallOptions) {
  if (applied.sequence === log.head.end.sequence) return coverage;
  const next = await readBatchHeader(log, applied.sequence + 1, options);
  return next && { atMs: next.sinceMs, revision: next.sinceRevision };
}

/** Remembers that a batch was dated in the future, because its date looks right once that time has arrived. */
function findMisdated(before: LinkReport | undefined, covered: Omit<Coverage, 'generation'>, now: Coverage) {
  if (covered.revision >= now.revision) return undefined;
  const { misdatedAtMs = 0, misdatedTo = 0 } = before ?? {};
  if (covered.revision < misdatedTo && misdatedAtMs <= now.atMs) return { misdatedAtMs, misdatedTo };
  return covered.atMs > now.atMs ? { misdatedAtMs: now.atMs, misdatedTo: now.revision } : undefined;
}

function changeReportOf(
  { context, wallMs }: SiteDependencies,
  { bucket, peer }: Link,
  options: CallOptions,
  change: (before: LinkReport | undefined) => Omit<LinkReport, 'site' | 'siteNumber' | 'contactMs'>,
): Promise<LinkReport> {
  const next = (stored: LinkReport | undefined) => {
    // A site that was rebuilt has a new number, and the report of its predecessor does not apply to it. A report with
    // the number 0 applies to any site of that name, because a new home has made the report before the first contact.
    const before = stored?.siteNumber === peer.number || stored?.siteNumber === 0 ? stored : undefined;
    const report = change(before);
    const { holdsTombstones, droppedTo = 0 } = before ?? {};
    const tombstones = { holdsTombstones, droppedTo: droppedTo > report.revision ? droppedTo : undefined };
    return { ...report, ...tombstones, site: peer.name, siteNumber: peer.number, contactMs: Math.floor(wallMs()) };
  };
  return changeReport(context.kv, { bucket, from: bucket.sites.self, to: peer.name }, next, options);
}
