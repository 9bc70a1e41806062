/**
 * Deletes what the replicas no longer need from a bucket's log. A log keeps the blocks of deleted versions from being
 * collected, so it must not be kept forever for a replica that is down. If the replica is too far behind, or if those
 * blocks occupy space that is needed, the log is trimmed past the replica's position. The replica then scans when it
 * returns. For a replica that is already scanning, the log keeps its batches and only *releases* their blocks. The scan
 * would otherwise begin again and again, and it needs no version whose tombstone it has copied.
 */
import { present } from '../../../../base/assert.ts';
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { dayMs } from '../../../../base/units.ts';
import { idKey, rangeOf } from '../../../../store/catalog/codec.ts';
import { type LogHead, logBatchKey, logHeadCodec } from '../../../../store/catalog/records/bucket-log.ts';
import type { LogPosition } from '../../../../store/catalog/records/bucket-sites.ts';
import {
  type LinkReport,
  linkReportKey,
  type ReplicatedBucket,
  readersOf,
} from '../../../../store/catalog/replicated.ts';
import { asRead, deleteRange, readRecord, type Stored, unchanged } from '../../../../store/catalog/stored.ts';
import type { Expectation, Kv } from '../../../../store/kv/kv.ts';
import { isAwaitedStandby } from '../core/roles.ts';
import { encodeHead } from './invariants.ts';
import { readBatchHeader } from './read-log.ts';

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
  const claims = new Map<LinkReport, Claim>();
  for (const report of readers) {
    const isAbandoned = isInTheWay(report) || isGone(report);
    claims.set(report, isAbandoned ? 'nothing' : await findClaim(rules, report, { bucket, head }, options));
  }
  const claiming = (claim: Claim) => readers.filter((report) => claims.get(report) === claim);
  const start = earliestOf([...claiming('batches'), ...claiming('everything')], head.record);
  const { releasedTo: before = 0 } = head.record;
  const releasedTo = claiming('batches').length > 0 ? earliestOf(claiming('everything'), head.record).sequence : 0;
  const release = releasedTo > before ? { releasedTo } : undefined;
  if (start.sequence > head.record.start.sequence || release !== undefined) {
    // A reader without a position in the log may be beginning a scan right now, and then needs the log from there on.
    // It stores that position in its report, so the commit expects those reports to be unchanged.
    const expect = readersOf(bucket.sites)
      .filter((site) => !readers.some((report) => report.site === site))
      .map((to) => asRead(linkReportKey(bucket.id, { from: bucket.sites.self, to }), reports.get(to)));
    if (!(await moveStart(kv, head, { start, ...release, expect }, options))) return;
    for (const { site, applied } of claiming('nothing'))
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

function earliestOf(readers: readonly LinkReport[], { end }: LogHead): LogPosition {
  const positions = readers.flatMap(({ applied }) => applied ?? []);
  return positions.reduce((left, right) => (right.sequence < left.sequence ? right : left), end);
}

/**
 * Moves the start of the log forward. Resolves with false if another process has moved it, or if an expectation fails.
 * The head is read again, because the log writer may have appended batches since the caller read it.
 */
async function moveStart(
  kv: Kv,
  head: Stored<LogHead>,
  { expect, ...change }: Pick<LogHead, 'start' | 'releasedTo'> & { readonly expect: readonly Expectation[] },
  options: CallOptions,
): Promise<boolean> {
  const now = await kv.get(head.key, options);
  if (now === undefined) return false;
  const record = logHeadCodec.decode(now.value);
  if (record.start.nonce !== head.record.start.nonce) return false;
  const put = [{ key: head.key, value: encodeHead({ ...record, ...change }) }];
  return (await kv.commit({ expect: [unchanged({ ...now, record }), ...expect], put, isEssential: true }, options))
    .committed;
}

/** Whether the log still has everything after the replica's position. */
export function isInLog({ applied }: LinkReport, { start }: LogHead): boolean {
  return applied !== undefined && applied.sequence >= start.sequence;
}

/**
 * A reader claims part of the log: `batches` leaves out the blocks of deleted versions, and `nothing` forces a scan.
 */
type Claim = 'everything' | 'batches' | 'nothing';

async function findClaim(
  rules: TrimRules,
  report: LinkReport,
  { bucket, head: { record: head } }: Omit<SourceState, 'reports'>,
  options: CallOptions,
): Promise<Claim> {
  const { changes, removals, sequence } = present(report.applied, 'the position of a reader');
  const { end, releasedTo = 0 } = head;
  if (end.changes - changes > rules.maxLogChanges) return 'nothing';
  // Trimming frees blocks only if the reader has yet to apply a removal.
  if (!rules.isSpaceNeeded || end.removals <= removals) return 'everything';
  // All writes fail while a standby scans. It lacks little data, because large writes reach it before they commit.
  if (isAwaitedStandby(bucket.sites, report.site)) return 'everything';
  const silenceMs = Math.max(rules.nowMs - (report.contactMs ?? 0), rules.countedSilenceMs(report.site));
  if (silenceMs > whenSpaceIsNeeded.maxSilenceMs) return 'nothing';
  // The lag is the age of the next batch that keeps blocks, because a replica that scans has no watermark.
  const log = { kv: rules.kv, bucket: bucket.id, head };
  const next = await readBatchHeader(log, Math.max(sequence, releasedTo) + 1, options);
  if (next === undefined || rules.nowMs - next.sinceMs <= whenSpaceIsNeeded.maxLagMs) return 'everything';
  return report.isScanning ? 'batches' : 'nothing';
}
