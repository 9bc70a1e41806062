import { expect, test } from 'vitest';
import { backupOptions } from '../options.ts';
import { backupDueMs, drillDueMs, isBackupDue, isOverdue, isPruningDue, withoutFutureDates } from './schedule.ts';

const at = (time: string) => Date.parse(`2026-12-${time}Z`);
const [hourly, weekly] = ['0 * * * *', '30 3 * * 0'];
const fresh = { url: '/backups', sinceMs: at('01T09:20') };
const good = { ...fresh, goodAtMs: at('02T10:00'), endedAtMs: at('02T10:05') };

test('a backup is due at once, then on schedule, and soon after a failure', () => {
  expect(backupDueMs(hourly, fresh)).toBe(fresh.sinceMs);
  expect(backupDueMs(hourly, good)).toBe(at('02T11:00'));
  expect(backupDueMs(hourly, { ...good, error: 'full' })).toBe(at('02T10:15'));
  expect(backupDueMs('off', { ...good, error: 'full' })).toBeUndefined();
});

test('a clock that was a few minutes ahead does not delay the next backup', () => {
  const times = ['02T10:02', '02T10:04:59', '02T10:30', '02T11:00'];
  expect(times.map((time) => isBackupDue(hourly, good, at(time)))).toEqual([true, false, false, true]);
  expect(isBackupDue(hourly, fresh, at('01T09:15'))).toBe(true);
  const correctedMeanwhile = { ...good, goodAtMs: at('02T10:09') };
  expect(isBackupDue(hourly, correctedMeanwhile, at('02T10:06'))).toBe(true);
  expect(isBackupDue(hourly, { ...correctedMeanwhile, error: 'full' }, at('02T10:06'))).toBe(false);
  expect(isBackupDue('off', good, at('02T10:02'))).toBe(false);
});

test('a drill waits for the first backup, and after damage for the next one', () => {
  expect(drillDueMs(weekly, fresh, fresh)).toBeUndefined();
  expect(drillDueMs(weekly, fresh, good)).toBe(good.goodAtMs);
  expect(drillDueMs(weekly, good, good)).toBe(at('06T03:30'));
  const damaged = { ...good, error: 'damaged', unreadable: 1 };
  expect(drillDueMs(weekly, damaged, good)).toBe(at('06T03:30'));
  expect(drillDueMs(weekly, damaged, { ...good, goodAtMs: at('02T11:00') })).toBe(at('02T11:00'));
});

test.for([
  [hourly, fresh, '01T10:20'],
  [hourly, good, '02T12:00'],
  [hourly, { ...good, endedAtMs: at('02T11:59'), error: 'full' }, '02T12:00'],
  [weekly, good, '07T03:30'],
  ['* * * * *', good, '02T10:11'],
] as const)('a run of "%s" becomes overdue (%#)', ([schedule, run, time]) => {
  expect([isOverdue(schedule, run, at(time)), isOverdue(schedule, run, at(time) + 1)]).toEqual([false, true]);
  expect(isOverdue('off', run, at(time) + 1)).toBe(false);
});

test('after a date in the future, a run is due at once, and the last good one does not look recent', () => {
  const [futureMs, nowMs] = [at('30T10:00'), at('05T10:00')];
  const doubted = { ...fresh, goodAtMs: futureMs, endedAtMs: futureMs, goodEarlierMs: at('02T10:00') };
  const believed = { ...doubted, goodEarlierMs: futureMs };
  const failed = { ...good, endedAtMs: futureMs, error: 'full' };
  const runs = [doubted, believed, failed].map((run) => withoutFutureDates(run, nowMs));
  expect(runs.map(({ goodAtMs }) => goodAtMs)).toEqual([at('02T10:00'), undefined, good.goodAtMs]);
  for (const run of runs) {
    expect([backupDueMs(hourly, run), drillDueMs(weekly, run, good)]).toEqual([fresh.sinceMs, good.goodAtMs]);
    expect(isOverdue(hourly, run, nowMs)).toBe(true);
  }
  expect(backupDueMs(hourly, withoutFutureDates({ ...fresh, sinceMs: futureMs }, nowMs))).toBe(nowMs);
  expect(withoutFutureDates(good, at('02T10:00'))).toBe(good);
});

test.for(['hourly', '61 * * * *', '0 0 30 2 *', '2030-01-01T10:00:00', ''])('"%s" is not a schedule', (text) => {
  expect(backupOptions.backupSchedule.type.read(text)).toBeUndefined();
});

test('pruning follows every backup, unless it takes long', () => {
  expect(isPruningDue({ ...good, tookMs: 30_000 }, at('02T10:06'))).toBe(true);
  const slow = { ...good, tookMs: 300_000 };
  expect(['02T14:00', '02T15:00'].map((time) => isPruningDue(slow, at(time)))).toEqual([false, true]);
  const failed = { ...good, tookMs: 3_600_000, error: 'damaged' };
  expect(['03T10:00', '03T11:00'].map((time) => isPruningDue(failed, at(time)))).toEqual([false, true]);
});
