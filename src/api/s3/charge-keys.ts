/** A request that lists or deletes many keys costs more than others, so it counts as several requests. */

import { isCopysetError } from '../../base/errors.ts';
import type { Membership } from '../../base/teams/team.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { LimitCalls } from '../../store/object/limits/contract.ts';
import type { ObjectStore } from '../../store/object/store.ts';

const keysPerRequest = 100;
/** A delete marker or an old version that a listing passes over is read, but not sent. */
const hiddenPerKey = 4;
/** An interrupted listing does not report what it has read, so it costs as much as a full page. */
const requestsPerInterruption = 10;

/** Counts the keys of one request. The charge delays the team's next requests, and never this one. */
export function keyCounter({ chargeRequests }: LimitCalls, member: Membership) {
  let unchargedKeys = 0;
  return async <T>(work: Promise<T>, countKeys: (result: T) => number): Promise<T> => {
    const result = await work;
    unchargedKeys += countKeys(result);
    const requests = Math.floor(unchargedKeys / keysPerRequest);
    unchargedKeys %= keysPerRequest;
    if (requests > 0) await chargeRequests(member, requests);
    return result;
  };
}

/** Returns the store for one request. */
export function chargingKeys(store: ObjectStore, limitCalls: LimitCalls, member: Membership): Wrapper<ObjectStore> {
  const charge = keyCounter(limitCalls, member);
  const chargeInterruption = async (error: unknown) => {
    if (isCopysetError(error, 'request.aborted', 'timeout'))
      await limitCalls.chargeRequests(member, requestsPerInterruption);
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
    listUploads: (...query) =>
      charge(store.listUploads(...query), (page) => page.uploads.length + page.commonPrefixes.length),
    listParts: (...query) => charge(store.listParts(...query), (page) => page.parts.length),
    listLocks: (...query) => charge(store.listLocks(...query), (locks) => locks.length),
    listBuckets: (...query) => charge(store.listBuckets(...query), (buckets) => buckets.length),
    // Each of these calls concerns one bucket or key, for which the request has already paid.
    createBucket: store.createBucket,
    changeBucket: store.changeBucket,
    deleteBucket: store.deleteBucket,
    headBucket: store.headBucket,
    freeQuota: store.freeQuota,
    formatLevel: store.formatLevel,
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
    acquireLock: store.acquireLock,
    renewLock: store.renewLock,
    releaseLock: store.releaseLock,
  };
}
