/** The options for backups, and for the copies of the catalog. */
import { Cron } from 'croner';
import { duration, integer, list, path, type ValueType } from '../../base/config/value.ts';
import { dayMs } from '../../base/units.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { sharedOptions } from '../../contracts/options/shared.ts';
import { inTopic } from '../../contracts/options/topics.ts';

/**
 * The first time of a cron schedule after `afterMs`; undefined if there is none. Schedules are in UTC, so that all
 * nodes of a site agree on them.
 */
export function nextInSchedule(schedule: string, afterMs: number): number | undefined {
  if (schedule === 'off') return undefined;
  return new Cron(schedule, { utcOffset: 0 }).nextRun(new Date(afterMs))?.getTime();
}

const schedule: ValueType<string> = {
  form: 'CRON|off',
  advice: 'write minute, hour, day, month and weekday, such as "30 2 * * *" for every day at 02:30 UTC',
  read: (text) => (text === 'off' || isSchedule(text) ? text : undefined),
  print: String,
};

/** The library would read a text with a colon as a single date. */
function isSchedule(text: string): boolean {
  return !text.includes(':') && Cron.validate(text).valid && nextInSchedule(text, 0) !== undefined;
}

/** `status` shows the URL, so it must not contain a password. */
const location: ValueType<string> = {
  form: 'PATH|URL',
  read: (text) => (/^[a-z0-9]+:\/\/[^?]*@/.test(text) ? undefined : path.read(text)),
  print: String,
};

const bucketName: ValueType<string> = {
  form: 'BUCKET',
  advice: 'write the whole names of the buckets, without s3://',
  read: (text) => (/^[a-z0-9.-]{3,63}$/.test(text) ? text : undefined),
  print: String,
};

export const backupOptions = inTopic('Backup and recovery', {
  catalogCopyPeriodMs: scoped('site').optional(
    duration(0, dayMs),
    "how often the catalog is copied to S3, HDFS or, from a site's own etcd, disks; by default 1min, never with 0s",
  ),
  backupUrl: scoped('site').optional(location, 'where backups are stored: a directory, or a URL of S3 or HDFS'),
  backupKeyFile: sharedOptions.backupKeyFile,
  backupExclude: scoped('site').option(list(bucketName), [], 'the buckets that backups leave out'),
  backupSchedule: scoped('site').option(schedule, '0 * * * *', 'when to back up, in cron syntax and UTC'),
  backupKeepAllMs: scoped('site').option(duration(0, 3650 * dayMs), 2 * dayMs, 'how long every backup is kept'),
  backupKeepDaily: scoped('site').option(
    integer(0, 3650),
    14,
    'number of days for which the last backup of the day is kept',
  ),
  backupKeepWeekly: scoped('site').option(
    integer(0, 520),
    8,
    'number of weeks for which the last backup of the week is kept',
  ),
  drillSchedule: scoped('site').option(
    schedule,
    '30 3 * * 0',
    'when to verify the newest backup, in cron syntax and UTC',
  ),
});
