/** Builds the status of buckets and links from their reports. It reads only this site's catalog. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { sh } from '../../../base/shell.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import type { BucketReplicationStatus, LinkState, LinkStatus } from '../../../contracts/admin/replication-status.ts';
import { logHeadCodec, logHeadKey } from '../../../store/catalog/records/bucket-log.ts';
import {
  isReplicated,
  isUnsettled,
  isWriter,
  type LinkReport,
  noReport,
  type ReplicatedBucket,
  readersOf,
  readLinkReports,
  readOwnReport,
  sitesOf,
  sourcesOf,
} from '../../../store/catalog/replicated.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import { warnAboutBacklogs } from '../link/backlog-warnings.ts';
import { pendingOf } from '../link/record-progress.ts';
import { releasesLostStandby } from '../protocol/core/change-roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { isInLog, type SourceState } from '../protocol/log/trim-log.ts';
import { remedyOf } from '../protocol/problems.ts';
import { isSilent } from '../roles/link-reports.ts';
import type { SetKeepers } from '../roles/sets/set-keepers.ts';
import { judgeSets } from './set-status.ts';
import { readResults } from './verify/results.ts';

const bucketsAtOnce = 16;

export async function readStatus(
  deps: SiteDependencies,
  keepers: SetKeepers,
  options: CallOptions,
): Promise<BucketReplicationStatus[]> {
  // The link of a bucket that is being created or deleted looks broken. That ends within seconds, unless it must wait.
  const isPassing = (bucket: ReplicatedBucket) => isUnsettled(bucket) && releasesLostStandby(bucket.sites);
  const buckets = (await deps.context.buckets.where(isReplicated, options)).filter((bucket) => !isPassing(bucket));
  const sources = await mapBounded(buckets, bucketsAtOnce, (bucket) => readSource(deps, bucket, options));
  const withLogs = sources.filter((source): source is SourceState => source.head !== undefined);
  const warnings = warnAboutBacklogs(deps, withLogs);
  const judge = await judgeSets(deps, keepers, buckets, options);
  return mapBounded(sources, bucketsAtOnce, async (source) => {
    const { bucket } = source;
    const { sites } = bucket;
    const { home, self, epoch, hold } = sites;
    const links = [...(await linksTo(deps, bucket, options)), ...linksFrom(deps, source)];
    const writers = sites.writers?.map(({ site }) => site).filter((site) => site !== self || isWriter(sites));
    const verifications = await readResults(deps, bucket, options);
    const { standby, problem } = judge(bucket, links);
    const ofSet = problem ?? problemOfStandby(source, links);
    const issues = [problemOf(deps, bucket, links), ofSet].filter((each) => each !== undefined);
    return {
      bucket: bucket.name,
      home,
      sites: sitesOf(sites),
      links,
      epoch,
      writers,
      hold,
      formerHome: sites.former?.home,
      standby,
      ...(verifications.length > 0 && { verifications }),
      readsLatest: sites.readsLatest === true,
      failsOverAutomatically: sites.failsOverAutomatically === true,
      keepsLostStandby: sites.keepsLostStandby,
      issues: [...issues, ...(warnings.get(bucket.name) ?? [])],
      problem: issues.map(({ message }) => message).join(' ') || undefined,
    };
  });
}

/** Only the standby can tell that it would not take over, so the home repeats what it has reported. */
function problemOfStandby({ bucket, reports }: Source, links: readonly LinkStatus[]): Issue | undefined {
  const site = bucket.sites.standby?.site ?? '';
  const problem = reports.get(site)?.record.arbiterProblem;
  if (problem === undefined || links.some(({ to, state }) => to === site && state === 'unreachable')) return undefined;
  return issue('arbiter.failed', { site, buckets: [bucket.name] }, `Site ${site} reports: ${problem}`);
}

function problemOf(deps: SiteDependencies, bucket: ReplicatedBucket, links: readonly LinkStatus[]): Issue | undefined {
  const { home, self, hold } = bucket.sites;
  const about = { site: home, buckets: [bucket.name] };
  if (hold === 'restored') {
    const [site] = bucket.sites.replicas;
    const text = (offer: Offer) =>
      `This site has lost changes of bucket ${bucket.name} that other sites have received, so it refuses requests. ` +
      'It was probably restored from an old copy. To keep those changes, take over from this site ' +
      `at site ${site} ${orRun(offer(sh`copyset failover --from ${self} --force`, { site }))}. To go back to the old ` +
      'copy in all sites instead, force a failover of the bucket here.';
    return issue('replication.home_restored', about, text);
  }
  const isHomeSilent = home !== self && links.some(({ from, state }) => from === home && state === 'unreachable');
  if (!isHomeSilent) return undefined;
  return issue(
    'replication.home_unreachable',
    about,
    (offer) =>
      `Site ${home}, the home of bucket ${bucket.name}, does not answer. ${whyNoFailover(deps, bucket)} ` +
      `If site ${home} is down, read the plan of a failover here ` +
      `${orRun(offer(sh`copyset failover --from ${home} --dry-run`))}.`,
  );
}

function whyNoFailover({ arbiter }: SiteDependencies, { sites }: ReplicatedBucket): string {
  const { self, standby, failsOverAutomatically } = sites;
  const refusal = 'This site will not take over by itself, because';
  if (arbiter === undefined) return `${refusal} without an arbiter it cannot tell a failure from a cut link.`;
  if (failsOverAutomatically !== true) return `${refusal} the bucket is not set to fail over automatically.`;
  if (standby?.site !== self) return `${refusal} only the standby, site ${standby?.site}, does so.`;
  if (standby.state !== 'ready') return `${refusal} it may lack acknowledged writes.`;
  return 'This site takes over by itself if the home stops reporting to the arbiter as well.';
}

type Source = Omit<SourceState, 'head'> & { readonly head: SourceState['head'] | undefined };

async function readSource(
  { context: { kv } }: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<Source> {
  if (readersOf(bucket.sites).length === 0) return { bucket, reports: new Map(), head: undefined };
  const reports = await readLinkReports(kv, bucket, options);
  return { bucket, reports, head: await readRecord(kv, logHeadCodec, logHeadKey(bucket.id), options) };
}

function linksFrom({ wallMs }: SiteDependencies, source: Source) {
  const { bucket, reports } = source;
  const head = source.head?.record;
  return readersOf(bucket.sites).map((to) => {
    const stored = reports.get(to)?.record;
    const pending = head === undefined ? {} : pendingOf(stored, head.end);
    const mustScan = stored !== undefined && head !== undefined && !isInLog(stored, head);
    const report = { ...noReport, ...stored, ...pending, ...(mustScan && { isScanning: true }) };
    return describe({ from: bucket.sites.self, to }, report, wallMs());
  });
}

async function linksTo({ context, wallMs }: SiteDependencies, bucket: ReplicatedBucket, options: CallOptions) {
  const { self: to, isIncomplete } = bucket.sites;
  const links: LinkStatus[] = [];
  for (const from of sourcesOf(bucket.sites)) {
    const stored = (await readOwnReport(context.kv, bucket, from, options))?.record;
    links.push(describe({ from, to }, { ...noReport, ...stored, ...(isIncomplete && { isScanning: true }) }, wallMs()));
  }
  return links;
}

type Known = Omit<LinkReport, 'site' | 'siteNumber'>;

function describe(ends: Pick<LinkStatus, 'from' | 'to'>, report: Known, nowMs: number): LinkStatus {
  const { watermarkMs, pendingChanges, pendingBytes, contactMs, savedBytes } = report;
  const state = stateOf(report, nowMs);
  const stop: Partial<Known> = state === 'unreachable' ? {} : report;
  // A scan that has stopped at a version of the replica's own has counted the rest without comparing it.
  const isKnown = report.applied !== undefined && remedyOf(report) !== 'rejoin';
  return {
    ...ends,
    state,
    watermarkMs,
    ...(isKnown ? { pendingChanges, pendingBytes } : { pendingChanges: 0, pendingBytes: 0, isPendingUnknown: true }),
    savedBytes,
    lastContactMs: contactMs,
    hasColdFailure: stop.hasColdFailure,
    problem: stop.problem,
    remedy: remedyOf(stop),
  };
}

function stateOf(report: Known, nowMs: number): LinkState {
  if (isSilent(report, nowMs)) return 'unreachable';
  if (report.problem !== undefined) return 'stopped';
  if (report.isScanning) return 'scanning';
  return report.pendingChanges > 0 ? 'catching-up' : 'in-sync';
}
