/**
 * Deletes an empty bucket in both sites of a protected pair.
 *
 * 1. The home marks the roles as `isDeleting`, in a commit that expects the bucket to be empty. That ends all writes.
 * 2. The standby catches up under those roles, and deletes its copy.
 * 3. The home deletes its copy, and only then answers. The name is now free in both sites.
 *
 * The active site skips step 2 once it has released its set. Step 3 then leaves a note for the standby (names/sync.ts).
 *
 * After an interruption, the home's role keeper repeats steps 2 and 3. A standby that takes over before step 2 clears
 * the mark, and the old home can then neither pass step 2 nor release its set. So the bucket stays in both sites or in
 * neither.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { requireNoLocks, requireRemovable } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { versionsIn } from '../../../store/catalog/records/version.ts';
import { isHome, type ReplicatedBucket, requireHome } from '../../../store/catalog/replicated.ts';
import { emptyRange } from '../../../store/catalog/stored.ts';
import { answering, type PeerMethod } from '../peers.ts';
import { releasesLostStandby } from '../protocol/core/change-roles.ts';
import { onlyRoles } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { deleteCopy } from '../protocol/messages.ts';
import { haveRolesChanged, rolesChanged } from '../protocol/problems.ts';
import { askAbout, findAgreed } from './agree.ts';
import { catchUpWith, reachMs } from './catch-up.ts';
import { askForCopies } from './copies.ts';
import { removeCopy } from './names/deleted-copies.ts';
import { needsSite, tellOrRelease, whenAlone } from './names/partner.ts';
import { deletionNoteCodec, deletionNoteKey } from './names/records.ts';
import { readPair } from './sets/records.ts';
import { changeSites, findSame } from './store-roles.ts';

/** Rejects with `site.unreachable` if the standby cannot do its part. The bucket may then still be deleted later. */
export async function deleteInPair(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const { kv } = deps.context;
  requireHome(bucket);
  await requireRemovable(kv, bucket, options);
  const site = standbyOf(bucket);
  // A mark that only the standby's return could settle would block the bucket until then.
  const mayGoAlone = releasesLostStandby(bucket.sites) && (await readPair(deps, options))?.isActive === true;
  if (!mayGoAlone && (await askForCopies(deps, { site, buckets: [bucket] }, options)) === undefined)
    throw needsSite(site, new CopysetError('site.unreachable', 'It does not answer'));
  const mark = async (own: BucketSites) => {
    requireHome({ ...bucket, sites: own });
    await requireRemovable(kv, (await findSame(kv, bucket, options))?.record ?? bucket, options);
    const noLocks = await requireNoLocks(kv, bucket, options);
    const sites = { ...own, isDeleting: true, changeCount: own.changeCount + 1 };
    return { sites, also: { expect: [emptyRange(versionsIn(bucket.id)), noLocks] } };
  };
  await finishDeletion(deps, await changeSites(deps, bucket, mark, options), options);
}

/** Runs steps 2 and 3. */
export async function finishDeletion(
  deps: SiteDependencies,
  marked: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const site = standbyOf(marked);
  for (let bucket: BucketRecord | undefined = marked; bucket !== undefined;) {
    if (!isHome(bucket) || bucket.sites.isDeleting !== true)
      throw new CopysetError('site.not_home', `The deletion of bucket ${bucket.name} was cancelled; try again`);
    const standby = { deps, bucket, site };
    const tell = (call: CallOptions) => askAbout(standby, deleteCopy, {}, { ...call, reachMs });
    try {
      const answer = await tellOrRelease(deps, { site, tell, mayGoAlone: releasesLostStandby(bucket.sites) }, options);
      const also = answer === 'alone' ? (now: BucketRecord) => planNote(deps, now, options) : undefined;
      return await removeCopy(deps, bucket, { ...options, also });
    } catch (error) {
      if (!haveRolesChanged(error)) throw error;
    }
    bucket = (await findSame(deps.context.kv, marked, options))?.record;
  }
}

async function planNote(deps: SiteDependencies, bucket: BucketRecord, options: CallOptions) {
  const fence = whenAlone(await readPair(deps, options));
  if (fence === undefined || !isHome(bucket)) throw rolesChanged(bucket.name);
  const { name, id, sites } = bucket;
  const value = deletionNoteCodec.encode({ name, id, roles: onlyRoles(sites) });
  return { expect: [fence], put: [{ key: deletionNoteKey(id), value }] };
}

function standbyOf({ sites }: ReplicatedBucket): string {
  return present(sites.standby, 'the standby of a protected bucket').site;
}

/** Creates the standby's end of step 2. A site without a copy has nothing to do. */
export function serveDeletions(deps: SiteDependencies): PeerMethod {
  return answering(deleteCopy, async (request, peer, options) => {
    try {
      const bucket = await findAgreed(deps, request, peer, options);
      if (bucket.sites.home !== peer.name)
        throw new CopysetError('site.refused', `Site ${peer.name} is not the home of bucket ${bucket.name}`);
      await catchUpWith({ deps, bucket, site: peer.name }, options);
      await removeCopy(deps, bucket, options);
    } catch (error) {
      if ((await findSame(deps.context.kv, request, options)) !== undefined) throw error;
    }
    return {};
  });
}
