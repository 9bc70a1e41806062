/** The options of the commands for sites, edges and backups. */
import { option, optional } from '../../../base/config/option.ts';
import { anyText, integer, list, oneOf, switchValue } from '../../../base/config/value.ts';
import { inTopic } from '../../../contracts/options/topics.ts';
import { nodeName } from '../../../contracts/options/values.ts';

export const siteCommandOptions = {
  ...inTopic('Sites', {
    siteCount: {
      ...optional(
        integer(1, 8),
        'number of sites that must have the object; by default all, or for a folder as in its rule',
      ),
      flag: 'sites',
    },
    since: optional(anyText('TIME'), 'undo the deletes since a time such as `2026-12-24T18:00Z` or `1h` ago'),
    accept: option(switchValue, false, 'undo nothing, and end the report of a mass deletion that was intended'),
    copyTo: optional(anyText('s3://BUCKET/PREFIX/'), 'copy the objects to this empty prefix, and change nothing else'),
    discard: option(switchValue, false, 'delete them for good'),
    forceWrites: {
      ...option(switchValue, false, 'confirm --discard'),
      flag: 'force',
    },
    forget: option(switchValue, false, 'undo nothing, and give up the deleted versions that this site keeps'),
    as: optional(nodeName, 'name of this site, if it founds the group; by default `main`'),
    replace: option(switchValue, false, 'let the new site replace the site of that name, which was rebuilt or lost'),
    siteNames: {
      ...optional(list(nodeName), 'the sites that have the bucket; this site is its home, and need not be named'),
      flag: 'sites',
    },
    multiPrimary: option(switchValue, false, 'accept writes in every site of the bucket'),
    noMultiPrimary: option(switchValue, false, 'accept writes only at the home again'),
    standby: optional(
      { ...nodeName, form: 'SITE|none' },
      'site that must have every write before it is acknowledged; writes fail while it is unreachable',
    ),
    reads: optional(
      oneOf('latest', 'local'),
      'with `latest`, a read in any site sees all acknowledged writes or fails; `local` is the default',
    ),
    failover: optional(
      oneOf('automatic', 'manual'),
      'whether the standby takes over by itself when the home is down; `automatic` needs an arbiter',
    ),
    standbyLoss: optional(
      oneOf('release', 'wait'),
      'with automatic failover, whether writes go on without a standby that has failed; `release` is the default',
    ),
    noWait: option(switchValue, false, 'do not wait for a lock, for the standby, or until all sites accept writes'),
    fromSite: {
      ...optional(
        { ...nodeName, form: 'SITE' },
        "take over from this site: its buckets, its targets and edges, and the group's home",
      ),
      flag: 'from',
    },
    forceFailover: {
      ...option(switchValue, false, 'accept the losses that the plan shows'),
      flag: 'force',
    },
    stay: option(switchValue, false, 'only rejoin; the other sites keep what they have taken over'),
    stopProtecting: { ...option(switchValue, false, 'end the protection; buckets keep their standby'), flag: 'stop' },
    stop: option(switchValue, false, "end the replication, and make this site's copy an independent bucket"),
    verifiedBucket: { ...optional(anyText('BUCKET'), 'verify only this bucket'), flag: 'bucket' },
    repair: option(switchValue, false, 'fix the differences; what only a replica has moves to BUCKET.unreplicated'),
  }),
  ...inTopic('Edges', {
    edgeBuckets: { ...optional(list(anyText('BUCKET')), 'the buckets that the edge may read'), flag: 'buckets' },
    edge: optional(anyText('NAME'), 'pin the objects in this edge of the site; the members of a fleet share them'),
    machines: optional(list(anyText('NAME')), 'the members of the edge that each keep a whole copy, or `all`'),
  }),
  ...inTopic('Backup and recovery', {
    newRepository: option(switchValue, false, 'go on although the earlier backups have disappeared from the URL'),
  }),
};
