/** The part of the table of options (options.ts) for undoing deletes, and for the writes that were set aside. */
import { dayMs } from '../units.ts';
import { option, optional } from './option.ts';
import { anyText, duration, integer, switchValue } from './value.ts';

export const undoOptions = {
  undoWindowMs: option(
    duration(0, 365 * dayMs),
    dayMs,
    'how long a replica keeps deleted versions for `copyset undo`; with 0 it keeps none',
  ),
  massDeletePercent: option(
    integer(0, 100),
    20,
    'a replica reports a bucket that loses this part of its objects within an hour; 0 turns that off',
  ),
  since: optional(anyText('TIME'), 'undo the deletes since a time such as `2026-12-24T18:00Z` or `1h` ago'),
  accept: option(switchValue, false, 'undo nothing, and end the report of a mass deletion that was intended'),
  copyTo: optional(anyText('s3://BUCKET/PREFIX/'), 'copy the objects to this empty prefix, and change nothing else'),
  discard: option(switchValue, false, 'delete them for good'),
  forceWrites: {
    ...option(switchValue, false, 'confirm --discard'),
    flag: 'force',
  },
  forget: option(switchValue, false, 'undo nothing, and give up the deleted versions that this site keeps'),
} as const;
