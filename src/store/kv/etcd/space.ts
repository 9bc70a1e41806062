/**
 * Reads the space usage of etcd members from their metrics. The gRPC call `Status` is not used, because it needs an
 * administrator in some versions.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { MiB } from '../../../base/units.ts';
import type { EndpointOptions } from './endpoint.ts';
import { metricIn, readMetrics } from './metrics.ts';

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

/** The catalog is full at these fractions of the quota. The rest is kept for leases and deletes (reserve.ts). */
const fullAt = { used: 0.9, file: 0.95 };

/** Returns the bytes that ordinary commits may still use. The catalog is full unless this is positive. */
export function availableBytesIn({ usedBytes, fileBytes, quotaBytes }: SpaceUsage): number {
  return Math.min(fullAt.used * quotaBytes - usedBytes, fullAt.file * quotaBytes - fileBytes);
}

/** From this fraction of the quota on, `status` warns. */
export const warnAt = 0.8;

/** Returns the bytes that are left for records if the catalog is nearly full, but not yet full. */
export function scarceBytesIn(usage: SpaceUsage | undefined): number | undefined {
  if (usage === undefined || usage.usedBytes < warnAt * usage.quotaBytes) return undefined;
  const availableBytes = fullAt.used * usage.quotaBytes - usage.usedBytes;
  return availableBytes > 0 ? availableBytes : undefined;
}

/** etcd compacts 1,000 records at a time, with pauses of 10 ms. */
const compactedBytesPerMs = 25_000;
const quicklyCompactedBytes = 256 * MiB;

/**
 * A compaction reads all records, however few it deletes, and further ones queue behind it. A large catalog is
 * therefore compacted for at most an eighth of the time, unless it needs the space.
 */
export function compactionPauseMs(usage: SpaceUsage | undefined): number {
  if (usage === undefined || usage.usedBytes <= quicklyCompactedBytes) return 0;
  const isTight = availableBytesIn(usage) < usage.quotaBytes / 4;
  return ((isTight ? 1 : 8) * usage.usedBytes) / compactedBytesPerMs;
}

/** Returns the usage of the fullest member that answers, or undefined if no member answers. */
export async function readSpace(
  options: EndpointOptions & { readonly endpoints: readonly string[] },
  call: CallOptions,
): Promise<SpaceUsage | undefined> {
  const readAt = async (endpoint: string) => {
    const usage = spaceIn(await readMetrics(endpoint, options, call));
    const member = `${options.tls === undefined ? 'http' : 'https'}://${endpoint}`;
    return usage === undefined ? [] : [{ ...usage, member }];
  };
  const usages = (await Promise.all(options.endpoints.map(readAt))).flat();
  return usages.toSorted((left, right) => right.fileBytes - left.fileBytes)[0];
}

function spaceIn(metrics: string): SpaceUsage | undefined {
  const read = (name: string) => Number(metricIn(metrics, name));
  const usage = {
    usedBytes: read('etcd_mvcc_db_total_size_in_use_in_bytes'),
    fileBytes: read('etcd_mvcc_db_total_size_in_bytes'),
    quotaBytes: read('etcd_server_quota_backend_bytes'),
  };
  return Object.values(usage).every(Number.isFinite) && usage.quotaBytes > 0 ? usage : undefined;
}
