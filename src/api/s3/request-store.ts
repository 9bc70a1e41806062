/** Assembles the wrappers of the object store and the checkpoints that depend on the sender of a request. */
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Membership } from '../../base/teams/team.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { BucketIds } from '../../contracts/storage/ids.ts';
import type { Identity } from '../../store/access/credentials.ts';
import type { Checkpoints } from '../../store/object/checkpoint-contract.ts';
import type { ObjectStore, WriteOptions } from '../../store/object/store.ts';
import { auditingAccess, type BeginAccessChange } from './access-changes.ts';
import { type AclLimits, unlimited } from './authorizer.ts';
import { chargingKeys, keyCounter } from './charge-keys.ts';
import { hasEdgesKey, withoutDecryption } from './edge-requests.ts';
import type { RequestHead } from './request.ts';
import { inSameBuckets, withBucketIds } from './same-buckets.ts';
import type { S3Services } from './services.ts';

type Request = {
  readonly head: RequestHead;
  readonly identity: Identity;
  readonly requester: Membership;
  readonly limits: AclLimits;
  readonly bucketIds: BucketIds;
  /** Undefined for a request that only reads. */
  readonly beginAccessChange: BeginAccessChange | undefined;
};

/** Returns the store for one request to the S3 API or the hub. Most reads need only the first wrapper. */
export function storeForRequest(
  services: S3Services,
  { head, identity, requester, limits, bucketIds, beginAccessChange }: Request,
): ObjectStore {
  let store: ObjectStore = inSameBuckets(services.store, bucketIds);
  if (beginAccessChange !== undefined) store = auditingAccess(store, beginAccessChange);
  if (hasEdgesKey(head, identity)) store = withoutDecryption(store);
  if (limits !== unlimited) store = limitedStore(store, limits);
  if (requester.limits?.requests !== undefined) store = chargingKeys(store, services.limitCalls, requester);
  return store;
}

/**
 * Returns the checkpoints for one request. Like the store, they stay in the request's buckets, and a long listing costs
 * more. The other wrappers do not apply: the questions are listings, which an ACL allows as a whole and which return no
 * content. A commit needs a policy, and gives no version an ACL or tags.
 */
export function checkpointsForRequest(
  { checkpoints, limitCalls }: S3Services,
  { requester, bucketIds }: Pick<Request, 'requester' | 'bucketIds'>,
): Wrapper<Checkpoints> {
  const bound = withBucketIds(bucketIds);
  return {
    listCheckpoints: (bucket, query, options) => {
      const listing = checkpoints.listCheckpoints(bucket, query, bound(options));
      if (requester.limits?.requests === undefined) return listing;
      return keyCounter(limitCalls, requester)(listing, (page) => page.checkpoints.length);
    },
    // Each of these calls concerns one bucket or checkpoint, for which the request has already paid.
    listCheckpointRules: (bucket, options) => checkpoints.listCheckpointRules(bucket, bound(options)),
    latestCheckpoint: (bucket, run, options) => checkpoints.latestCheckpoint(bucket, run, bound(options)),
    checkpointProgress: (bucket, path, options) => checkpoints.checkpointProgress(bucket, path, bound(options)),
    commitCheckpoint: (bucket, request, options) => checkpoints.commitCheckpoint(bucket, request, bound(options)),
    findData: (query, options) => checkpoints.findData(query, bound(options)),
  };
}

/** If an ACL or tags have allowed a request, this wrapper enforces the restrictions that come with them. */
function limitedStore(store: ObjectStore, limits: AclLimits): Wrapper<ObjectStore> {
  const { acls, createsOnly, expectedTags } = limits;
  const create = async <T, O extends WriteOptions>(write: (options: O) => Promise<T>, options: O): Promise<T> => {
    if (!createsOnly) return write(options);
    try {
      return await write({ ...options, condition: { ...options.condition, ifNoneMatch: '*' } });
    } catch (error) {
      if (!isCopysetError(error, 'precondition_failed')) throw error;
      throw new CopysetError('access.denied', 'the ACL of the bucket allows to create objects, not to replace them');
    }
  };
  const noUploads = async () => {
    throw new CopysetError('access.denied', 'the ACL of the bucket does not allow multipart uploads');
  };
  const noLocks = async () => {
    throw new CopysetError('access.denied', 'an ACL does not allow locks');
  };
  return {
    acquireLock: noLocks,
    renewLock: noLocks,
    releaseLock: noLocks,
    listLocks: noLocks,
    createUpload: createsOnly ? noUploads : store.createUpload,
    putPart: createsOnly ? noUploads : store.putPart,
    completeUpload: createsOnly ? noUploads : store.completeUpload,
    get: (bucket, key, options) => store.get(bucket, key, { ...options, acls, expectedTags }),
    head: (bucket, key, options) => store.head(bucket, key, { ...options, acls, expectedTags }),
    changeObject: (bucket, key, change, options) =>
      store.changeObject(bucket, key, change, { ...options, expectedTags }),
    copyPart: createsOnly
      ? noUploads
      : (from, to, options) => store.copyPart({ ...from, acls, expectedTags }, to, options),
    copy: (from, to, options = {}) =>
      create((given) => store.copy({ ...from, acls, expectedTags }, to, given), options),
    put: (bucket, key, object, options = {}) => create((given) => store.put(bucket, key, object, given), options),
    // A bucket's ACL allows listings as a whole, whatever ACLs and tags its objects have.
    headBucket: store.headBucket,
    list: store.list,
    listVersions: store.listVersions,
    listUploads: store.listUploads,
    // No ACL allows these operations, and no policy can make them depend on the tags of an object.
    createBucket: store.createBucket,
    changeBucket: store.changeBucket,
    deleteBucket: store.deleteBucket,
    listBuckets: store.listBuckets,
    delete: store.delete,
    abortUpload: store.abortUpload,
    listParts: store.listParts,
    // The server makes these calls for itself.
    freeQuota: store.freeQuota,
    formatLevel: store.formatLevel,
  };
}
