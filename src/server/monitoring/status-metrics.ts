/**
 * Exports the information of `copyset status` as metrics. The status is read for each scrape. If that is slow, the
 * scrape has the last result. If it fails, the scrape still has the metrics of this node and of the buckets.
 *
 * In a site, each node exports its own volumes, and the issues that only it can see. Only a few nodes read the whole
 * status and export the rest, because the work and the number of series would otherwise grow with the square of the
 * site.
 */

import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { ClassStatus } from '../../contracts/admin/class-status.ts';
import type {
  AdminService,
  BucketStatus,
  OwnStatus,
  StoreStatus,
  VolumeStatus,
} from '../../contracts/admin/contract.ts';
import { neededBytes } from '../../contracts/storage/memory-needs.ts';
import { defineBackups } from '../../features/backup/metrics.ts';
import { defineEdges } from '../../features/edge/metrics.ts';
import { defineWebhooks } from '../../features/events/metrics.ts';
import { defineLinks, defineRoles, defineVerifications } from '../../features/sites/admin/metrics/link-metrics.ts';
import { defineUndo } from '../../features/sites/admin/metrics/undo-metrics.ts';
import { defineTargets } from '../../features/targets/metrics.ts';
import type { Report, StatusGauge } from '../../store/admin/feature.ts';
import type { ServiceDependencies } from '../../store/admin/service-dependencies.ts';
import { knownIssues, ownPartOf, ownReports, reportsOnlyItself } from '../../store/admin/status/own-status.ts';
import type { Storage } from '../../store/startup/storage.ts';
import { capacityOf } from '../../store/volume/volume.ts';
import { memoryMetrics } from './data-path-metrics.ts';
import { type ExportedIssue, markExplained } from './issue-metric.ts';
import { defineObjectLock } from './object-lock-metrics.ts';

const statusTimeoutMs = 5_000;
const ownTimeoutMs = 2_000;
/** A slow reading continues for this long after its scrape, and a result is exported for this long. */
const maxLateMs = 120_000;

type StatusMetrics = {
  /** Call this before each scrape. It never rejects. */
  refresh(service: Pick<AdminService, 'status' | 'listBuckets'>, deps: ServiceDependencies): Promise<void>;
  /** The problems and warnings that the last refresh has found. */
  issues(): readonly ExportedIssue[];
};

type Reading = {
  readonly site?: StoreStatus | undefined;
  readonly own?: OwnStatus | undefined;
  readonly buckets?: readonly BucketStatus[] | undefined;
  readonly issues: readonly ExportedIssue[];
};

export function statusMetrics(metrics: Metrics, clock: Clock): StatusMetrics {
  let found: Reading = { issues: [] };
  const failures = metrics.counter('copyset_scrape_failures_total', 'Scrapes in which the status could not be read.');
  failures.add(0);
  const gauge: StatusGauge = (name, help, read) =>
    metrics.observed(name, help, () => (found.site === undefined ? [] : read(found.site)));
  const own: StatusGauge<OwnStatus> = (name, help, read) =>
    metrics.observed(name, help, () => (found.own === undefined ? [] : read(found.own)));
  own('copyset_build_info', 'Always 1; the version is in the label.', ({ version }) =>
    version === undefined ? [] : [{ value: 1, labels: { version } }],
  );
  defineBuckets(metrics, () => found.buckets ?? []);
  defineStore(gauge);
  defineVolumes(own);
  defineClasses(gauge);
  defineNodes(gauge);
  defineTrends(gauge);
  defineBackups(gauge);
  defineWebhooks(gauge);
  defineUndo(gauge);
  gauge('copyset_locks_held', 'Locks that applications hold in this site.', ({ heldLocks }) => [{ value: heldLocks }]);
  defineObjectLock(gauge);
  defineLinks(gauge, own, clock);
  defineVerifications(gauge);
  defineRoles(gauge, own);
  defineEdges(gauge);
  defineTargets(gauge, clock);
  const read = statusReader(clock);
  return {
    refresh: async (service, deps) => {
      const { isComplete, ...reading } = await read(service, deps);
      // A node that stops releases its lease first, and must not raise an alert for that.
      if (!isComplete && deps.serving() !== 'draining') failures.add();
      found = { ...reading, issues: [...reading.issues, ...knownIssues(deps)] };
    },
    issues: () => found.issues,
  };
}

function statusReader(clock: Clock) {
  const readSite = patientReader<StoreStatus>(clock);
  const readBuckets = patientReader<readonly BucketStatus[]>(clock);
  const readOwn = ownReader(clock);
  return async (
    service: Pick<AdminService, 'status' | 'listBuckets'>,
    deps: ServiceDependencies,
  ): Promise<Reading & { readonly isComplete: boolean }> => {
    if (reportsOnlyItself(deps)) return readOwn(deps, statusTimeoutMs);
    const [{ value: site, isInTime }, buckets] = await Promise.all([
      readSite((call) => service.status({}, call), statusTimeoutMs),
      readBuckets((call) => service.listBuckets({ withoutCounting: true, limit: maxBuckets }, call), statusTimeoutMs),
    ]);
    const rest = site ? { own: ownPartOf(site), issues: markExplained(site) } : await readOwn(deps, ownTimeoutMs);
    return { ...rest, site, buckets: buckets.value, isComplete: isInTime && buckets.isInTime };
  };
}

/** Returns a function that reads what only this node can see. A part that hangs or fails hides no other part. */
function ownReader(clock: Clock) {
  const readers = new Map<number, ReturnType<typeof patientReader<Report>>>();
  return async (deps: ServiceDependencies, timeoutMs: number) => {
    const results = await Promise.all(
      ownReports(deps).map((read, at) => readers.getOrInsertComputed(at, () => patientReader(clock))(read, timeoutMs)),
    );
    const own: OwnStatus = Object.assign({}, ...results.map(({ value }) => value?.fields));
    const issues = results.flatMap(({ value }) => value?.issues ?? []);
    return { own, issues, isComplete: results.every(({ isInTime }) => isInTime) };
  };
}

/** Returns a function that runs one reading at a time, and resolves with the last result if that reading is late. */
function patientReader<T>(clock: Clock) {
  let last: { readonly value: T; readonly atMs: number } | undefined;
  let running: Promise<boolean> | undefined;
  const run = async (read: (call: CallOptions) => Promise<T>) => {
    using limit = deadline(clock, maxLateMs, 'the status for later scrapes');
    const value = await raceAbort(read(limit), limit.signal).catch(() => undefined);
    // After one part of a status has failed, the others may still be running.
    if (value === undefined) limit.abort(new CopysetError('request.aborted', 'the status could not be read'));
    last = value === undefined ? undefined : { value, atMs: clock.monotonicMs() };
    running = undefined;
    return last !== undefined;
  };
  return async (read: (call: CallOptions) => Promise<T>, timeoutMs: number) => {
    using limit = deadline(clock, timeoutMs, 'the status for a scrape');
    running ??= run(read);
    const isInTime = await raceAbort(running, limit.signal).catch(() => false);
    return { value: last && clock.monotonicMs() < last.atMs + maxLateMs ? last.value : undefined, isInTime };
  };
}

/** The maximum number of buckets that get metrics. More time series would overload Prometheus. */
const maxBuckets = 1000;

function defineBuckets(metrics: Metrics, buckets: () => readonly BucketStatus[]): void {
  const each = (name: string, help: string, read: (bucket: BucketStatus) => number | undefined) =>
    metrics.observed(`copyset_bucket_${name}`, help, () =>
      buckets().flatMap((bucket) => {
        const value = read(bucket);
        return value === undefined ? [] : [{ value, labels: { bucket: bucket.name } }];
      }),
    );
  each('objects', 'Objects, including old versions; updated by garbage collection.', ({ objects }) => objects);
  each('bytes', 'Logical bytes of all versions; updated by garbage collection.', ({ usedBytes }) => usedBytes);
  each('quota_bytes', 'The quota of the bucket, if it has one.', ({ quotaBytes }) => quotaBytes);
}

function defineStore(gauge: StatusGauge): void {
  gauge('copyset_under_replicated_blocks', 'Blocks with fewer than M good copies, as far as known.', (status) => [
    { value: status.underReplicatedBlocks },
  ]);
  gauge('copyset_lost_objects', 'Objects that cannot be read, because a block has no intact copy.', ({ lost }) =>
    lost === undefined ? [] : [{ value: lost.objects }],
  );
  gauge('copyset_open_upload_bytes', 'Bytes in unfinished uploads.', ({ openUploads: { bytes } }) => [
    { value: bytes },
  ]);
  gauge('copyset_catalog_revision', 'Number of commits to the catalog.', ({ catalog }) => [
    { value: catalog.revision },
  ]);
  gauge('copyset_catalog_file_bytes', "Size of etcd's database.", ({ catalog: { space } }) =>
    space === undefined ? [] : [{ value: space.fileBytes }],
  );
  gauge('copyset_catalog_used_bytes', "Part of etcd's database that is in use.", ({ catalog: { space } }) =>
    space === undefined ? [] : [{ value: space.usedBytes }],
  );
  gauge('copyset_catalog_quota_bytes', 'Size at which etcd accepts only deletes.', ({ catalog: { space } }) =>
    space === undefined ? [] : [{ value: space.quotaBytes }],
  );
  gauge('copyset_catalog_missing_voters', 'Voting members that the etcd of the site still lacks.', ({ database }) => {
    const managed = database?.managed;
    return managed === undefined ? [] : [{ value: Math.max(0, managed.wantedVoters - managed.voters) }];
  });
  gauge('copyset_catalog_copy_age_seconds', 'Age of the copy of the catalog in a volume.', (status) =>
    (status.catalogCopies ?? []).map(({ volume, ageMs }) => ({ value: ageMs / 1000, labels: { volume } })),
  );
  gauge('copyset_jobs_running', 'Running jobs, by kind.', ({ jobs }) =>
    [...Map.groupBy(jobs, ({ kind }) => kind)].map(([kind, { length }]) => ({ value: length, labels: { kind } })),
  );
}

/** The metrics of the placement classes that hold data. */
function defineClasses(gauge: StatusGauge): void {
  const each = (name: string, help: string, read: (status: ClassStatus) => number | undefined) =>
    gauge(name, help, ({ classes }) =>
      classes.flatMap((status) => {
        const value = read(status);
        const redundancy = status.erasure === undefined ? 'copies' : 'erasure';
        return value === undefined ? [] : [{ value, labels: { class: status.name, redundancy } }];
      }),
    );
  each(
    'copyset_class_survivable_disk_failures',
    'How many more disks can fail; -1 if some data may be unreadable already.',
    ({ survives }) => survives.volumes,
  );
  each('copyset_class_incomplete_blocks', 'Blocks that wait for a copy or a fragment.', (of) => of.incompleteBlocks);
  each('copyset_class_stored_bytes', 'Bytes on the volumes; only with a coded bucket.', (of) => of.storedBytes);
  each('copyset_class_usable_bytes', 'Bytes of large objects that still fit.', (of) => of.usableBytes);
}

function defineNodes(gauge: StatusGauge): void {
  gauge('copyset_node_up', '1 if the node holds its lease and answers this one.', ({ nodes = [] }) =>
    nodes.map(({ name, state }) => ({ value: state === 'up' ? 1 : 0, labels: { node: name } })),
  );
  gauge('copyset_node_clock_skew_seconds', "How far the node's clock is ahead of the site's.", ({ nodes = [] }) =>
    nodes.flatMap(({ name, clockSkewMs }) =>
      clockSkewMs === undefined ? [] : [{ value: clockSkewMs / 1000, labels: { node: name } }],
    ),
  );
  const help = 'How many more nodes can fail without stopping reads, or writes; -1 if they fail already.';
  gauge('copyset_survivable_node_failures', help, ({ survives }) =>
    survives === undefined
      ? []
      : [
          { value: survives.nodesForReads, labels: { operation: 'read' } },
          { value: survives.nodesForWrites, labels: { operation: 'write' } },
        ],
  );
}

function defineTrends(gauge: StatusGauge): void {
  gauge('copyset_memory_needed_bytes', 'Memory that the server needs, with its indexes and etcd.', ({ memory = [] }) =>
    memory.map((each) => ({ value: neededBytes(each), labels: each.node === undefined ? {} : { node: each.node } })),
  );
  gauge('copyset_growth_bytes_per_second', 'Recent growth of the data with all its copies.', ({ forecast }) =>
    forecast === undefined ? [] : [{ value: forecast.bytesPerDay / 86_400 }],
  );
  gauge('copyset_space_left_seconds', 'Time until the first volume is full at that growth.', ({ forecast }) => [
    { value: (forecast?.firstFull?.inMs ?? Number.POSITIVE_INFINITY) / 1000 },
  ]);
}

function defineVolumes(own: StatusGauge<OwnStatus>): void {
  const each = (name: string, help: string, read: (volume: VolumeStatus) => number) =>
    own(`copyset_volume_${name}`, help, ({ volumes = [] }) =>
      volumes.filter(isReadable).map((volume) => ({ value: read(volume), labels: { volume: volume.id } })),
    );
  each(
    'free_bytes',
    'Free bytes on the device, including garbage that compaction can reclaim.',
    ({ freeBytes }) => freeBytes,
  );
  each('used_bytes', 'Bytes that the volume uses, including deleted blocks.', ({ usedBytes }) => usedBytes);
  each('live_bytes', 'Bytes in blocks that are not deleted.', ({ liveBytes }) => liveBytes);
  each('capacity_bytes', 'Used and free bytes.', capacityOf);
  each('weight', 'Share of the data, relative to the other volumes.', ({ weight }) => weight);
  each('blocks', 'Number of blocks.', ({ blocks }) => blocks);
  own('copyset_volume_bad_blocks', 'Blocks with an error of the disk in the last 30 days.', (status) =>
    (status.volumes ?? []).map(({ id }) => ({
      value: status.diskErrors?.find(({ volume }) => volume === id)?.errors ?? 0,
      labels: { volume: id },
    })),
  );
  own('copyset_volume_state', 'Always 1; the state is in the label.', ({ volumes = [] }) =>
    volumes.map(({ id, state, node }) => ({ value: 1, labels: { volume: id, state, ...(node && { node }) } })),
  );
}

/** Whether the volume can report its usage. Only such volumes get size metrics. */
function isReadable({ state }: VolumeStatus): boolean {
  return state !== 'gone' && state !== 'suspect' && state !== 'retired';
}

/** The volumes of the node with this name, and those of no node. A store on one machine has only the latter. */
export function volumesOf({ registry }: Storage, name: string | undefined) {
  return registry.all().filter(({ node }) => node === undefined || node === name);
}

/** Defines the metrics that are read from the running store at each scrape. */
export function storeMetrics(metrics: Metrics, storage: Storage, node: string | undefined): void {
  memoryMetrics(metrics, storage.context);
  metrics.observed('copyset_repaired_bytes', 'Bytes that this process has repaired or moved since it started.', () => [
    { value: storage.repaired.bytes },
  ]);
  const { counts } = storage.repair.read.coding;
  metrics.observed('copyset_decoded_reads', 'Reads of coded blocks that needed parity, since the start.', () => [
    { value: counts.decodedReads },
  ]);
  metrics.observed('copyset_wrong_fragments', 'Wrong fragments with valid checksums, replaced since the start.', () => [
    { value: counts.wrongFragments },
  ]);
  metrics.observed('copyset_volume_read_latency_seconds', 'Smoothed latency of block reads.', () =>
    volumesOf(storage, node).map(({ entry, speed }) => ({
      value: speed.smoothedMs / 1000,
      labels: { volume: entry.id },
    })),
  );
  metrics.observed(
    'copyset_volume_scrubbed_timestamp_seconds',
    'Unix time at which a scrub last verified all copies; at first, when the volume was added.',
    () =>
      volumesOf(storage, node)
        .filter(({ entry }) => entry.state === 'active' || entry.state === 'draining')
        .map(({ entry: { id, scrubbedAtMs, addedAtMs } }) => ({
          value: (scrubbedAtMs ?? addedAtMs) / 1000,
          labels: { volume: id },
        })),
  );
  metrics.observed('copyset_volume_suspect', '1 if the last call to the volume failed or hung.', () =>
    volumesOf(storage, node).map(({ entry, isUnreliable }) => ({
      value: isUnreliable ? 1 : 0,
      labels: { volume: entry.id },
    })),
  );
}
