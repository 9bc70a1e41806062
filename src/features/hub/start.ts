/** Starts the hub's mirror, if the operator has named an upstream. */
import { readFile } from 'node:fs/promises';
import { systemClock } from '../../base/clock.ts';
import { hubOptions } from '../../base/config/hub-options.ts';
import { CopysetError } from '../../base/errors.ts';
import { systemRandom } from '../../base/random.ts';
import { hubBucketsOf } from '../../server/hub-buckets.ts';
import type { Monitoring } from '../../server/monitoring/monitoring.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import { checkBucketName } from '../../store/object/names.ts';
import type { ObjectStore } from '../../store/object/store.ts';
import { mirrorMetrics } from './mirror/metrics.ts';

type Parts = { readonly options: ServerOptions; readonly monitoring: Monitoring };

/** The upstream is not asked, so that its outage cannot delay the start. */
export async function connectMirror(stack: AsyncDisposableStack, parts: Parts, store: ObjectStore) {
  const { hubUpstream: url, hubTokenFile, hubRepositories: repositories = [] } = parts.options;
  const { hubBucket: bucket = hubOptions.hubBucket.default } = parts.options;
  const { hubRefreshMs: refreshMs = hubOptions.hubRefreshMs.default } = parts.options;
  const { log, metrics } = parts.monitoring;
  const counters = mirrorMetrics(metrics);
  if (url === undefined) return undefined;
  checkBucketName(bucket);
  if (hubBucketsOf(parts.options)?.includes(bucket) === false) {
    const advice = 'remove hub-upstream, or allow the bucket with hub-api and hub-api-buckets';
    throw new CopysetError('request.invalid', `the Hub API is off for the mirror's bucket ${bucket}; ${advice}`);
  }
  const token = hubTokenFile && (await readHubToken(hubTokenFile));
  const services = { store, log, counters, clock: systemClock, random: systemRandom };
  const { Mirror } = await import('../hub/mirror/mirror.ts');
  const mirror = new Mirror({ url, token, settings: { bucket, repositories, refreshMs }, ...services });
  return stack.adopt(mirror, () => mirror.stop());
}

export async function readHubToken(path: string): Promise<string> {
  const text = await readFile(path, 'utf8').catch((cause: Error) => {
    throw new CopysetError('request.invalid', `cannot read ${path}: ${cause.message}`, { cause });
  });
  if (/^[!-~]+$/.test(text.trim())) return text.trim();
  throw new CopysetError('request.invalid', `${path} must contain a token for the upstream hub, and nothing else`);
}
