/**
 * Deletes what the replicas no longer need from a bucket's log. A log keeps the blocks of deleted versions from being
 * collected, so it must not be kept forever for a replica that is down. If the replica is too far behind, or if those
 * blocks occupy space that is needed, the log is trimmed past the replica's position. The replica then scans when it
 * returns.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Log } from '../../../base/observe/log.ts';
import { dayMs } from '../../../base/units.ts';
import { idKey, rangeOf } from '../../../store/catalog/codec/keys.ts';
import { type LogHead, logBatchKey, logHeadCodec } from '../../../store/catalog/records/bucket-log.ts';
import { type LinkReport, linkReportKey } from '../../../store/catalog/records/link.ts';
import type { LogPosition } from '../../../store/catalog/records/log-position.ts';
import { type ReplicatedBucket, readersOf } from '../../../store/catalog/replicated.ts';
import { asRead, deleteRange, readRecord, type Stored, unchanged } from '../../../store/catalog/stored.ts';
import type { Expectation, Kv } from '../../../store/kv/kv.ts';
import { isAwaitedStandby } from '../core/roles.ts';
import { encodeHead } from './invariants.ts';
import { type BucketLog, readBatchHeader } from './read-log.ts';

export type TrimRules = {
  readonly kv: Kv;
  readonly log: Log;
  readonly nowMs: number;
  /** A date that has certainly passed, even if the clock has jumped. */
  readonly passedMs: number;
  readonly maxLogChanges: number;
  /** Whether this is one of the largest logs, and all logs together exceed their limit in bytes. */
  readonly isTooLarge: boolean;
  readonly isSpaceNeeded: boolean;
  /** How long this process has seen no new contact with a reader. It holds even if the last one has a wrong date. */
  readonly countedSilenceMs: (site: string) => number;
};

export type SourceState = {
  readonly bucket: ReplicatedBucket;
  readonly head: Stored<LogHead>;
  readonly reports: ReadonlyMap<string, Stored<LinkReport>>;
};

/** When space is needed, the log is kept only for replicas that are in contact and not far behind. */
const whenSpaceIsNeeded = { maxSilenceMs: 30_000, maxLagMs: 10 * 60_000 };

/** A replica that is silent for this long may never return, so the log stops keeping deleted data for it. */
export const maxSilenceMs = 30 * dayMs;

/** Returns the size of the batches that some reader still needs. */
export function neededBytes({ bucket, head, reports }: SourceState): number {
  const known = readersOf(bucket.sites).flatMap((site) => reports.get(site)?.record ?? []);
  return Math.max(0, ...known.map((report) => unreadBytes(report, head.record)));
}

export function unreadBytes(report: LinkReport, head: LogHead): number {
  return isInLog(report, head) ? head.end.recordBytes - (report.applied?.recordBytes ?? 0) : 0;
}

export async function trimLog(
  rules: TrimRules,
  { bucket, head, reports }: SourceState,
  options: CallOptions,
): Promise<void> {
  const { kv, log } = rules;
  const known = readersOf(bucket.sites).flatMap((site) => reports.get(site)?.record ?? []);
  const readers = known.filter((report) => isInLog(report, head.record));
  const maxBytes = neededBytes({ bucket, head, reports });
  const isInTheWay = (report: LinkReport) => rules.isTooLarge && unreadBytes(report, head.record) === maxBytes;
  const isGone = ({ site, contactMs = rules.passedMs }: LinkReport) =>
    !isAwaitedStandby(bucket.sites, site) && rules.passedMs - contactMs > maxSilenceMs;
  const abandoned: LinkReport[] = [];
  for (const report of readers)
    if (
      isInTheWay(report) ||
      isGone(report) ||
      (await shouldTrimPast(rules, report, { kv, bucket: bucket.id, head: head.record }, options))
    )
      abandoned.push(report);
  const needed = readers.filter((report) => !abandoned.includes(report)).flatMap(({ applied }) => applied ?? []);
  const start = needed.reduce((left, right) => (right.sequence < left.sequence ? right : left), head.record.end);
  if (start.sequence > head.record.start.sequence) {
    // A reader without a position in the log may be beginning a scan right now, and then needs the log from there on.
    // It stores that position in its report, so the commit expects those reports to be unchanged.
    const expect = readersOf(bucket.sites)
      .filter((site) => !readers.some((report) => report.site === site))
      .map((to) => asRead(linkReportKey(bucket.id, { from: bucket.sites.self, to }), reports.get(to)));
    if (!(await moveStart(kv, head, { start, expect }, options))) return;
    for (const { site, applied } of abandoned)
      if ((applied?.sequence ?? 0) < start.sequence)
        log.warn('The log of a bucket was trimmed before a replica had read it. The replica will scan.', {
          bucket: bucket.name,
          site,
        });
  }
  // The head may have been read long ago, and a log that has begun again since then uses the same numbers.
  if ((await readRecord(kv, logHeadCodec, head.key, options))?.record.start.nonce !== start.nonce) return;
  const { from, to } = rangeOf('bucketLog', idKey(bucket.id));
  await deleteRange(kv, { from, to: logBatchKey(bucket.id, start.sequence + 1) }, [], options);
  // Batches beyond the end are left from an earlier time when the bucket was replicated.
  const beyond = { from: logBatchKey(bucket.id, head.record.end.sequence + 1), to };
  await deleteRange(kv, beyond, [unchanged(head)], options);
}

/**
 * Moves the start of the log forward. Resolves with false if another process has moved it, or if an expectation fails.
 * The head is read again, because the log writer may have appended batches since the caller read it.
 */
async function moveStart(
  kv: Kv,
  head: Stored<LogHead>,
  { start, expect }: { readonly start: LogPosition; readonly expect: readonly Expectation[] },
  options: CallOptions,
): Promise<boolean> {
  const now = await kv.get(head.key, options);
  if (now === undefined) return false;
  const record = logHeadCodec.decode(now.value);
  if (record.start.nonce !== head.record.start.nonce) return false;
  const put = [{ key: head.key, value: encodeHead({ ...record, start }) }];
  return (await kv.commit({ expect: [unchanged({ ...now, record }), ...expect], put, isEssential: true }, options))
    .committed;
}

/** Whether the log still has everything after the replica's position. */
export function isInLog({ applied }: LinkReport, { start }: LogHead): boolean {
  return applied !== undefined && applied.sequence >= start.sequence;
}

/** Whether the log should be trimmed past this reader's position, which forces the reader to scan. */
async function shouldTrimPast(
  rules: TrimRules,
  report: LinkReport,
  log: BucketLog,
  options: CallOptions,
): Promise<boolean> {
  const { changes, removals, sequence } = present(report.applied, 'the position of a reader');
  const { end } = log.head;
  if (end.changes - changes > rules.maxLogChanges) return true;
  // Trimming frees blocks only if the reader has yet to apply a removal.
  if (!rules.isSpaceNeeded || end.removals <= removals) return false;
  const silenceMs = Math.max(rules.nowMs - (report.contactMs ?? 0), rules.countedSilenceMs(report.site));
  if (silenceMs > whenSpaceIsNeeded.maxSilenceMs) return true;
  // The lag is the age of the next batch. A replica that scans has no watermark, so judging by the watermark would make
  // it begin its scan again and again.
  const next = await readBatchHeader(log, sequence + 1, options);
  return next !== undefined && rules.nowMs - next.sinceMs > whenSpaceIsNeeded.maxLagMs;
}
