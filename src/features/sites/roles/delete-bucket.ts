/**
 * Deletes an empty bucket in both sites of a protected pair.
 *
 * 1. The home asks the standby whether it could delete its copy. So a standby that is away fails the request before
 *    anything has changed.
 * 2. The home marks the roles as `isDeleting`, in a commit that expects the bucket to be empty. That ends all writes.
 * 3. The standby catches up under those roles, and deletes its copy.
 * 4. The home deletes its copy, and only then answers. The name is now free in both sites.
 *
 * After an interruption, the home's role keeper repeats steps 3 and 4. A standby that takes over before step 3 clears
 * the mark, and the old home then cannot pass step 3, because the roles differ. So the bucket stays in both sites or in
 * neither.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { removeBucket, requireNoLocks, requireRemovable } from '../../../store/catalog/buckets.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { versionsIn } from '../../../store/catalog/records/version.ts';
import { type ReplicatedBucket, requireHome } from '../../../store/catalog/replicated.ts';
import { emptyRange } from '../../../store/catalog/stored.ts';
import { answering, isSiteFailure, type PeerMethod } from '../peers.ts';
import { deleteCopy } from '../protocol/messages.ts';
import type { SiteParts } from '../protocol/parts.ts';
import { askAbout, findAgreed } from './agree.ts';
import { catchUpWith } from './catch-up.ts';
import { changeSites, findSame } from './store-roles.ts';

const maxCallMs = 10_000;

/** Rejects with `site.unreachable` if the standby cannot do its part. The bucket may then still be deleted later. */
export async function deleteInPair(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions): Promise<void> {
  const { kv } = parts.context;
  const { home, self, isDeleting } = bucket.sites;
  if (home === self && isDeleting === true) return await finishDeletion(parts, bucket, options);
  requireHome(bucket);
  await requireRemovable(kv, bucket, options);
  await askReplicas(parts, bucket, { onlyChecks: true }, options);
  const mark = async (own: BucketSites) => {
    requireHome({ ...bucket, sites: own });
    await requireRemovable(kv, bucket, options);
    const noLocks = await requireNoLocks(kv, bucket, options);
    const sites = { ...own, isDeleting: true, changeCount: own.changeCount + 1 };
    return { sites, also: { expect: [emptyRange(versionsIn(bucket.id)), noLocks] } };
  };
  await finishDeletion(parts, await changeSites(parts, bucket, mark, options), options);
}

/** Runs steps 3 and 4. */
export async function finishDeletion(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions): Promise<void> {
  await askReplicas(parts, bucket, { onlyChecks: false }, options);
  await removeCopy(parts, bucket, options);
}

/**
 * Creates the standby's end of steps 1 and 3. In step 3, a site without a copy has nothing to do. In step 1 it fails,
 * because the offer of a new bucket may still be on its way.
 */
export function serveDeletions(parts: SiteParts): PeerMethod {
  const { kv } = parts.context;
  return answering(deleteCopy, async (request, peer, options) => {
    try {
      const bucket = await findAgreed(parts, request, peer, options);
      if (bucket.sites.home !== peer.name)
        throw new CopysetError('site.refused', `Site ${peer.name} is not the home of bucket ${bucket.name}`);
      await catchUpWith({ parts, bucket, site: peer.name }, options);
      await (request.onlyChecks ? requireRemovable(kv, bucket, options) : removeCopy(parts, bucket, options));
    } catch (error) {
      if (request.onlyChecks || (await findSame(kv, request, options)) !== undefined) throw error;
    }
    return {};
  });
}

async function askReplicas(
  parts: SiteParts,
  bucket: ReplicatedBucket,
  request: { readonly onlyChecks: boolean },
  options: CallOptions,
): Promise<void> {
  for (const site of bucket.sites.replicas) {
    using limit = deadline(parts.context.clock, maxCallMs, `the answer of site ${site}`, options);
    await askAbout({ parts, bucket, site }, deleteCopy, request, { signal: limit.signal }).catch((cause: unknown) => {
      if (!isSiteFailure(cause)) throw cause;
      const problem = `Deleting bucket ${bucket.name} needs site ${site}. ${cause.message}`;
      throw new CopysetError('site.unreachable', problem, { cause });
    });
  }
}

/** The request and the role keeper both finish a deletion, so the copy may be gone, and its name in use again. */
async function removeCopy(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions): Promise<void> {
  const { kv, stamps } = parts.context;
  const deleting = { id: bucket.id, atMs: stamps.nowMs() };
  await removeBucket(kv, bucket.name, { ...options, deleting }).catch(async (error: unknown) => {
    if (!isCopysetError(error) || (await findSame(kv, bucket, options)) !== undefined) throw error;
  });
  parts.onNewRoles();
}
