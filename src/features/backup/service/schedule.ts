/**
 * Decides when backups and drills run. The decisions depend only on the results in the catalog, so any node can take
 * over, and a run that was missed while the store was down is due as soon as it is up again.
 */

import { maxNodeSkewMs } from '../../../base/clock.ts';
import { dayMs } from '../../../base/units.ts';
import { nextInSchedule } from '../options.ts';
import type { BackupRun } from './run-records.ts';

const minuteMs = 60_000;
/** Clocks that are synchronized differ by less than this. */
const usualSkewMs = 5_000;
const retryMs = 10 * minuteMs;
const pausePerPruningTime = 50;
const maxPruningPauseMs = { afterSuccess: 7 * dayMs, afterFailure: dayMs };
const [minGraceMs, maxGraceMs] = [10 * minuteMs, 24 * 60 * minuteMs];

/**
 * Removes the dates that a clock has left in the future, so that the next run is due at once. The last good run gets
 * the date that the store had counted then. If the store believed the wrong clock, the age of that run is unknown, and
 * it no longer counts. Returns `run` itself if no date is in the future.
 */
export function withoutFutureDates(run: BackupRun, nowMs: number): BackupRun {
  // Two nodes may differ from the site's clock in opposite directions.
  const isFuture = (ms: number | undefined) => ms !== undefined && ms > nowMs + 2 * maxNodeSkewMs;
  const { sinceMs, endedAtMs, goodAtMs, goodEarlierMs } = run;
  if (![sinceMs, endedAtMs, goodAtMs].some(isFuture)) return run;
  const past = (ms: number | undefined) => (isFuture(ms) ? undefined : ms);
  const good = { goodAtMs: past(goodAtMs) ?? past(goodEarlierMs), goodEarlierMs: past(goodEarlierMs) };
  return { ...run, ...good, sinceMs: past(sinceMs) ?? nowMs, endedAtMs: past(endedAtMs) };
}

/** When the next backup is due; undefined if the schedule is off. The first one is due at once. */
export function backupDueMs(schedule: string, { sinceMs, endedAtMs, error }: BackupRun): number | undefined {
  if (schedule === 'off') return undefined;
  if (endedAtMs === undefined) return sinceMs;
  const nextMs = nextInSchedule(schedule, endedAtMs);
  return error === undefined ? nextMs : Math.min(nextMs ?? Infinity, endedAtMs + retryMs);
}

/**
 * Whether the coordinator should begin a backup. A date that is only minutes ahead is kept, because it may come from
 * another node. It still must not delay the next backup, because `status` would call the last one new until then.
 */
export function isBackupDue(schedule: string, run: BackupRun, nowMs: number): boolean {
  const dueMs = backupDueMs(schedule, run);
  if (dueMs === undefined) return false;
  // A failed backup does not replace the date of the good one, and must not be repeated without a pause.
  const dates = [run.endedAtMs ?? run.sinceMs, run.error === undefined ? run.goodAtMs : undefined];
  return dueMs <= nowMs || dates.some((ms = 0) => ms > nowMs + usualSkewMs);
}

/**
 * When the next drill is due. The first one follows the first backup. A drill that found damaged objects is repeated
 * after the next backup, which stores them again.
 */
export function drillDueMs(schedule: string, drill: BackupRun, { goodAtMs }: BackupRun): number | undefined {
  if (schedule === 'off' || goodAtMs === undefined) return undefined;
  const { endedAtMs, unreadable = 0 } = drill;
  if (endedAtMs === undefined) return goodAtMs;
  if (unreadable === 0) return backupDueMs(schedule, drill);
  return goodAtMs >= endedAtMs ? goodAtMs : nextInSchedule(schedule, endedAtMs);
}

/** No backup runs during a pruning. So one that takes long follows only some backups, even if it has failed. */
export function isPruningDue(last: BackupRun | undefined, nowMs: number): boolean {
  const { endedAtMs, tookMs = 0, error } = last ?? {};
  if (endedAtMs === undefined || tookMs < minuteMs || nowMs < endedAtMs) return true;
  const maxPauseMs = maxPruningPauseMs[error === undefined ? 'afterSuccess' : 'afterFailure'];
  return nowMs - endedAtMs >= Math.min(maxPauseMs, pausePerPruningTime * tookMs);
}

/** Whether a run was due and has not succeeded within one more period, which counts as 10 minutes to one day. */
export function isOverdue(schedule: string, { sinceMs, goodAtMs }: BackupRun, nowMs: number): boolean {
  const nextMs = nextInSchedule(schedule, goodAtMs ?? sinceMs);
  if (nextMs === undefined) return false;
  const periodMs = (nextInSchedule(schedule, nextMs) ?? Infinity) - nextMs;
  const dueMs = goodAtMs === undefined ? sinceMs : nextMs;
  return nowMs > dueMs + Math.min(maxGraceMs, Math.max(minGraceMs, periodMs));
}
