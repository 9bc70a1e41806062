/** Bucket settings that the S3 API does not have: copies, placement, write quorum, block size, ETags and quota. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Jobs } from '../../base/jobs/jobs.ts';
import type { BucketService, BucketStatus, JobProgress } from '../../clients/admin/contract.ts';
import { type Declaration, noOwners } from '../../clients/hub/format/owners.ts';
import { findBucket, listBuckets, placeBucket } from '../../store/catalog/buckets.ts';
import { expiringAfter } from '../../store/catalog/lifecycle/rules.ts';
import { setQuota } from '../../store/catalog/quotas.ts';
import { type BucketRecord, classOf } from '../../store/catalog/records/bucket.ts';
import { kindOf, type VolumeEntry } from '../../store/catalog/records/volume-entry.ts';
import { isReplicated, sitesOf } from '../../store/catalog/replicated.ts';
import { type PlacementRule, parseRule, printRule } from '../../store/layout/layout.ts';
import { startMove } from '../../store/maintenance/move-buckets.ts';
import { changeBucket, createBucket, defaultQuorum } from '../../store/object/buckets.ts';
import { createObjectStore } from '../../store/object/object-store.ts';
import { classWithRule } from '../../store/replica/change-volumes.ts';
import type { Storage } from '../../store/storage/storage.ts';
import { BucketSizes } from './bucket-sizes.ts';
import type { ServiceParts } from './service-parts.ts';

/**
 * Creates the bucket operations. A call counts at most `maxCountedVersions` object versions to determine sizes, which
 * takes a fraction of a second.
 */
export function bucketService(
  { storage, jobs, mirroredBucket }: Pick<ServiceParts, 'storage' | 'jobs' | 'mirroredBucket'>,
  { maxCountedVersions = 100_000 } = {},
): BucketService {
  const store = createObjectStore(storage.context);
  const { kv, stamps } = storage.context;
  const sizes = new BucketSizes(storage);
  const statusOf = async (bucket: BucketRecord, maxCounted: number, options?: CallOptions): Promise<BucketStatus> => {
    const { name, createdAtMs, copies, writeQuorum, blockBytes, md5Etags, quotaBytes } = bucket;
    const size = { ...(await sizes.of(bucket, maxCounted, options)), quotaBytes };
    const { rule } = await storage.layouts.current(classOf(bucket), options);
    const sites = isReplicated(bucket) ? sitesOf(bucket.sites) : undefined;
    const settings = { copies, writeQuorum, blockBytes, md5Etags, placement: printRule(rule) };
    const protection = { objectLock: bucket.objectLock, encryption: bucket.encryption?.kind };
    return { name, createdAtMs, ...settings, ...size, sites, ...protection };
  };
  const read = async (name: string, options?: CallOptions) =>
    statusOf((await findBucket(kv, name, options)).record, maxCountedVersions, options);
  return {
    createBucket: async ({ bucket, expireDays, ...set }, options) => {
      checkPlacement(storage, { copies: set.copies ?? 1, rule: [] });
      const lifecycle = expireDays === undefined ? undefined : expiringAfter(expireDays);
      await createBucket(storage.context, bucket, { ...options, lifecycle, set: withoutUndefined(set) });
      return read(bucket, options);
    },
    listBuckets: async ({ withoutCounting, countAtMost = maxCountedVersions }, options) => {
      const buckets = await listBuckets(kv, options);
      const maxCounted = withoutCounting ? 0 : Math.min(countAtMost, Math.ceil(maxCountedVersions / buckets.length));
      return Promise.all(buckets.map((bucket) => statusOf(bucket, maxCounted, options)));
    },
    setBucket: async ({ bucket, ...set }, options) => {
      await changeBucket(storage.context, bucket, { ...options, change: { options: withoutUndefined(set) } });
      return read(bucket, options);
    },
    placeBucket: (input, options = {}) => changePlacement({ storage, jobs }, input, options),
    setQuota: async ({ bucket, bytes }, options) => {
      if (bytes !== undefined && !(Number.isSafeInteger(bytes) && bytes >= 0))
        throw new CopysetError('request.invalid', `A quota is a whole number of bytes, not ${bytes}`);
      await setQuota(kv, bucket, bytes, { ...options, clock: { wallMs: () => stamps.nowMs() } });
      return read(bucket, options);
    },
    listHubOwners: async ({ bucket }, options) => (await findBucket(kv, bucket, options)).record.hubOwners ?? noOwners,
    setHubOwners: async ({ bucket, ...declare }, options) => {
      await refuseUselessOwners(storage, { ...declare, bucket, mirrored: mirroredBucket }, options);
      return (await store.changeBucket(bucket, { hubOwners: { declare } }, options)).hubOwners ?? noOwners;
    },
    removeBucket: async ({ bucket }, options) => {
      const status = await read(bucket, options);
      await store.deleteBucket(bucket, options);
      return status;
    },
  };
}

/** Removes undefined values. */
function withoutUndefined<T extends object>(set: T): T {
  return Object.fromEntries(Object.entries(set).filter(([, value]) => value !== undefined)) as T;
}

/** A request to change which kinds of volumes store a bucket's copies. */
type NewPlacement = { readonly bucket: string; readonly placement: string; readonly copies?: number };

/**
 * Changes the placement of a bucket and reports the progress of the move. If the placement is unchanged, this only
 * reports on the objects that are still being moved.
 */
async function* changePlacement(
  { storage, jobs }: { readonly storage: Storage; readonly jobs: Jobs },
  { bucket, placement, copies: wanted }: NewPlacement,
  options: CallOptions,
): AsyncGenerator<JobProgress> {
  const { kv, stamps } = storage.context;
  const { record } = await findBucket(kv, bucket, options);
  const copies = wanted ?? record.copies;
  const rule = parseRule(placement);
  checkPlacement(storage, { copies, rule });
  const classId = await classWithRule(kv, { copies, rule }, options);
  await storage.layouts.refresh(classId, options);
  if (classId !== classOf(record)) {
    const writeQuorum = copies === record.copies ? record.writeQuorum : defaultQuorum(copies);
    const { stamp: mark } = stamps.next();
    await placeBucket(kv, bucket, { placement: { classId, copies, writeQuorum }, mark }, options);
  }
  yield* jobs.follow(startMove(storage, jobs, bucket), options);
}

type PlacementRequest = { readonly copies: number; readonly rule: PlacementRule };

/** Rejects a placement that needs more failure domains than are available, because the bucket would not be writable. */
function checkPlacement({ registry }: Storage, { copies, rule }: PlacementRequest): void {
  const active = registry.all().flatMap(({ entry }) => (entry.state === 'active' ? entry : []));
  const inRule = rule.reduce((sum, term) => sum + term.copies, 0);
  if (inRule > copies)
    throw new CopysetError(
      'request.invalid',
      `${printRule(rule)} places ${inRule} copies, but the bucket has ${copies}; add --copies ${inRule}`,
    );
  const isOther = (entry: VolumeEntry) => rule.every(({ kind }) => kind !== kindOf(entry));
  const needs = [
    ...rule.map((term) => ({ ...term, volumes: active.filter((entry) => kindOf(entry) === term.kind) })),
    { kind: rule.length === 0 ? 'any' : 'another', copies: copies - inRule, volumes: active.filter(isOther) },
  ];
  for (const need of needs) {
    const domains = new Set(need.volumes.map(({ id }) => registry.domainOf(id))).size;
    if (need.copies <= domains) continue;
    const kinds = [...Map.groupBy(active, kindOf)].map(([kind, { length }]) => `${length} ${kind}`).join(', ');
    throw new CopysetError(
      'precondition_failed',
      `${need.copies} of the copies need ${need.copies} failure domains of ${need.kind} kind, ` +
        `but there are only ${domains} (volumes: ${kinds}). ` +
        'Add such a volume in another failure domain with `copyset volume add`, or choose fewer copies.',
    );
  }
}

/** In a bucket that neither mirrors nor restricts its users, local owners would only seem to be protected. */
async function refuseUselessOwners(
  { context }: Storage,
  declaration: Declaration & { readonly bucket: string; readonly mirrored: string | undefined },
  options?: CallOptions,
): Promise<void> {
  const { bucket, mirrored = bucket, local, isRestricted, force } = declaration;
  if (mirrored === bucket || local === undefined || force === true) return;
  const unlessMissing = (error: unknown) => (isCopysetError(error, 'not_found') ? undefined : Promise.reject(error));
  const stored = await findBucket(context.kv, bucket, options).catch(unlessMissing);
  if (isRestricted ?? stored?.record.hubOwners?.isRestricted) return;
  const problem = `The mirror is bucket ${mirrored}, so local owners of bucket ${bucket} would protect nothing`;
  throw new CopysetError('precondition_failed', problem, {
    details: { hint: `use --bucket ${mirrored}, or add --force if you mean ${bucket}` },
  });
}
