/** Builds the status of links from their reports. It reads only the catalog, so every node gives the same answer. */
import type { BucketReplicationStatus, LinkState, LinkStatus } from '../admin/replication-status.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { listBuckets } from '../catalog/buckets.ts';
import { logHeadCodec, logHeadKey } from '../catalog/records/bucket-log.ts';
import type { LinkReport } from '../catalog/records/link.ts';
import { isReplicated, type ReplicatedBucket, readLinkReports } from '../catalog/replicated.ts';
import { readRecord } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { pendingOf } from './link/record-progress.ts';
import { isInLog } from './log/trim-log.ts';

/** A link counts as unreachable after this time, or after three of its periods if that is longer. */
const minSilenceMs = 8_000;

export async function readLinkStatus(kv: Kv, nowMs: number, options: CallOptions): Promise<BucketReplicationStatus[]> {
  const statuses: BucketReplicationStatus[] = [];
  for (const bucket of (await listBuckets(kv, options)).filter(isReplicated)) {
    const { home, self, replicas } = bucket.sites;
    const links = await (home === self ? linksOfHome : linksOfReplica)(kv, bucket, nowMs, options);
    statuses.push({ bucket: bucket.name, home, sites: [home, ...replicas], links });
  }
  return statuses;
}

async function linksOfHome(
  kv: Kv,
  bucket: ReplicatedBucket,
  nowMs: number,
  options: CallOptions,
): Promise<LinkStatus[]> {
  const reports = await readLinkReports(kv, bucket.id, options);
  const head = (await readRecord(kv, logHeadCodec, logHeadKey(bucket.id), options))?.record;
  return bucket.sites.replicas.map((to) => {
    const stored = reports.get(to)?.record;
    const pending = head === undefined ? {} : pendingOf(stored, head.end);
    const mustScan = stored !== undefined && head !== undefined && !isInLog(stored, head);
    const report = { ...noReport, ...stored, ...pending, ...(mustScan && { isScanning: true }) };
    return describe({ from: bucket.sites.home, to }, report, nowMs);
  });
}

async function linksOfReplica(
  kv: Kv,
  bucket: ReplicatedBucket,
  nowMs: number,
  options: CallOptions,
): Promise<LinkStatus[]> {
  const { home, self, isIncomplete } = bucket.sites;
  const stored = (await readLinkReports(kv, bucket.id, options)).get(self)?.record;
  return [
    describe({ from: home, to: self }, { ...noReport, ...stored, ...(isIncomplete && { isScanning: true }) }, nowMs),
  ];
}

type Known = Omit<LinkReport, 'site' | 'siteNumber' | 'revision'>;
const noReport: Known = { periodMs: 0, isScanning: true, pendingChanges: 0, pendingBytes: 0 };

function describe(ends: Pick<LinkStatus, 'from' | 'to'>, report: Known, nowMs: number): LinkStatus {
  const { watermarkMs, pendingChanges, pendingBytes, contactMs } = report;
  const state = stateOf(report, nowMs);
  const problem = state === 'unreachable' ? undefined : report.problem;
  return { ...ends, state, watermarkMs, pendingChanges, pendingBytes, lastContactMs: contactMs, problem };
}

function stateOf({ contactMs, periodMs, problem, isScanning, pendingChanges }: Known, nowMs: number): LinkState {
  if (contactMs !== undefined && nowMs - contactMs > Math.max(minSilenceMs, 3 * periodMs)) return 'unreachable';
  if (problem !== undefined) return 'stopped';
  if (isScanning) return 'scanning';
  return pendingChanges > 0 ? 'catching-up' : 'in-sync';
}
