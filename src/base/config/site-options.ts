/** The part of the table of options (options.ts) for the commands that connect sites and replicate buckets. */

import { dayMs, GiB, MiB } from '../units.ts';
import { option, optional } from './option.ts';
import { undoOptions } from './undo-options.ts';
import { address, anyText, arbiterUrl, bytes, duration, integer, list, nodeName, oneOf, switchValue } from './value.ts';

const day = 86_400_000;

export const siteOptions = {
  sites: optional(
    integer(1, 10),
    'number of sites; `dev` runs up to 8 on this machine, and in a plan each stores all data',
  ),
  siteListen: optional(
    address,
    'address that other sites call once this site is in a group; by default a free port on the host of `listen`',
  ),
  siteAddress: optional(
    address,
    'address at which other sites reach this node, if it differs because of NAT or a proxy',
  ),
  arbiter: optional(
    arbiterUrl,
    'etcd or PostgreSQL in a third place that decides automatic failovers; the same for all sites of a group',
  ),
  maxLogChanges: optional(
    integer(1, 1_000_000_000),
    'most changes that a bucket keeps for a replica that is behind; by default 10 million, or 1 million in etcd',
  ),
  maxLogBytes: optional(
    bytes(MiB, 1024 * GiB),
    'catalog space for all bucket logs, and as much for tombstones and for undo; by default 8GiB, or 512MiB in etcd',
  ),
  keepTombstonesMs: optional(
    duration(0, 365 * day),
    'how long a replicated bucket remembers deletes that all its replicas have; by default a day',
  ),
  differences: option(
    oneOf('auto', 'always', 'off'),
    'auto',
    'send and fetch only the difference from a similar file; `auto` does so on links below 200 MB/s',
  ),
  siteCount: {
    ...optional(
      integer(1, 8),
      'number of sites that must have the object; by default all, or for a folder as in its rule',
    ),
    flag: 'sites',
  },
  ...undoOptions,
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
  siteVerifyPeriodMs: option(
    duration(0, 365 * dayMs),
    7 * dayMs,
    'how often each replica in this site is compared with its home; 0 turns that off',
  ),
} as const;
