/** Bucket settings that the S3 API does not have: copies, placement, write quorum, block size, ETags and quota. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { Steps } from '../../../base/async/steps.ts';
import { CopysetError, isCopysetError, needsForce } from '../../../base/errors.ts';
import type { BucketService, BucketStatus } from '../../../contracts/admin/contract.ts';
import { type Declaration, noNamespaces } from '../../../contracts/hub/namespaces.ts';
import { codeOfClass, isCodedClass, printCode } from '../../../contracts/storage/erasure-code.ts';
import { changeBucket as changeRecord, findBucket } from '../../catalog/buckets.ts';
import { expiringAfter } from '../../catalog/lifecycle/rules.ts';
import { type BucketRecord, classOf } from '../../catalog/records/bucket.ts';
import { isReplicated, sitesOf } from '../../catalog/replicated.ts';
import { changeQuota } from '../../maintenance/pending-quotas.ts';
import { changeBucket, minQuorum } from '../../object/buckets.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import {
  changePlacement,
  describeLostQuorum,
  type PlacementDependencies,
  prepareNewBucket,
  printPlacement,
} from './bucket-placement.ts';
import { BucketSizes } from './bucket-sizes.ts';

/** A call without counting still finds out which buckets are empty, unless it lists more than this. */
const maxProbedBuckets = 100;
const bucketsAtOnce = 16;

/**
 * Creates the bucket operations. A call counts at most `maxCountedVersions` object versions to determine sizes, which
 * takes a fraction of a second.
 */
export function bucketService(
  deps: PlacementDependencies & Pick<ServiceDependencies, 'store' | 'mirroredBucket'>,
  { maxCountedVersions = 100_000 } = {},
): BucketService {
  const { storage, store, mirroredBucket } = deps;
  const { kv } = storage.context;
  const sizes = new BucketSizes(storage);
  const describePlacement = async (placing: Pick<BucketRecord, 'classId' | 'copies'>, options?: CallOptions) => {
    const code = codeOfClass(classOf(placing));
    const placement = printPlacement(await storage.layouts.current(classOf(placing), options));
    return { erasure: code && printCode(code), copies: placing.copies, placement };
  };
  const statusOf = async (
    bucket: BucketRecord,
    maxCounted: number | undefined,
    options?: CallOptions,
  ): Promise<BucketStatus> => {
    const { name, createdAtMs, writeQuorum, blockBytes, md5Etags, quotaBytes, pendingQuotaBytes } = bucket;
    const { cold: coldSize, ...counted } = await sizes.of(bucket, maxCounted, options);
    const size = { ...counted, quotaBytes, pendingQuotaBytes };
    const cold = bucket.cold && { ...(await describePlacement(bucket.cold, options)), ...coldSize };
    const sites = isReplicated(bucket) ? sitesOf(bucket.sites) : undefined;
    const settings = { ...(await describePlacement(bucket, options)), writeQuorum, blockBytes, md5Etags, cold };
    const protection = { objectLock: bucket.objectLock, encryption: bucket.encryption?.kind };
    const origin = { fork: forkStatusOf(bucket), incompleteRestore: incompleteRestoreOf(bucket) };
    return { name, createdAtMs, ...settings, ...size, sites, ...protection, ...origin };
  };
  const read = async (name: string, options?: CallOptions) =>
    statusOf((await findBucket(kv, name, options)).record, maxCountedVersions, options);
  return {
    createBucket: async (request, options) => {
      const { bucket, expireDays, erasure: _, ...set } = request;
      const { classId, usableBytes } = await prepareNewBucket(deps, request, options);
      const lifecycle = expireDays === undefined ? undefined : expiringAfter(expireDays);
      await store.createBucket(bucket, { ...options, lifecycle, classId, set: withoutUndefined(set) });
      return { ...(await read(bucket, options)), usableBytes };
    },
    listBuckets: async (
      { withoutCounting, countAtMost = maxCountedVersions, prefix = '', after = '', limit },
      options,
    ) => {
      const all = await storage.context.buckets.all(options);
      const buckets = all.filter(({ name }) => name > after && name.startsWith(prefix)).slice(0, limit);
      const maxCounted = withoutCounting ? 0 : Math.min(countAtMost, Math.ceil(maxCountedVersions / buckets.length));
      const isProbed = !withoutCounting || buckets.length <= maxProbedBuckets;
      const steps = new Steps(storage.context.clock);
      return mapBounded(buckets, bucketsAtOnce, async (bucket) => {
        if (steps.isPauseDue()) await steps.pause(options);
        return statusOf(bucket, isProbed ? maxCounted : undefined, options);
      });
    },
    setBucket: async ({ bucket, force, acceptMissing, ...set }, options) => {
      if (force !== true) refuseLowerQuorum((await findBucket(kv, bucket, options)).record, set.writeQuorum);
      const change = { options: withoutUndefined(set) };
      // Only `md5Etags` is replicated. An operator must be able to change the other options while a site is down.
      if (set.md5Etags === undefined) await changeBucket(storage.context, bucket, { ...options, change });
      else await store.changeBucket(bucket, change, options);
      if (acceptMissing) await changeRecord(kv, bucket, (old) => ({ ...old, incompleteRestore: undefined }), options);
      return read(bucket, options);
    },
    placeBucket: (input, options = {}) => changePlacement(deps, input, options),
    setQuota: async ({ bucket, bytes }, options) => {
      if (bytes !== undefined && !(Number.isSafeInteger(bytes) && bytes >= 0))
        throw new CopysetError('request.invalid', `A quota is a whole number of bytes, not ${bytes}`);
      await changeQuota({ context: storage.context, jobs: deps.jobs, store }, { bucket, bytes }, options);
      return read(bucket, options);
    },
    listHubNamespaces: async ({ bucket }, options) =>
      (await findBucket(kv, bucket, options)).record.hubNamespaces ?? noNamespaces,
    setHubNamespaces: async ({ bucket, ...declare }, options) => {
      await refuseUselessNamespaces(storage, { ...declare, bucket, mirrored: mirroredBucket }, options);
      return (await store.changeBucket(bucket, { hubNamespaces: { declare } }, options)).hubNamespaces ?? noNamespaces;
    },
    removeBucket: async ({ bucket }, options) => {
      const status = await read(bucket, options);
      await store.deleteBucket(bucket, options);
      return status;
    },
  };
}

function forkStatusOf({ fork }: BucketRecord): BucketStatus['fork'] {
  if (fork === undefined) return undefined;
  const { id, bucket, prefix, atMs, isReadOnly = false } = fork;
  return { id, bucket, prefix, atMs, isReadOnly };
}

function incompleteRestoreOf({ incompleteRestore: mark }: BucketRecord): BucketStatus['incompleteRestore'] {
  return mark && { snapshot: mark.snapshot, missingVersions: mark.missingVersions };
}

/** An invalid quorum is left to `changeBucket`, because --force would not help. */
function refuseLowerQuorum(bucket: BucketRecord, wanted = bucket.writeQuorum): void {
  const isValid = wanted >= minQuorum(bucket.copies) && !isCodedClass(classOf(bucket));
  if (isValid && wanted < bucket.writeQuorum) throw needsForce([describeLostQuorum(bucket)]);
}

/** Removes undefined values. */
function withoutUndefined<T extends object>(set: T): T {
  return Object.fromEntries(Object.entries(set).filter(([, value]) => value !== undefined)) as T;
}

/** In a bucket that neither mirrors nor restricts its users, local namespaces would only seem to be protected. */
async function refuseUselessNamespaces(
  { context }: Storage,
  declaration: Declaration & { readonly bucket: string; readonly mirrored: string | undefined },
  options?: CallOptions,
): Promise<void> {
  const { bucket, mirrored = bucket, local, isRestricted, force } = declaration;
  if (mirrored === bucket || local === undefined || force === true) return;
  const unlessMissing = (error: unknown) => (isCopysetError(error, 'not_found') ? undefined : Promise.reject(error));
  const stored = await findBucket(context.kv, bucket, options).catch(unlessMissing);
  if (isRestricted ?? stored?.record.hubNamespaces?.isRestricted) return;
  const problem = `The mirror is bucket ${mirrored}, so local namespaces of bucket ${bucket} would protect nothing`;
  throw new CopysetError('precondition_failed', problem, {
    details: { hint: `use --bucket ${mirrored}, or add --force if you mean ${bucket}` },
  });
}
