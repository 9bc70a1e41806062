/** Says what the state of its failover set means for a bucket. A standby counts as ready only if the whole set is. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import {
  type BucketReplicationStatus,
  type LinkStatus,
  nameBuckets,
} from '../../../contracts/admin/replication-status.ts';
import type { ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { setOf } from '../protocol/core/sets.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { isReady, membersOf, readSets } from '../roles/sets/records.ts';
import type { SetKeepers } from '../roles/sets/set-keepers.ts';

type Standing = { readonly standby: BucketReplicationStatus['standby']; readonly problem: Issue | undefined };
type OwnSet = { readonly isReady: boolean; readonly lagging: readonly ReplicatedBucket[] };

export async function judgeSets(
  deps: SiteDependencies,
  keepers: SetKeepers,
  buckets: readonly ReplicatedBucket[],
  options: CallOptions,
): Promise<(bucket: ReplicatedBucket, links: readonly LinkStatus[]) => Standing> {
  const ownSets = new Map<string, OwnSet>();
  for (const { sites } of buckets) {
    const set = setOf(sites);
    if (set?.home !== sites.self || ownSets.has(set.standby)) continue;
    const { state } = (await readSets(deps.context.kv, set.standby, options)).record;
    const lagging = (await membersOf(deps, set, options)).filter((member) => !isReady(member));
    ownSets.set(set.standby, { isReady: state === 'ready' && lagging.length === 0, lagging });
  }
  return (bucket, links) => {
    const { home, self, standby, isEntering } = bucket.sites;
    const problem = keepers.problemOf(bucket);
    if (standby?.state !== 'ready')
      return { standby: standby && { site: standby.site, state: standby.state }, problem };
    const { site } = standby;
    const isMember = setOf(bucket.sites) !== undefined;
    const own = isMember && home === self ? ownSets.get(site) : undefined;
    const isHomeSilent = links.some(({ from, state }) => from === home && state === 'unreachable');
    // A standby that is cut off hears of its release only from the arbiter.
    if (isMember && site === self && isHomeSilent && keepers.isReleasedBy(home))
      return { standby: { site, state: 'behind' }, problem: wasReleased(bucket) };
    const isSetReady = own?.isReady ?? (!isMember || site !== self || keepers.isReadyFor(home));
    const state = isSetReady && isEntering !== true ? 'ready' : 'arming';
    return { standby: { site, state }, problem: problem ?? (own && heldBackBy(bucket, own.lagging)) };
  };
}

function heldBackBy({ name, sites }: ReplicatedBucket, lagging: readonly ReplicatedBucket[]): Issue | undefined {
  if (lagging.length === 0) return undefined;
  const site = sites.standby?.site;
  return issue(
    'replication.standby_not_ready',
    { site, buckets: [name] },
    `Bucket ${name} does not fail over, because its failover set does so only as a whole, and site ${site} is not ` +
      `ready for ${nameBuckets(lagging.map((each) => ({ bucket: each.name })))}.`,
  );
}

function wasReleased({ name, sites: { home, self } }: ReplicatedBucket): Issue {
  return issue(
    'replication.standby_not_ready',
    { site: self, buckets: [name] },
    `The arbiter says that site ${home} has gone on without site ${self}, so bucket ${name} is unprotected. Site ` +
      `${self} will not take over by itself, and a forced failover may lose acknowledged writes. It gets ready again ` +
      `when it reaches site ${home}. That site may well be running, so check the link before you force anything.`,
  );
}
