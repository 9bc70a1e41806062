/**
 * The invariants of a link's record and of its reports. They are checked before each commit. They concern only the
 * steps that this site takes: what another site sends, or what a restore brings back, is checked where it arrives.
 */
import { assert } from '../../../base/assert.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { isWriter, type LinkRecord, type LinkReport, type ScanState } from '../../../store/catalog/replicated.ts';

const nextPhase: Record<ScanState['phase'], ScanState['phase'] | undefined> = {
  check: 'add',
  add: 'remove',
  remove: 'tombstones',
  tombstones: 'replay',
  replay: undefined,
};

/** Throws `bug` unless a running link may replace its record `before` with `after`. */
export function assertLinkChange(before: LinkRecord, after: LinkRecord): void {
  const { applied, appliedOfNext, scan } = after;
  assert(scan === undefined || applied !== undefined, 'a link that scans has a position');
  const followsLog = applied !== undefined && (scan === undefined || scan.phase === 'replay' || scan.isFirst === true);
  assert(appliedOfNext === 0 || followsLog, 'only a link that follows the log is in the middle of a batch');

  // A new scan may begin at any time, and at any position.
  if (scan?.phase === 'check') return;
  const phase = before.scan?.phase;
  assert(scan?.phase === phase || (phase !== undefined && scan?.phase === nextPhase[phase]), 'a scan skips no phase');
  assert((applied === undefined) === (before.applied === undefined), 'a link gets its first position from a scan');
  const distance = (applied?.sequence ?? 0) - (before.applied?.sequence ?? 0) || appliedOfNext - before.appliedOfNext;
  assert(distance >= 0, 'the position of a link never moves back');
  assert(distance === 0 || followsLog, 'the position of a link stands still until the replay, except in a first copy');
}

type ReportChange = {
  readonly sites: BucketSites;
  /** The reading site of the link. */
  readonly to: string;
  readonly before: LinkReport | undefined;
  readonly after: LinkReport;
};

/** Throws `bug` unless this site may replace the report `before` with `after`. */
export function assertReportChange({ sites, to, before, after }: ReportChange): void {
  assert(after.site === to, 'a report names the reader of its link');
  assert(!after.isScanning || after.revision === 0, 'a reader that scans lets its source drop no tombstone');
  assert((after.floor ?? -1) >= (before?.floor ?? -1), 'a floor never falls');
  const isOwnReportOfWriter = to === sites.self && isWriter(sites);
  assert(after.floor === before?.floor || isOwnReportOfWriter, 'only a writer raises a floor, in its own report');
}
