/** The options of the commands for volumes, caches, objects and buckets, and for copying them. */
import { option, optional } from '../../../base/config/option.ts';
import {
  anyText,
  bytes,
  duration,
  integer,
  list,
  oneOf,
  path,
  patterns,
  switchValue,
} from '../../../base/config/value.ts';
import { dayMs, KiB, MiB } from '../../../base/units.ts';
import { inTopic } from '../../../contracts/options/topics.ts';
import { domain, storageKind, volumeWeight } from '../../../contracts/options/values.ts';

export const storageOptions = {
  ...inTopic('Volumes', {
    allowUnbalanced: option(switchValue, false, 'accept that the new volume stores much more than its share'),
    weight: optional(
      volumeWeight,
      "the volume's share of the data, where a typical volume has 1; by default it follows the capacity",
    ),
    domain: optional(domain, 'location of the new volume; volumes that share leading names can fail together'),
    kind: optional(
      storageKind,
      'kind of storage for placement rules, such as `nvme`; by default `disk`, or the scheme of the URL',
    ),
  }),
  ...inTopic('Repair and garbage collection', {
    deep: option(
      switchValue,
      false,
      'also decode every coded block, to find wrong fragments whose checksums are valid',
    ),
  }),
  ...inTopic('Memory and caches', {
    hosts: option(
      list(anyText('URL')),
      [],
      'the S3 endpoints of several nodes, such as `http://node1:9000`, which are tried in turn',
    ),
    ttlMs: optional(
      duration(1_000, 365 * dayMs),
      'how long to keep the value; by default until a lifecycle rule deletes it',
    ),
    pin: option(
      switchValue,
      false,
      'store the objects in the cache tiers without expiry; Redis then never evicts them',
    ),
    check: option(switchValue, false, 'only show how much of the objects each cache tier has'),
    evict: option(switchValue, false, 'remove the objects from the cache tiers'),
  }),
  ...inTopic('Nodes', {
    undo: option(switchValue, false, 'stop the drain, and move copies back to the node'),
  }),
  ...inTopic('Objects', {
    recursive: {
      ...option(switchValue, false, 'include all objects below a prefix, or all files in a directory'),
      short: 'r',
    },
    versions: option(
      switchValue,
      false,
      'include old versions and delete markers; `rm` then deletes the objects for good, ' +
        'also in buckets with versioning',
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
    parallel: option(integer(1, 64), 8, 'number of files or parts to transfer in parallel; small files share a place'),
    partBytes: option(
      bytes(5 * MiB, 5 * 2 ** 30),
      16 * MiB,
      'larger files are uploaded in parts of this size, and interrupted uploads can be resumed',
    ),
    stateDir: optional(path, 'state of uploads and compared files; by default in $XDG_STATE_HOME or ~/.local/state'),
    waitTimeoutMs: {
      ...optional(duration(1, 365 * dayMs), 'fail after this time; by default there is no limit'),
      flag: 'timeout',
    },
    lockTtlMs: {
      ...option(duration(1_000, 60_000), 30_000, 'how long the lock outlives a holder that cannot renew it'),
      flag: 'ttl',
    },
  }),
  ...inTopic('Buckets', {
    writeQuorum: optional(integer(1, 5), 'durable copies that a write waits for (W); by default a majority'),
    bucketBlockBytes: {
      ...optional(bytes(MiB, 128 * MiB), 'block size of new objects in the bucket; by default that of the server'),
      flag: 'blockBytes',
    },
    md5Etags: optional(
      oneOf('on', 'off'),
      'whether large objects get an MD5 ETag and a default checksum; `off` is faster, but some clients need `on`',
    ),
    acceptMissing: option(switchValue, false, 'end the warning that a restore has left objects out of the bucket'),
    cold: option(
      switchValue,
      false,
      'change the cold placement, as in `bucket placement runs hdd --erasure 4+2 --cold`; the rule `none` removes it',
    ),
    expireDays: optional(integer(1, 36_500), 'set a lifecycle rule that deletes all objects after this many days'),
    readOnly: option(switchValue, false, 'freeze the fork, so that it never changes and checkpoints can name it'),
    withinMs: optional(duration(0, 36_500 * dayMs), 'also show what becomes due within this time'),
  }),
  ...inTopic('Import, export and targets', {
    fromEndpoint: optional(anyText('URL'), 'address of the S3 service to import from'),
    fromCredentials: optional(
      path,
      'file with its access key, in the format of ~/.aws/credentials; without it, requests are anonymous',
    ),
    fromProfile: optional(anyText('NAME'), 'profile in that file, or without one in the files of the AWS CLI'),
    fromRole: option(switchValue, false, 'sign with the role of this pod or machine'),
    fromAddressing: optional(oneOf('path', 'virtual-host'), 'how that service expects the bucket, as for --addressing'),
    allBuckets: option(switchValue, false, 'copy all buckets of the service, under the same names'),
    currentOnly: option(
      switchValue,
      false,
      'copy only the current versions, and leave the versioning of the target alone',
    ),
    asCache: option(
      switchValue,
      false,
      'make the target equal to the current objects of the source, and delete outdated copies',
    ),
    toEndpoint: optional(anyText('URL'), 'address of the S3 service to export to'),
    toCredentials: optional(path, 'file with its access key, as for --from-credentials'),
    toProfile: optional(anyText('NAME'), 'its profile, as for --from-profile'),
    toRole: option(switchValue, false, 'sign with the role of this pod or machine, as for --from-role'),
    toAddressing: optional(oneOf('path', 'virtual-host'), 'how that service expects the bucket, as for --addressing'),
    overwrite: option(switchValue, false, 'replace what other programs changed in the target'),
    plainText: option(switchValue, false, 'let the target store the copies of encrypted objects as plain text'),
    delete: option(
      switchValue,
      false,
      'delete what the target has and the source has not; `import`, `export` and targets delete only their copies',
    ),
    bandwidth: optional(bytes(KiB, 2 ** 40), 'most bytes per second that are sent to the target'),
  }),
};
