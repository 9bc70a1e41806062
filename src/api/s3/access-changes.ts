/**
 * Finds the calls that decide who may read an object, so that the audit log records them even if it leaves out ordinary
 * writes. It watches the store instead of the operations, because every operation and every route of the hub ends here.
 *
 * All tags count, because the policy of any key or role may test them.
 */

import { isCopysetError } from '../../base/errors.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { CannedAcl } from '../../contracts/s3/acl.ts';
import { isPublicAcl } from '../../store/access/decide.ts';
import type { ObjectInfo, ObjectStore, Tags } from '../../store/object/store.ts';

/** The ACL and the tags that a request gives an object. */
export type ObjectAccess = { readonly acl?: CannedAcl | undefined; readonly tags?: Tags | undefined };

/** Is called before the change. It waits while the audit queue is full, or rejects with `busy`. */
export type BeginAccessChange = (access: ObjectAccess) => Promise<void> | undefined;

function affectsReaders({ acl = 'private', tags = {} }: ObjectAccess): boolean {
  return isPublicAcl(acl) || Object.keys(tags).length > 0;
}

export function auditingAccess(store: ObjectStore, begin: BeginAccessChange): Wrapper<ObjectStore> {
  const after = <T>(waiting: Promise<void> | undefined, call: () => Promise<T>) => waiting?.then(call) ?? call();
  const create = ({ acl, tags }: ObjectAccess) => (affectsReaders({ acl, tags }) ? begin({ acl, tags }) : undefined);
  return {
    put: (bucket, key, object, options) => after(create(object), () => store.put(bucket, key, object, options)),
    createUpload: (bucket, key, options) => after(create(options), () => store.createUpload(bucket, key, options)),
    completeUpload: async (path, completion, options) => {
      // The completion itself reports a missing upload.
      const found = await store
        .listParts(path, 0, { signal: options?.signal, limit: 0 })
        .catch((error: unknown) => (isCopysetError(error, 'not_found') ? undefined : Promise.reject(error)));
      await create(found?.upload ?? {});
      return await store.completeUpload(path, completion, options);
    },
    copy: (from, to, options) => {
      const condition = async (source: ObjectInfo) => {
        await from.condition?.(source);
        const access = { acl: options?.acl ?? 'private', tags: options?.tags ?? source.tags };
        // A copy onto its own key can also take away an ACL or tags, and add or remove a customer's key.
        const isInPlace = from.bucket === to.bucket && from.key === to.key;
        const hasCustomerKey = [source.encryption, options?.encryption].some((each) => each?.kind === 'sse-c');
        await (isInPlace && (affectsReaders(source) || hasCustomerKey) ? begin(access) : create(access));
      };
      return store.copy({ ...from, condition }, to, options);
    },
    changeObject: (bucket, key, change, options) => {
      const { acl, tags } = change;
      return after((acl ?? tags) && begin({ acl, tags }), () => store.changeObject(bucket, key, change, options));
    },
    // The audit log records every request that makes one of these calls.
    createBucket: store.createBucket,
    changeBucket: store.changeBucket,
    deleteBucket: store.deleteBucket,
    // These changes give no version an ACL or tags.
    delete: store.delete,
    putPart: store.putPart,
    copyPart: store.copyPart,
    abortUpload: store.abortUpload,
    acquireLock: store.acquireLock,
    renewLock: store.renewLock,
    releaseLock: store.releaseLock,
    // These calls change no object.
    get: store.get,
    head: store.head,
    headBucket: store.headBucket,
    list: store.list,
    listVersions: store.listVersions,
    listUploads: store.listUploads,
    listParts: store.listParts,
    listBuckets: store.listBuckets,
    listLocks: store.listLocks,
    freeQuota: store.freeQuota,
    formatLevel: store.formatLevel,
  };
}
