/** Creates and deletes buckets in a site that may belong to a protected pair. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { type BucketCall, findBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { beingDeleted, isReplicated } from '../../../store/catalog/replicated.ts';
import type { ObjectStore } from '../../../store/object/store.ts';
import type { SiteParts } from '../protocol/parts.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { withCurrentRoles } from '../roles/agree.ts';
import { deleteInPair } from '../roles/delete-bucket.ts';
import { belongsToPair, protectNewBucket } from '../roles/protect.ts';

export function pairBuckets(parts: SiteParts, store: ObjectStore): Pick<ObjectStore, 'createBucket' | 'deleteBucket'> {
  const awaitStandby = async (name: string, { signal }: CallOptions = {}) => {
    // The bucket exists by now, so a failing read must not fail the request.
    const group = await parts.readGroup({ signal }).catch(throwIfBug);
    if (!group) return;
    const bucket = (await findBucket(parts.context.kv, name, { signal }).catch(throwIfBug))?.record;
    if (bucket?.sites?.isDeleting === true) throw beingDeleted(name);
    if (bucket !== undefined) await protectNewBucket(parts, bucket, group, { signal });
  };
  return {
    createBucket: async (name, options) => {
      // The workers of a job often create their bucket together, and each goes on to write when it has its answer.
      const info = await store.createBucket(name, options).catch(async (error: unknown) => {
        if (isCopysetError(error, 'already_exists')) await awaitStandby(name, options);
        throw error;
      });
      await awaitStandby(name, options);
      return info;
    },
    deleteBucket: async (name, options: BucketCall = {}) => {
      const call = { signal: options.signal };
      const group = await parts.readGroup(call);
      if (group === undefined) return await store.deleteBucket(name, options);
      // The id is fixed now, so that a repeated attempt cannot delete a bucket that has taken the name meanwhile.
      const { id } = (await findBucket(parts.context.kv, name, options)).record;
      const attempt = async (bucket: BucketRecord) => {
        if (bucket.id !== id) return;
        if (isReplicated(bucket) && belongsToPair(bucket, group)) return await deleteInPair(parts, bucket, call);
        await store.deleteBucket(name, options).catch((error: unknown) => {
          const wasJustProtected =
            !isReplicated(bucket) && isCopysetError(error) && error.details.what === 'replicated';
          throw wasJustProtected ? rolesChanged(name) : error;
        });
      };
      await withCurrentRoles(parts, name, attempt, call);
    },
  };
}
