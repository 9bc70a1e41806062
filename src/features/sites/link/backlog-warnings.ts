/** Warns before a source gives up the log or the tombstones that a reader lacks, and says so afterwards. */

import { dayMs } from '../../../base/units.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { LogHead } from '../../../store/catalog/records/bucket-log.ts';
import { type LinkReport, type ReplicatedBucket, readersOf } from '../../../store/catalog/replicated.ts';
import { largestBeyond, warningRatio } from '../protocol/core/largest.ts';
import { isAwaitedStandby, ticketOf } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { isInLog, maxSilenceMs, neededBytes, type SourceState, unreadBytes } from '../protocol/log/trim-log.ts';
import { isSilent } from '../roles/link-reports.ts';

type Backlog = {
  readonly bucket: ReplicatedBucket;
  readonly head: LogHead;
  readonly report: LinkReport;
  /** Whether the logs are close to their limit in bytes, and this reader would have to give way. */
  readonly isInTheWay: boolean;
};

/** Returns the warnings by the names of their buckets. They contain no sizes, so that the status can group them. */
export function warnAboutBacklogs(deps: SiteDependencies, sources: readonly SourceState[]): Map<string, Issue[]> {
  const sizes = new Map(sources.map((source) => [source, neededBytes(source)]));
  const largest = new Set(largestBeyond(sizes, deps.limits.maxLogBytes * warningRatio));
  const warnings = new Map<string, Issue[]>();
  for (const source of sources) {
    const { bucket, reports } = source;
    const head = source.head.record;
    for (const report of readersOf(bucket.sites).flatMap((site) => reports.get(site)?.record ?? [])) {
      const isInTheWay = largest.has(source) && unreadBytes(report, head) === sizes.get(source);
      const backlog = { bucket, head, report, isInTheWay };
      warnings
        .getOrInsertComputed(bucket.name, () => [])
        .push(...describeRisk(deps, backlog), ...describeLoss(deps, backlog));
    }
  }
  return warnings;
}

function describeRisk(deps: SiteDependencies, backlog: Backlog): Issue[] {
  const { bucket, report } = backlog;
  const risk = riskOfTombstones(deps, backlog) ?? riskOfLog(deps, backlog);
  if (risk === undefined) return [];
  const text =
    `Site ${report.site} lacks changes of bucket ${bucket.name}. ${risk} ` +
    'Let that site catch up, or remove it from the bucket if it will not return.';
  return [issue('replication.backlog_large', { site: report.site, buckets: [bucket.name] }, text)];
}

function riskOfTombstones(
  { limits }: SiteDependencies,
  { bucket: { sites }, head, report }: Backlog,
): string | undefined {
  const removals = head.end.removals - (report.applied ?? head.end).removals;
  const isWriter = ticketOf(sites, report.site) !== undefined;
  const outcome = 'Unless you raise that limit, they will be dropped, and the site may have to rejoin.';
  if (report.holdsTombstones === true && (report.isScanning || removals > 0)) {
    const areKept = isWriter || isAwaitedStandby(sites, report.site);
    const growth = 'For a writer or a standby they are kept beyond that limit, and can fill the catalog.';
    return `The tombstones that other sites lack take over half of max-log-bytes. ${areKept ? growth : outcome}`;
  }
  if (isWriter || report.droppedTo !== undefined || removals <= limits.maxLogChanges * warningRatio) return undefined;
  return `The tombstones that it lacks exceed half of max-log-changes. ${outcome}`;
}

function riskOfLog(
  { limits, wallMs }: SiteDependencies,
  { bucket, head, report, isInTheWay }: Backlog,
): string | undefined {
  if (unreadBytes(report, head) === 0) return undefined;
  const { site, applied = head.end, contactMs = wallMs() } = report;
  const outcome = 'its log will be dropped, and it will have to scan the bucket.';
  if (isInTheWay) return `The logs take over half of max-log-bytes. Unless you raise that limit, ${outcome}`;
  if (head.end.changes - applied.changes > limits.maxLogChanges * warningRatio)
    return `They exceed half of max-log-changes. Unless you raise that limit, ${outcome}`;
  if (isAwaitedStandby(bucket.sites, site) || wallMs() - contactMs <= maxSilenceMs * warningRatio) return undefined;
  return `When it has been silent for ${maxSilenceMs / dayMs} days, ${outcome}`;
}

function describeLoss({ wallMs }: SiteDependencies, { bucket: { name }, head, report }: Backlog): Issue[] {
  const { site, applied, droppedTo } = report;
  const warn = (text: string) => [issue('replication.backlog_dropped', { site, buckets: [name] }, text)];
  if (droppedTo !== undefined)
    return warn(
      `This site has dropped tombstones of bucket ${name} before site ${site} confirmed them, because they exceeded ` +
        'max-log-bytes or max-log-changes. That site may have to rejoin, which sets the deleted objects aside. ' +
        'Restoring those would undo their deletes.',
    );
  // A reader that is in contact begins its scan at once, and its link shows that.
  if (applied === undefined || isInLog(report, head) || !isSilent(report, wallMs())) return [];
  return warn(
    `The log of bucket ${name} no longer has the changes that site ${site} lacks. ` +
      'That site will scan the whole bucket when it returns.',
  );
}
