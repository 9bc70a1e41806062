/** The options for replication between sites. */
import { address, bytes, duration, integer, oneOf, type ValueType } from '../../base/config/value.ts';
import { dayMs, GiB, MiB } from '../../base/units.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { inTopic } from '../../contracts/options/topics.ts';
import { catalogUrl, managedCatalog } from '../../contracts/options/values.ts';

const arbiterUrl: ValueType<string> = {
  ...catalogUrl,
  form: 'postgres://…|etcd://…',
  read: (text) => (text === managedCatalog ? undefined : catalogUrl.read(text)),
};

export const siteOptions = inTopic('Sites', {
  siteListen: scoped('machine').optional(
    address,
    'address that other sites call once this site is in a group; by default a free port on the host of `listen`',
  ),
  siteAddress: scoped('machine').optional(
    address,
    'address at which other sites reach this node, if it differs because of NAT or a proxy',
  ),
  arbiter: scoped('site').optional(
    arbiterUrl,
    'etcd or PostgreSQL in a third place that decides automatic failovers; the same for all sites of a group',
  ),
  maxLogChanges: scoped('site').optional(
    integer(1, 1_000_000_000),
    'most changes that a bucket keeps for a replica that is behind; by default 10 million, or 1 million in etcd',
  ),
  maxLogBytes: scoped('site').optional(
    bytes(MiB, 1024 * GiB),
    'catalog space for all bucket logs, and as much for tombstones and for undo; by default 8GiB, or 512MiB in etcd',
  ),
  keepTombstonesMs: scoped('site').optional(
    duration(0, 365 * dayMs),
    'how long a replicated bucket remembers deletes that all its replicas have; by default a day',
  ),
  differences: scoped('preset').option(
    oneOf('auto', 'always', 'off'),
    'auto',
    'send and fetch only the difference from a similar file; `auto` does so on links below 200 MB/s',
  ),
  undoWindowMs: scoped('site').option(
    duration(0, 365 * dayMs),
    dayMs,
    'how long a replica keeps deleted versions for `copyset undo`; with 0 it keeps none',
  ),
  massDeletePercent: scoped('site').option(
    integer(0, 100),
    20,
    'a replica reports a bucket that loses this part of its objects within an hour; 0 turns that off',
  ),
  siteVerifyPeriodMs: scoped('site').option(
    duration(0, 365 * dayMs),
    7 * dayMs,
    'how often each replica in this site is compared with its home; 0 turns that off',
  ),
});
