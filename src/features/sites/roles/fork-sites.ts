/** Gives a finished fork the sites of its source. The commit that stores its first roles also ends this duty. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { changeBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplicated } from '../../../store/catalog/replicated.ts';
import { type GroupView, isMember } from '../peers.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { withCurrentRoles } from './agree.ts';
import { trySetRoles } from './bucket-sites.ts';
import type { CatchUp } from './catch-up.ts';

/** Returns the sites that a fork has yet to get. A site that has left the group is not among them. */
export function inheritedSites({ inheritedRoles }: BucketRecord, group: GroupView): string[] {
  return inheritedRoles?.replicas.filter((site) => isMember(group, site)) ?? [];
}

/** See `Replication.awaitWriters`. */
export function awaitWriters(
  deps: SiteDependencies & { readonly catchUp: CatchUp },
  { name }: BucketRecord,
  options: CallOptions,
): Promise<void> {
  const attempt = async (bucket: BucketRecord) => {
    if (isReplicated(bucket)) await deps.catchUp.withSources(bucket, options);
  };
  return withCurrentRoles(deps, name, attempt, options);
}

/** See `Replication.replicateFork`. */
export function replicateFork(deps: SiteDependencies, { name }: BucketRecord, options: CallOptions): Promise<void> {
  const attempt = async (bucket: BucketRecord) => {
    if (bucket.inheritedRoles === undefined) return;
    const group = await deps.readGroup(options);
    const sites = group === undefined ? [] : inheritedSites(bucket, group);
    if (group === undefined || sites.length === 0) {
      const same = { ...options, bucketIds: new Map([[name, bucket.id]]) };
      await changeBucket(deps.context.kv, name, (now) => ({ ...now, inheritedRoles: undefined }), same);
      return;
    }
    const { standby, readsLatest, failsOverAutomatically, keepsLostStandby } = bucket.inheritedRoles;
    const ofStandby = standby !== undefined &&
      sites.includes(standby.site) && {
        standby: standby.site,
        failsOverAutomatically,
        keepsLostStandby,
        movesToActive: standby.site === group.partner,
      };
    // An operator or the pair may have given the fork its roles meanwhile.
    const check = (now: BucketRecord) => {
      if (now.inheritedRoles === undefined) throw rolesChanged(name);
    };
    await trySetRoles(deps, bucket, { group, name, change: { sites, readsLatest, ...ofStandby }, check }, options);
  };
  return withCurrentRoles(deps, name, attempt, options);
}
