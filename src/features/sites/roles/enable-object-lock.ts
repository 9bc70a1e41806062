/**
 * Turns object lock on in a replicated bucket. A site that has not heard of the setting could delete a version while
 * the home locks it, or lose the setting in a failover. So all sites must take part:
 *
 * 1. The home checks that every site answers.
 * 2. The home flags the bucket as prepared. A writer that has the flag leaves the removal of versions to the home.
 * 3. Every site confirms the flag. The home then catches up with the writers, and so has all their removals.
 * 4. The home turns object lock on, unless the flag or the roles have changed, and waits until every site has the
 *    setting.
 *
 * If step 3 fails, the home removes the flag. After a crash the flag stays until the request is repeated.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { ObjectLockSetting } from '../../../contracts/s3/object-lock.ts';
import { changeBucket } from '../../../store/catalog/buckets.ts';
import { requireVersioning, withObjectLock } from '../../../store/catalog/object-lock.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { type ReplicatedBucket, requireHome } from '../../../store/catalog/replicated.ts';
import { answering, ask, type PeerMethod } from '../peers.ts';
import { hasSameSiteRole } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { presence } from '../protocol/messages.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { type CatchUp, reachMs } from './catch-up.ts';

type Dependencies = SiteDependencies & { readonly catchUp: CatchUp };

/** Rejects with `site.unreachable` if a site is missing, and with `conflict` if the roles have changed. */
export async function enableObjectLock(
  deps: Dependencies,
  bucket: ReplicatedBucket,
  setting: ObjectLockSetting,
  options: CallOptions,
): Promise<BucketRecord> {
  const { replicas } = bucket.sites;
  const change = (plan: (now: BucketRecord) => BucketRecord, call: CallOptions) => {
    const counted = (now: BucketRecord) => {
      if (now.id !== bucket.id || !hasSameSiteRole(bucket.sites, now.sites)) throw rolesChanged(bucket.name);
      requireHome(now);
      return plan({ ...now, settingsCount: (now.settingsCount ?? 0) + 1 });
    };
    return changeBucket(deps.context.kv, bucket.name, counted, call);
  };
  const waitForAll = () => Promise.all(replicas.map((site) => deps.catchUp.waitFor(bucket, site, options)));
  requireHome(bucket);
  requireVersioning(bucket);
  await requireSites(deps, replicas, options);
  const { lockPreparedAt } = await change(prepared, options);
  try {
    await waitForAll();
    await deps.catchUp.withSources(bucket, options);
  } catch (error) {
    await change((now) => ({ ...now, lockPreparedAt: undefined }), { signal: deps.stopping }).catch(throwIfBug);
    throw error;
  }
  const enabled = await change((now) => {
    if (now.objectLock !== undefined || now.lockPreparedAt === lockPreparedAt) return withObjectLock(now, setting);
    throw new CopysetError('conflict', `another request has changed the settings of bucket ${bucket.name}`);
  }, options);
  await waitForAll();
  return enabled;
}

function prepared(bucket: BucketRecord): BucketRecord {
  requireVersioning(bucket);
  return { ...bucket, lockPreparedAt: bucket.lockPreparedAt ?? bucket.settingsCount };
}

/** Performs step 1. It also runs before a site is added to a bucket that has object lock. */
export async function requireSites(
  { peers }: SiteDependencies,
  sites: readonly string[],
  options: CallOptions,
): Promise<void> {
  const call = (site: string) =>
    ask({ peers, site }, presence, {}, { ...options, reachMs }).catch((cause: unknown) => {
      throwIfBug(cause);
      const message = `Object lock needs all sites of the bucket, but site ${site} does not answer`;
      throw new CopysetError('site.unreachable', message, { cause, details: { s3: 'ServiceUnavailable' } });
    });
  await Promise.all(sites.map(call));
}

export function servePresence(): PeerMethod {
  return answering(presence, async () => ({}));
}
