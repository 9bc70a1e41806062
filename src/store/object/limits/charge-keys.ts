/** A request that lists or deletes many keys costs more than others, so it counts as several requests. */
import { isCopysetError } from '../../../base/errors.ts';
import type { Membership } from '../../../base/teams/team.ts';
import type { Wrapper } from '../../../base/wrapper.ts';
import type { ObjectStore } from '../store.ts';

const keysPerRequest = 100;
/** A delete marker or an old version that a listing passes over is read, but not sent. */
const hiddenPerKey = 4;
/** An interrupted listing does not report what it has read, so it costs as much as a full page. */
const requestsPerInterruption = 10;

/** Returns the store for one request. The charge delays the team's next requests, and never this one. */
export function chargingKeys(store: ObjectStore, member: Membership): Wrapper<ObjectStore> {
  let unchargedKeys = 0;
  const charge = async <T>(work: Promise<T>, countKeys: (result: T) => number): Promise<T> => {
    const result = await work;
    unchargedKeys += countKeys(result);
    const requests = Math.floor(unchargedKeys / keysPerRequest);
    unchargedKeys %= keysPerRequest;
    if (requests > 0) await store.chargeRequests(member, requests);
    return result;
  };
  const chargeInterruption = async (error: unknown) => {
    if (isCopysetError(error, 'request.aborted', 'timeout'))
      await store.chargeRequests(member, requestsPerInterruption);
    throw error;
  };
  return {
    delete: (...query) => charge(store.delete(...query), () => 1),
    list: (...query) =>
      charge(
        store.list(...query).catch(chargeInterruption),
        (page) => page.objects.length + page.commonPrefixes.length + (page.hiddenRecords ?? 0) / hiddenPerKey,
      ),
    listVersions: (...query) =>
      charge(
        store.listVersions(...query).catch(chargeInterruption),
        (page) => page.versions.length + page.commonPrefixes.length,
      ),
    listCheckpoints: (...query) => charge(store.listCheckpoints(...query), (page) => page.checkpoints.length),
    listUploads: (...query) =>
      charge(store.listUploads(...query), (page) => page.uploads.length + page.commonPrefixes.length),
    listParts: (...query) => charge(store.listParts(...query), (page) => page.parts.length),
    listLocks: (...query) => charge(store.listLocks(...query), (locks) => locks.length),
    listBuckets: (...query) => charge(store.listBuckets(...query), (buckets) => buckets.length),
    // Each of these calls concerns one bucket, key or checkpoint, for which the request has already paid.
    createBucket: store.createBucket,
    changeBucket: store.changeBucket,
    deleteBucket: store.deleteBucket,
    headBucket: store.headBucket,
    freeQuota: store.freeQuota,
    listCheckpointRules: store.listCheckpointRules,
    findKeyChain: store.findKeyChain,
    put: store.put,
    get: store.get,
    head: store.head,
    copy: store.copy,
    changeObject: store.changeObject,
    createUpload: store.createUpload,
    putPart: store.putPart,
    copyPart: store.copyPart,
    completeUpload: store.completeUpload,
    abortUpload: store.abortUpload,
    latestCheckpoint: store.latestCheckpoint,
    checkpointProgress: store.checkpointProgress,
    commitCheckpoint: store.commitCheckpoint,
    acquireLock: store.acquireLock,
    renewLock: store.renewLock,
    releaseLock: store.releaseLock,
    // These calls list and delete nothing in this store.
    payForRequest: store.payForRequest,
    payForBody: store.payForBody,
    payForBytes: store.payForBytes,
    chargeRequests: store.chargeRequests,
    takeUploadPermit: store.takeUploadPermit,
    forward: store.forward,
    askMirror: store.askMirror,
    openPlan: store.openPlan,
  };
}
