/** The part of the table of options (options.ts) for backups. */
import { Cron } from 'croner';
import { option, optional } from './option.ts';
import { anyText, duration, integer, list, path, switchValue, type ValueType } from './value.ts';

const day = 86_400_000;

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

export const backupOptions = {
  catalogCopyPeriodMs: optional(
    duration(0, day),
    "how often the catalog is copied to S3, HDFS or, from a site's own etcd, disks; by default 1min, never with 0s",
  ),
  otherSiteIsGone: option(switchValue, false, 'confirm that the site which last used the volumes will not run again'),
  backupUrl: optional(location, 'where backups are stored: a directory, or a URL of S3 or HDFS'),
  backupKeyFile: optional(path, 'file with the key that encrypts the backups; `copyset backup create-key` makes one'),
  backupExclude: option(list(bucketName), [], 'the buckets that backups leave out'),
  backupSchedule: option(schedule, '0 * * * *', 'when to back up, in cron syntax and UTC'),
  backupKeepAllMs: option(duration(0, 3650 * day), 2 * day, 'how long every backup is kept'),
  backupKeepDaily: option(integer(0, 3650), 14, 'number of days for which the last backup of the day is kept'),
  backupKeepWeekly: option(integer(0, 520), 8, 'number of weeks for which the last backup of the week is kept'),
  drillSchedule: option(schedule, '30 3 * * 0', 'when to verify the newest backup, in cron syntax and UTC'),
  readPercent: option(integer(0, 100), 100, 'percentage of the data to read; all metadata is always read'),
  at: optional(
    anyText('TIME|SNAPSHOT'),
    'a snapshot id, or the last snapshot before a time such as `2026-12-24T18:00Z` or `3h` ago; by default the newest',
  ),
  into: optional(anyText('BUCKET'), 'the name of the new bucket; by default that of the original'),
  series: optional(
    anyText('SERIES'),
    'a series of snapshots from `backup ls`, if several stores have made backups there',
  ),
  newRepository: option(switchValue, false, 'go on although the earlier backups have disappeared from the URL'),
} as const;
