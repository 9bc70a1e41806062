/**
 * Keeps a request in the buckets for which it was authorized. A client can hold back its body while the bucket is
 * deleted and another tenant creates one of the same name. The old bucket's policy must not open the new one.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { BucketIds } from '../../contracts/storage/ids.ts';
import type { ObjectStore } from '../../store/object/store.ts';

/** Returns a function that adds the ids to the options of a call. */
export function withBucketIds(bucketIds: BucketIds) {
  // The signal is named, because a spread leaves out the getters of a class.
  return <O extends CallOptions>(options: O | undefined) =>
    ({ ...options, signal: options?.signal, bucketIds }) as CallOptions as O;
}

export function inSameBuckets(store: ObjectStore, bucketIds: BucketIds): Wrapper<ObjectStore> {
  const bound = withBucketIds(bucketIds);
  return {
    changeBucket: (name, change, options) => store.changeBucket(name, change, bound(options)),
    deleteBucket: (name, options) => store.deleteBucket(name, bound(options)),
    headBucket: (name, options) => store.headBucket(name, bound(options)),
    freeQuota: (name, options) => store.freeQuota(name, bound(options)),
    put: (bucket, key, object, options) => store.put(bucket, key, object, bound(options)),
    get: (bucket, key, options) => store.get(bucket, key, bound(options)),
    head: (bucket, key, options) => store.head(bucket, key, bound(options)),
    delete: (bucket, key, options) => store.delete(bucket, key, bound(options)),
    copy: (from, to, options) => store.copy(from, to, bound(options)),
    changeObject: (bucket, key, change, options) => store.changeObject(bucket, key, change, bound(options)),
    list: (bucket, query, options) => store.list(bucket, query, bound(options)),
    listVersions: (bucket, query, options) => store.listVersions(bucket, query, bound(options)),
    createUpload: (bucket, key, options) => store.createUpload(bucket, key, bound(options)),
    putPart: (upload, number, body, options) => store.putPart(upload, number, body, bound(options)),
    copyPart: (from, to, options) => store.copyPart(from, to, bound(options)),
    completeUpload: (upload, completion, options) => store.completeUpload(upload, completion, bound(options)),
    abortUpload: (upload, options) => store.abortUpload(upload, bound(options)),
    listParts: (upload, after, options) => store.listParts(upload, after, bound(options)),
    listUploads: (bucket, query, options) => store.listUploads(bucket, query, bound(options)),
    acquireLock: (lock, options) => store.acquireLock(lock, bound(options)),
    renewLock: (lock, options) => store.renewLock(lock, bound(options)),
    releaseLock: (lock, options) => store.releaseLock(lock, bound(options)),
    listLocks: (bucket, query, options) => store.listLocks(bucket, query, bound(options)),
    // These calls use no existing bucket.
    createBucket: store.createBucket,
    listBuckets: store.listBuckets,
    formatLevel: store.formatLevel,
  };
}
