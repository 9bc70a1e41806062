/** Creates the object store, which implements the contract in store.ts. */

import { shareOf } from '../../base/teams/fair-shares.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import { findBucket, removeBucket, scanBucketPage } from '../catalog/buckets.ts';
import { readFormatLevel } from '../catalog/format-level.ts';
import { ListingGaps } from '../catalog/listing-gaps.ts';
import { freeQuota } from '../catalog/quotas.ts';
import { appLocks } from './app-locks.ts';
import { changeBucket, createBucket, listObjects, listObjectVersions, listOpenUploads } from './buckets.ts';
import { completeUpload } from './complete-upload.ts';
import type { ObjectContext } from './context.ts';
import { copyObject, copyPart } from './copies.ts';
import { getPart } from './get-part.ts';
import { bucketInfo, listedBucket } from './info.ts';
import { ListPermits } from './limits/list-costs.ts';
import { changeObject, deleteObject, getObject, headObject, putObject } from './objects.ts';
import type { Charged, ObjectStore } from './store.ts';
import { abortUpload, createUpload, listUploadParts, uploadPart } from './uploads.ts';

/** With two verifications at a time, a team's small files get past one huge file. */
const hashCapacity = { capacity: Number.POSITIVE_INFINITY, capacityOfTeam: 2, maxWaitersOfTeam: 256 };

export function createObjectStore(context: ObjectContext): ObjectStore {
  const charging = ({ requester }: Charged) =>
    requester === undefined
      ? context
      : {
          ...context,
          memory: context.memory.forRequester(requester),
          pace: context.teamLimiter.paceOf(requester),
        };
  const listing = { ...context, gaps: new ListingGaps(context.kv) };
  const hashSlots = new TeamSemaphore('verifications of hub-hash', hashCapacity);
  const listPermits = new ListPermits();
  const copying = ({ requester }: Charged): ObjectContext => ({
    ...charging({ requester }),
    listPermits,
    readPace: requester && context.teamLimiter.paceOf(requester, 'readBytes'),
    acquireHashSlot: requester && (({ signal }) => hashSlots.acquire(1, { signal, team: shareOf(requester) })),
  });
  return {
    ...appLocks(context),
    createBucket: (name, options = {}) => createBucket(context, name, options),
    changeBucket: (name, change, options = {}) => changeBucket(context, name, { ...options, change }),
    deleteBucket: (name, options) => removeBucket(context.kv, name, options),
    headBucket: async (name, options) => {
      const { record } = await findBucket(context.kv, name, options);
      const { lifecycle, notifications } = record;
      return options?.withRules ? { ...bucketInfo(record), lifecycle, notifications } : bucketInfo(record);
    },
    freeQuota: async (name, options) =>
      freeQuota(context.kv, (await findBucket(context.kv, name, options)).record, options),
    formatLevel: (options) => readFormatLevel(context.kv, options),
    listBuckets: ({ page, ...options } = {}) =>
      Array.fromAsync(scanBucketPage(context.kv, page, options), listedBucket),
    put: (bucket, key, object, options = {}) => putObject(charging(options), { bucket, key }, object, options),
    get: (bucket, key, options = {}) =>
      options.part === undefined
        ? getObject(charging(options), { bucket, key }, options)
        : getPart(charging(options), { bucket, key, ...options.part }, options),
    head: (bucket, key, options = {}) => headObject(context, { bucket, key }, options),
    delete: (bucket, key, options = {}) => deleteObject(context, { bucket, key }, options),
    copy: (from, to, options = {}) => copyObject(copying(options), from, to, options),
    changeObject: (bucket, key, change, options = {}) => changeObject(context, { bucket, key }, change, options),
    list: (bucket, query, options = {}) => listObjects(listing, bucket, query, options),
    listVersions: (bucket, query, options = {}) => listObjectVersions(listing, bucket, query, options),
    createUpload: (bucket, key, options) => createUpload(context, { bucket, key }, options, options),
    putPart: (upload, number, body, options = {}) =>
      uploadPart(charging(options), { ...upload, number }, body, options),
    copyPart: (from, to, options = {}) => copyPart(copying(options), from, to, options),
    completeUpload: (upload, completion, options = {}) => completeUpload(copying(options), upload, completion, options),
    abortUpload: (upload, options = {}) => abortUpload(context, upload, options),
    listParts: (upload, after, options) => listUploadParts(listing, upload, after, options),
    listUploads: (bucket, query, options = {}) => listOpenUploads(listing, bucket, query, options),
  };
}
