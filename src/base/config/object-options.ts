/** The part of the table of options (options.ts) for the commands that work on objects. */
import { MiB } from '../units.ts';
import { option, optional } from './option.ts';
import { anyText, bytes, duration, integer, path, patterns, switchValue } from './value.ts';

const day = 86_400_000;

export const objectOptions = {
  endpoint: optional(
    anyText('URL'),
    'an S3 service; keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; default: the store in --dir',
  ),
  clientCert: optional(path, 'certificate (PEM) for an S3 service that asks its clients for one'),
  clientKey: optional(path, 'private key of this certificate (PEM)'),
  recursive: {
    ...option(switchValue, false, 'include all objects below a prefix, or all files in a directory'),
    short: 'r',
  },
  versions: option(
    switchValue,
    false,
    'include old versions and delete markers; `rm` then deletes the objects for good, also in buckets with versioning',
  ),
  oldVersions: option(
    switchValue,
    false,
    'delete only old versions and what is left of deleted objects; all other objects stay as they are',
  ),
  versionId: optional(
    anyText('ID'),
    'use this version of the object; deleting a delete marker restores the object. `ls --versions` shows the ids',
  ),
  exclude: option(patterns, [], 'leave out names that match, such as "*.tmp"; the last matching filter decides'),
  include: option(patterns, [], 'copy names that match, although an earlier --exclude leaves them out'),
  parallel: option(integer(1, 64), 8, 'number of parts to transfer in parallel'),
  partBytes: option(
    bytes(5 * MiB, 5 * 2 ** 30),
    16 * MiB,
    'larger files are uploaded in parts of this size, and interrupted uploads can be resumed',
  ),
  stateDir: optional(path, 'state of interrupted uploads; by default in $XDG_STATE_HOME or ~/.local/state'),
  waitTimeoutMs: {
    ...optional(duration(1, 365 * day), 'fail after this time; by default there is no limit'),
    flag: 'timeout',
  },
  lockTtlMs: {
    ...option(duration(1_000, 60_000), 30_000, 'how long the lock outlives a holder that cannot renew it'),
    flag: 'ttl',
  },
};
