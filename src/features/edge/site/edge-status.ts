/** What `status` at the upstream says about an edge and its members. All numbers are their own reports. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { EdgeStatus, MemberStatus } from '../../../contracts/admin/edge-service.ts';
import { type EdgeRecord, edgeReportKey, isGranted } from '../../../store/catalog/records/attachment.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { namesOf } from './grants.ts';
import { type MemberRecord, readMembers } from './member-records.ts';
import { duplicatesOf } from './member-report.ts';
import { silentMs } from './messages.ts';
import { judgePins, type Machines } from './pin-status.ts';
import { type EdgeReport, edgeReportCodec } from './reports.ts';
import { listOf } from './roster.ts';

/** `nowMs` is the time of the wall clock. */
export async function readEdgeStatus(
  kv: Kv,
  edge: EdgeRecord,
  { nowMs, bucketsByName }: { readonly nowMs: number; readonly bucketsByName: ReadonlyMap<string, BucketRecord> },
  options: CallOptions,
): Promise<EdgeStatus> {
  const { id, name, pins: pinned } = edge;
  const named = edge.buckets.flatMap((grant) => bucketsByName.get(grant.name) ?? []);
  const buckets = namesOf(named.filter((bucket) => isGranted(edge.buckets, bucket)));
  const deleted = namesOf(edge.buckets).filter((each) => !buckets.includes(each));
  const grants = { buckets, ...(deleted.length > 0 && { deletedBuckets: deleted }) };
  const { last, records } = await readReports(kv, id, options);
  const pins = pinned && judgePins(pinned, machinesOf(name, { last, records }, nowMs));
  const isFresh = (report: EdgeReport) => isRecent(report, nowMs);
  const connected = records.filter(({ isSilent, report }) => !isSilent && isFresh(report));
  const single = last === undefined ? [] : [last];
  // The machines that call describe the edge. If none does, the last reports do.
  const choices = [reportsOf(connected), single.filter(isFresh), reportsOf(records), single];
  const reports = choices.find(({ length }) => length > 0);
  if (reports === undefined) return { name, ...grants, state: 'new', pins };
  const describe = (record: MemberRecord): MemberStatus => ({
    name: record.info.name,
    address: record.info.address,
    state: connected.includes(record) ? 'connected' : 'silent',
    ...sumUp([record.report], nowMs),
    cannotReach: record.info.unreachable,
    gotWrongBytesFrom: record.info.sentWrongBytes,
    duplicates: duplicatesOf(record),
  });
  const state = reports.some(isFresh) ? 'connected' : 'disconnected';
  return {
    name,
    ...grants,
    state,
    pins,
    ...sumUp(reports, nowMs),
    ...(records.length > 0 && { members: records.map(describe) }),
  };
}

/** The last report of any machine of the edge, and the records of its members. */
type Reports = { readonly last: EdgeReport | undefined; readonly records: readonly MemberRecord[] };

export async function readReports(kv: Kv, edgeId: string, options: CallOptions): Promise<Reports> {
  const [last, records] = await Promise.all([
    readRecord(kv, edgeReportCodec, edgeReportKey(edgeId), options),
    readMembers(kv, edgeId, options),
  ]);
  return { last: last?.record, records };
}

/** An edge without members counts as one machine with the edge's name. */
export function machinesOf(edgeName: string, { last, records }: Reports, nowMs: number): Machines {
  const describe = (name: string, report: EdgeReport | undefined, isSilent = false) => ({
    name,
    isSilent: isSilent || report === undefined || !isRecent(report, nowMs),
    report: report?.pins,
  });
  if (records.length === 0) return { machines: [describe(edgeName, last)], listDigest: undefined };
  const machines = records.map((record) => ({
    ...describe(record.info.name, record.report, record.isSilent),
    isDuplicate: duplicatesOf(record).length > 0,
    missedProbe: record.info.missedProbe,
  }));
  return { machines, listDigest: listOf(records).digest };
}

/** A report from the future was dated by a wrong clock, and would otherwise keep a dead machine connected. */
function isRecent({ atMs }: EdgeReport, nowMs: number): boolean {
  return Math.abs(nowMs - atMs) <= silentMs;
}

function reportsOf(records: readonly MemberRecord[]): EdgeReport[] {
  return records.map(({ report }) => report);
}

function sumUp(reports: readonly EdgeReport[], nowMs: number) {
  const sum = (field: keyof EdgeReport & `${string}Bytes`) =>
    reports.reduce((total, report) => total + (report[field] ?? 0), 0);
  const ages = reports.flatMap(({ viewAgeMs, atMs }) =>
    viewAgeMs === undefined ? [] : viewAgeMs + (nowMs - atMs > silentMs ? nowMs - atMs : 0),
  );
  const bytesFrom = { site: sum('fromSiteBytes'), members: sum('fromMembersBytes'), disk: sum('fromDiskBytes') };
  return {
    lastContactMs: Math.max(...reports.map(({ atMs }) => atMs)),
    viewAgeMs: ages.length === 0 ? undefined : Math.max(...ages),
    budgetBytes: sum('budgetBytes'),
    usedBytes: sum('usedBytes'),
    pinnedBytes: sum('pinnedBytes'),
    missingBytes: sum('missingBytes'),
    savedBytes: sum('savedBytes'),
    isDiskFailing: reports.some(({ isDiskFailing }) => isDiskFailing === true),
    bytesFrom: reports.some(({ fromSiteBytes }) => fromSiteBytes !== undefined) ? bytesFrom : undefined,
  };
}
