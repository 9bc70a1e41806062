/** Starts the hub's mirror, if the operator has named an upstream. */

import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { systemRandom } from '../../base/random.ts';
import { checkBucketName } from '../../contracts/s3/names.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { classOf } from '../../store/catalog/records/bucket.ts';
import type { ObjectStore } from '../../store/object/store.ts';
import { mirrorMetrics } from './mirror/metrics.ts';
import type { Mirror } from './mirror/mirror.ts';
import { mirrorWarnings, rejectedTokenWarning, tokenWarnings, upstreamWarnings } from './mirror/warnings.ts';
import { hubOptions } from './options.ts';
import { followHubToken, type HubSettings, hubBucketsOf } from './settings.ts';

/** The S3 API serves the requests of the Hub API, and needs the mirror for them. */
type HubFeature = Feature & { readonly mirror: Mirror | undefined };

export async function startHub(host: Host<HubSettings>, store: ObjectStore): Promise<HubFeature> {
  const mirror = await startMirror(host, store);
  const hubBuckets = hubBucketsOf(host.options);
  const rejections = async () =>
    mirror && (await mirror.isTokenRejected()) ? [rejectedTokenWarning(host.options, mirror.settings.bucket)] : [];
  return {
    mirror,
    service: {},
    report: async (buckets) => {
      const status = mirror?.status();
      const issues = status === undefined ? [] : [...mirrorWarnings(status, buckets), ...tokenWarnings(host.options)];
      return { fields: { mirror: status, hubBuckets }, issues: [...issues, ...(await rejections())] };
    },
    sharedIssues: rejections,
    ownReport: async () => ({
      fields: {},
      issues: mirror === undefined ? [] : [...upstreamWarnings(mirror.status()), ...(await rejections())],
    }),
  };
}

/** The upstream is not asked, so that its outage cannot delay the start. */
async function startMirror(
  { options, stack, log, audit, metrics, storage, cluster }: Host<HubSettings>,
  store: ObjectStore,
) {
  const {
    hubUpstream: url,
    hubTokenFile,
    hubTokenNamespaces: tokenNamespaces = [],
    hubRepositories: repositories = [],
  } = options;
  const { hubBucket: bucket = hubOptions.hubBucket.default } = options;
  const { hubRefreshMs: refreshMs = hubOptions.hubRefreshMs.default } = options;
  const counters = mirrorMetrics(metrics);
  if (url === undefined) return undefined;
  checkBucketName(bucket);
  if (hubBucketsOf(options)?.includes(bucket) === false) {
    const advice = 'remove hub-upstream, or allow the bucket with hub-api and hub-api-buckets';
    throw new CopysetError('request.invalid', `the Hub API is off for the mirror's bucket ${bucket}; ${advice}`);
  }
  const token = hubTokenFile ? await followHubToken(hubTokenFile) : undefined;
  const requireFreeSpace = async (call: CallOptions) => {
    const { record } = await findBucket(storage.context.kv, bucket, call);
    await storage.repair.spaceGuard.requireInClass(classOf(record), call);
  };
  const services = { store, requireFreeSpace, log, audit, counters, clock: systemClock, random: systemRandom };
  const { Mirror } = await import('./mirror/mirror.ts');
  const mirror = new Mirror({
    url,
    token,
    tokenNamespaces,
    settings: { bucket, repositories, refreshMs },
    isSingleServer: cluster === undefined,
    ...services,
  });
  return stack.adopt(mirror, () => mirror.stop());
}
