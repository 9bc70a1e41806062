/**
 * Exports the information of `copyset status` as metrics. The status is read for each scrape. If that is slow, the
 * scrape has the last result. If it fails, the scrape still has the metrics of this node and of the buckets.
 *
 * In a site, each node exports its own volumes. Only a few nodes read the whole status and export the rest, because
 * the work and the number of series would otherwise grow with the square of the site.
 */

import { type OwnStatus, ownPartOf, ownStatus } from '../../api/admin/own-status.ts';
import type { ServiceParts } from '../../api/admin/service-parts.ts';
import type { StatusGauge } from '../../api/admin/status-gauge.ts';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { isOutgrowingMemory, neededBytes, type ServerMemory } from '../../base/memory-needs.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import type { ClassStatus } from '../../clients/admin/class-status.ts';
import type { AdminService, BucketStatus, StoreStatus, VolumeStatus } from '../../clients/admin/contract.ts';
import type { DiskErrorStatus } from '../../clients/admin/early-warnings.ts';
import { defineBackups } from '../../features/backup/metrics.ts';
import { defineCheckpoints } from '../../features/checkpoints/metrics.ts';
import { defineEdges } from '../../features/edge/metrics.ts';
import { defineWebhooks } from '../../features/events/metrics.ts';
import { defineConflicts } from '../../features/sites/admin/metrics/conflict-metrics.ts';
import {
  defineBacklogs,
  defineLinks,
  defineRoles,
  defineVerifications,
} from '../../features/sites/admin/metrics/link-metrics.ts';
import { defineUndo } from '../../features/sites/admin/metrics/undo-metrics.ts';
import { defineTargets } from '../../features/targets/metrics.ts';
import { reportsSite } from '../../store/cluster/assign-work.ts';
import type { Storage } from '../../store/startup/storage.ts';
import { capacityOf } from '../../store/volume/volume.ts';
import { memoryMetrics } from './data-path-metrics.ts';
import { defineObjectLock } from './object-lock-metrics.ts';

const statusTimeoutMs = 5_000;
const ownTimeoutMs = 2_000;
/** A slow reading continues for this long after its scrape, and a result is exported for this long. */
const maxLateMs = 120_000;

type StatusMetrics = {
  /** Call this before each scrape. It never rejects. */
  refresh(service: Pick<AdminService, 'status' | 'listBuckets'>, parts: ServiceParts): Promise<void>;
};

type Reading = {
  readonly site?: StoreStatus | undefined;
  readonly own?: OwnStatus | undefined;
  readonly buckets?: readonly BucketStatus[] | undefined;
};

export function statusMetrics(metrics: Metrics, clock: Clock): StatusMetrics {
  let found: Reading = {};
  const failures = metrics.counter('copyset_scrape_failures_total', 'Scrapes in which the status could not be read.');
  failures.add(0);
  const gauge: StatusGauge = (name, help, read) =>
    metrics.observed(name, help, () => (found.site === undefined ? [] : read(found.site)));
  const own: StatusGauge<OwnStatus> = (name, help, read) =>
    metrics.observed(name, help, () => (found.own === undefined ? [] : read(found.own)));
  own('copyset_build_info', 'Always 1; the version is in the label.', ({ version }) => [
    { value: 1, labels: { version } },
  ]);
  // Only a node that has read the whole status can say that there are no problems.
  own('copyset_problems', 'Number of problems; `copyset status` lists them.', ({ problems }) =>
    found.site === undefined && problems.length === 0 ? [] : [{ value: problems.length }],
  );
  defineBuckets(metrics, () => found.buckets ?? []);
  defineStore(gauge);
  defineVolumes(gauge, own);
  defineClasses(gauge);
  defineNodes(gauge);
  gauge('copyset_settings_differ', '1 if nodes differ in options that belong to the site.', ({ issues }) => [
    { value: Number(issues.some(({ code }) => code === 'node.settings_differ')) },
  ]);
  defineWarnings(gauge, own);
  defineMemory(gauge);
  defineBackups(gauge, own);
  defineWebhooks(gauge);
  defineConflicts(gauge);
  defineUndo(gauge);
  gauge('copyset_locks_held', 'Locks that applications hold in this site.', ({ heldLocks }) => [{ value: heldLocks }]);
  defineLifecycle(gauge);
  defineCheckpoints(gauge);
  defineObjectLock(gauge);
  defineRecovery(gauge, own);
  defineClocks(gauge, own);
  defineEncryption(own);
  defineLinks(gauge, own, clock);
  defineBacklogs(gauge);
  defineVerifications(gauge);
  defineRoles(gauge, own);
  defineEdges(gauge);
  defineTargets(gauge, clock);
  const read = statusReader(clock);
  return {
    refresh: async (service, parts) => {
      const { isComplete, ...reading } = await read(service, parts);
      // A node that stops releases its lease first, and must not raise an alert for that.
      if (!isComplete && parts.serving() !== 'draining') failures.add();
      found = reading;
    },
  };
}

function statusReader(clock: Clock) {
  const readSite = patientReader<StoreStatus>(clock);
  const readBuckets = patientReader<readonly BucketStatus[]>(clock);
  const readOwn = patientReader<OwnStatus>(clock);
  return async (
    service: Pick<AdminService, 'status' | 'listBuckets'>,
    parts: ServiceParts,
  ): Promise<Reading & { readonly isComplete: boolean }> => {
    const { cluster } = parts;
    if (cluster !== undefined && !reportsSite(cluster.nodes, cluster.name)) {
      const own = await readOwn((call) => ownStatus(parts, call), statusTimeoutMs);
      return { own: own.value, isComplete: own.isInTime };
    }
    const [site, buckets] = await Promise.all([
      readSite((call) => service.status({}, call), statusTimeoutMs),
      readBuckets((call) => service.listBuckets({ withoutCounting: true, limit: maxBuckets }, call), statusTimeoutMs),
    ]);
    const own = site.value
      ? ownPartOf(site.value)
      : (await readOwn((call) => ownStatus(parts, call), ownTimeoutMs)).value;
    return { site: site.value, own, buckets: buckets.value, isComplete: site.isInTime && buckets.isInTime };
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
  gauge(
    'copyset_catalog_full',
    '1 while the catalog has no room, so that writes are rejected.',
    ({ state, issues }) => {
      const lacksRoom = issues.some(({ code }) => code === 'catalog.quota' || code === 'catalog.disk_full');
      return [{ value: Number(state === 'read-only' && lacksRoom) }];
    },
  );
  gauge('copyset_journal_ok', '1 if the journal is up to date.', ({ catalog: { journals } }) =>
    journals.map(({ volume, state }) => ({ value: state === 'ok' ? 1 : 0, labels: { volume } })),
  );
  gauge(
    'copyset_journal_damaged',
    '1 until damage that was found in the journal is repaired.',
    ({ catalog: { journals } }) =>
      journals.map(({ volume, damage }) => ({ value: damage === undefined ? 0 : 1, labels: { volume } })),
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
  gauge('copyset_node_in_maintenance', '1 if an operator has put the node into maintenance.', ({ nodes = [] }) =>
    nodes.map(({ name, isInMaintenance }) => ({ value: Number(isInMaintenance), labels: { node: name } })),
  );
  gauge('copyset_node_lost', '1 if the site has given up the disks of the node.', ({ nodes = [] }) =>
    nodes.map(({ name, disks }) => ({ value: Number(disks === 'lost'), labels: { node: name } })),
  );
  const ofMembers = (name: string, help: string, wanted: string) =>
    gauge(name, help, ({ database }) =>
      (database?.members ?? [])
        .filter(({ counts, state }) => counts || state !== 'down')
        .map(({ name: member, state }) => ({ value: Number(state === wanted), labels: { member } })),
    );
  ofMembers('copyset_catalog_member_up', "1 if the server of the catalog's database works.", 'up');
  ofMembers('copyset_catalog_member_foreign', '1 if another database answers at the address of the server.', 'foreign');
  gauge('copyset_catalog_member_damaged', '1 if the member is not used because of its records.', ({ database }) =>
    (database?.members ?? []).map(({ name, damage }) => ({
      value: Number(damage !== undefined),
      labels: { member: name },
    })),
  );
  gauge('copyset_catalog_slow_disks', 'Members of etcd whose disk is slow or hangs.', ({ database }) =>
    database?.managed === undefined ? [] : [{ value: database.managed.slowDisks?.length ?? 0 }],
  );
  gauge('copyset_catalog_voters', 'Voting members of the etcd that Copyset runs.', ({ database }) =>
    database?.managed === undefined ? [] : [{ value: database.managed.voters }],
  );
  gauge('copyset_catalog_wanted_voters', 'Voting members that suit the number of nodes.', ({ database }) =>
    database?.managed === undefined ? [] : [{ value: database.managed.wantedVoters }],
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

function defineClocks(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  gauge('copyset_node_clock_skew_seconds', "How far the node's clock is ahead of the site's.", ({ nodes = [] }) =>
    nodes.flatMap(({ name, clockSkewMs }) =>
      clockSkewMs === undefined ? [] : [{ value: clockSkewMs / 1000, labels: { node: name } }],
    ),
  );
  own('copyset_date_unconfirmed', '1 while the clock is far from the last date that was recorded.', (status) => [
    { value: status.unconfirmedDate === undefined ? 0 : 1 },
  ]);
}

function defineEncryption(gauge: StatusGauge<OwnStatus>): void {
  const help = 'Master keys that this node lacks, plus key sources that it cannot use.';
  gauge('copyset_encryption_key_problems', help, ({ encryption }) => [
    { value: (encryption?.missingKeys.length ?? 0) + (encryption?.failures.length ?? 0) },
  ]);
}

/** The metric of lifecycle passes. It comes from the catalog, so all nodes report the same values. */
function defineLifecycle(gauge: StatusGauge): void {
  gauge('copyset_lifecycle_behind', '1 if a pass fails, or none has ended for two days.', ({ lifecycle = [] }) =>
    lifecycle
      .filter(({ state }) => state !== 'unknown')
      .map(({ bucket, problem }) => ({ value: Number(problem !== undefined), labels: { bucket } })),
  );
}

/** The metrics about losing and restoring the catalog. */
function defineRecovery(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  own('copyset_catalog_old', '1 if the catalog is older than the volumes, so no blocks are deleted.', (status) => [
    { value: Number(status.isCatalogOld) },
  ]);
  gauge('copyset_site_duplicate', '1 if this site or another one of its group is running twice.', ({ issues }) => [
    { value: Number(issues.some(({ code }) => code === 'site.duplicate')) },
  ]);
  gauge('copyset_catalog_copy_age_seconds', 'Age of the copy of the catalog in a volume.', (status) =>
    (status.catalogCopies ?? []).map(({ volume, ageMs }) => ({ value: ageMs / 1000, labels: { volume } })),
  );
}

function defineMemory(gauge: StatusGauge): void {
  const ofServers = (name: string, help: string, read: (memory: ServerMemory) => number) =>
    gauge(name, help, ({ memory = [] }) =>
      memory.map((each) => ({ value: read(each), labels: each.node === undefined ? {} : { node: each.node } })),
    );
  ofServers('copyset_memory_needed_bytes', 'Memory that the server needs, with its indexes and etcd.', neededBytes);
  ofServers('copyset_memory_low', '1 if the store will soon outgrow the memory of the server.', (memory) =>
    Number(isOutgrowingMemory(memory)),
  );
}

function defineWarnings(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  gauge('copyset_volume_slow', '1 while the disk stays much slower than comparable ones.', (status) =>
    ownPartOf(status).volumes.map(({ id }) => ({
      value: Number(status.slow?.some(({ volume }) => volume === id) === true),
      labels: { volume: id },
    })),
  );
  gauge('copyset_node_slow', '1 while the node stays much slower than the others.', ({ nodes = [], slow = [] }) =>
    nodes.map(({ name }) => ({
      value: Number(slow.some(({ volume, node }) => volume === undefined && node === name)),
      labels: { node: name },
    })),
  );
  const ofDisks = (name: string, help: string, read: (errors: DiskErrorStatus) => number) =>
    own(name, help, ({ volumes, diskErrors = [] }) =>
      volumes.map(({ id }) => {
        const errors = diskErrors.find(({ volume }) => volume === id);
        return { value: errors === undefined ? 0 : read(errors), labels: { volume: id } };
      }),
    );
  ofDisks('copyset_volume_bad_blocks', 'Blocks with an error of the disk in the last 30 days.', ({ errors }) => errors);
  ofDisks('copyset_volume_failing', "1 if the disk's errors keep growing, or it was drained for that.", ({ state }) =>
    Number(state !== 'isolated'),
  );
  gauge('copyset_growth_bytes_per_second', 'Recent growth of the data with all its copies.', ({ forecast }) =>
    forecast === undefined ? [] : [{ value: forecast.bytesPerDay / 86_400 }],
  );
  gauge('copyset_space_left_seconds', 'Time until the first volume is full at that growth.', ({ forecast }) => [
    { value: (forecast?.firstFull?.inMs ?? Number.POSITIVE_INFINITY) / 1000 },
  ]);
}

function defineVolumes(gauge: StatusGauge, own: StatusGauge<OwnStatus>): void {
  const each = (name: string, help: string, read: (volume: VolumeStatus) => number) =>
    own(`copyset_volume_${name}`, help, ({ volumes }) =>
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
  gauge('copyset_volumes_unbalanced', '1 if `copyset volume reweight` would gain space.', ({ issues }) => [
    { value: Number(issues.some(({ code }) => code === 'volume.unbalanced')) },
  ]);
  gauge('copyset_work_waits_for_room', '1 if repair or other background work waits for room.', ({ issues }) => [
    { value: Number(issues.some(({ code }) => code === 'volume.no_room')) },
  ]);
  own('copyset_volume_state', 'Always 1; the state is in the label.', ({ volumes }) =>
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
