/**
 * Reads the space usage and the versions of etcd members from their metrics, which are available without a login.
 * The gRPC call `Status` is not used, because it needs an administrator and reports the quota only since etcd 3.6.
 */
import { get as getHttp } from 'node:http';
import { get as getHttps } from 'node:https';
import { text } from 'node:stream/consumers';
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import type { EtcdTls } from './endpoint.ts';

/** How full an etcd member is. */
export type SpaceUsage = {
  readonly usedBytes: number;
  /**
   * The size of the database file, including free pages that defragmentation would release. The quota applies to this
   * size.
   */
  readonly fileBytes: number;
  readonly quotaBytes: number;
  /** The URL of the member. */
  readonly member?: string;
  /** Whether Copyset runs this etcd, and so defragments it. */
  readonly isManaged?: boolean;
};

type Members = { readonly endpoints: readonly string[]; readonly tls?: EtcdTls | undefined };

const timeoutMs = 5_000;

/** Returns the version, such as `3.7.4`, of each member that answers. */
export async function readVersions(
  { endpoints, tls }: Members,
  options: CallOptions,
): Promise<{ readonly endpoint: string; readonly version: string }[]> {
  using limit = deadline(systemClock, timeoutMs, 'the metrics of etcd', options);
  const ask = async (endpoint: string) => {
    const metrics = await readMetrics(endpoint, tls, limit.signal).catch(() => '');
    const version = /^etcd_server_version\{server_version="([\d.]+)/m.exec(metrics)?.[1];
    return version === undefined ? [] : [{ endpoint, version }];
  };
  return (await Promise.all(endpoints.map(ask))).flat();
}

/** Returns the usage of the fullest member that answers, or undefined if no member answers. */
export async function readSpace({ endpoints, tls }: Members, options: CallOptions): Promise<SpaceUsage | undefined> {
  using limit = deadline(systemClock, timeoutMs, 'the metrics of etcd', options);
  const answers = await Promise.allSettled(endpoints.map((endpoint) => readMetrics(endpoint, tls, limit.signal)));
  const usages = answers.flatMap((answer, at) => {
    const usage = answer.status === 'fulfilled' ? spaceIn(answer.value) : undefined;
    return usage === undefined
      ? []
      : { ...usage, member: `${tls === undefined ? 'http' : 'https'}://${endpoints[at]}` };
  });
  return usages.toSorted((left, right) => right.fileBytes - left.fileBytes)[0];
}

async function readMetrics(endpoint: string, tls: EtcdTls | undefined, signal: AbortSignal): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const pem = (bytes: Uint8Array | undefined) => (bytes === undefined ? undefined : Buffer.from(bytes));
  const options = { signal, ca: pem(tls?.ca), cert: pem(tls?.certificate), key: pem(tls?.key) };
  const request =
    tls === undefined
      ? getHttp(`http://${endpoint}/metrics`, options)
      : getHttps(`https://${endpoint}/metrics`, options);
  request.on('response', (response) => resolve(text(response)));
  request.on('error', reject);
  return promise;
}

export function spaceIn(metrics: string): SpaceUsage | undefined {
  const read = (name: string) => Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(metrics)?.[1] ?? Number.NaN);
  const usage = {
    usedBytes: read('etcd_mvcc_db_total_size_in_use_in_bytes'),
    fileBytes: read('etcd_mvcc_db_total_size_in_bytes'),
    quotaBytes: read('etcd_server_quota_backend_bytes'),
  };
  return Object.values(usage).every(Number.isFinite) && usage.quotaBytes > 0 ? usage : undefined;
}
