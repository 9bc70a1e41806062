/** The log, the metrics and the health checks of the process. They start before the store and stop after it. */
import type { Writable } from 'node:stream';
import { noteRequest, type S3Audit } from '../../api/s3/http/request-audit.ts';
import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { type BackgroundJob, type FailingJob, JobRunner } from '../../base/jobs/runner.ts';
import { createLog, type Log, type LogFields, type LogLevel } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { reportThreadTime } from '../../base/teams/thread-time.ts';
import type { AdminService } from '../../contracts/admin/contract.ts';
import type { StatusAtEdge } from '../../contracts/admin/edge-service.ts';
import { jobIssues } from '../../contracts/admin/failing-jobs.ts';
import { type SystemDiskStatus, systemDiskIssues } from '../../contracts/admin/system-disk.ts';
import { unreadLogIssues } from '../../contracts/admin/unread-log.ts';
import type { ServiceDependencies } from '../../store/admin/service-dependencies.ts';
import { appendToAuditFile, freeBytesOfAuditFile } from '../../store/startup/directory/audit-file.ts';
import type { Storage } from '../../store/startup/storage.ts';
import { issueMetric } from './issue-metric.ts';
import { type LogOutput, outputTo } from './log-output.ts';
import { objectLockMetrics } from './object-lock-metrics.ts';
import { logRequest } from './request-log.ts';
import { processMetrics, requestMetrics } from './request-metrics.ts';
import { stsMetrics } from './role-metrics.ts';
import { StoreReadiness, serveObservability } from './serve-observability.ts';
import { statusMetrics, volumesOf } from './status-metrics.ts';
import { meterSteps } from './step-meter.ts';
import { TeamMeter } from './team-usage.ts';
import { TrafficHistory } from './traffic-history.ts';
import { type Sighting, VolumeHistory } from './volume-history.ts';

export type MonitoringOptions = {
  readonly listen: { readonly host: string; readonly port: number };
  readonly logLevel: LogLevel;
  readonly logTo: Writable;
  /** The data directory, which gets the lines of the audit log that nobody reads. */
  readonly directory: string;
  readonly logFields?: LogFields | undefined;
  /** Whether the audit log also records writes and deletes of objects; `off` by default. */
  readonly auditWrites?: 'on' | 'off';
  readonly clock: Clock;
  /** An edge has no store, and defines the metrics of its status itself. */
  readonly isEdge?: boolean;
  /** Runs the jobs that outlive the restarts of the store, such as those for managed etcd. */
  readonly outerRunner?: JobRunner | undefined;
  readonly systemDisk?: ServiceDependencies['systemDisk'];
};

export type Monitoring = {
  readonly url: string;
  readonly log: Log;
  readonly audit: LogOutput;
  readonly s3Audit: S3Audit;
  readonly metrics: MetricRegistry;
  readonly readiness: StoreReadiness;
  readonly traffic: TrafficHistory;
  readonly teams: TeamMeter;
  readonly runner: JobRunner;
  readonly systemDisk: ServiceDependencies['systemDisk'];
  readonly failingJobs: () => readonly FailingJob[];
  /** Counts and logs an S3 request. */
  record(request: RequestRecord): void;
  /** Logs and shows why the start is delayed. Undefined means that it no longer is. */
  readonly waitFor: (reason: string | undefined, cause?: 'locked') => void;
  /** Makes every later scrape include the status that this service reports. */
  show(service: AdminService, deps: ServiceDependencies): void;
  /** Makes every later scrape include the issues of this edge. */
  showEdge(status: () => Pick<StatusAtEdge, 'edge' | 'issues'>): void;
  close(): Promise<void>;
};

/** How long a stop waits for the reader of the log. */
const lastLinesMs = 1_000;

export async function startMonitoring(options: MonitoringOptions): Promise<Monitoring> {
  const { listen, logLevel, logTo, auditWrites, clock, systemDisk } = options;
  const metrics = new MetricRegistry();
  const audit = outputTo(logTo);
  const s3Audit = { log: audit, includesWrites: auditWrites === 'on' };
  const log = createLog({ level: logLevel, clock, write: audit.write }, options.logFields);
  const countDropped = logMetrics(metrics, audit);
  const readiness = new StoreReadiness();
  metrics.observed('copyset_ready', '1 while clients can be served; /readyz says why not.', () => [
    { value: readiness.reasons().length === 0 ? 1 : 0 },
  ]);
  const runner = new JobRunner({ clock, log });
  const failingJobs = () => [...runner.failing(), ...(options.outerRunner?.failing() ?? [])];
  const count = requestMetrics(metrics);
  const traffic = new TrafficHistory(clock);
  const teams = new TeamMeter(metrics, clock);
  const countSts = stsMetrics(metrics);
  const countLocked = objectLockMetrics(metrics);
  const readProcess = processMetrics(metrics);
  const status = options.isEdge === true ? undefined : statusMetrics(metrics, clock);
  let shown: readonly [AdminService, ServiceDependencies] | undefined;
  let statusAtEdge: Parameters<Monitoring['showEdge']>[0] | undefined;
  let disk: SystemDiskStatus | undefined;
  if (systemDisk !== undefined)
    metrics.observed('copyset_system_disk_free_bytes', 'Free space on the disk of the data directory.', () =>
      disk === undefined ? [] : [{ value: disk.freeBytes }],
    );
  issueMetric(metrics, () => {
    // The issues of the process need no store, so they are exported even while they keep it from starting.
    const node = shown?.[1].cluster?.name;
    const ofJobs = failingJobs().flatMap((job) => jobIssues([{ ...job, node }]));
    const ofProcess = [...systemDiskIssues(disk, node), ...unreadLogIssues(audit.trouble, node), ...ofJobs];
    if (statusAtEdge === undefined) return [...ofProcess, ...(status?.issues() ?? [])];
    const { edge, issues } = statusAtEdge();
    return [...ofProcess, ...issues].map(({ code, about }) => ({ code, about: { ...about, edge } }));
  });
  const scrape = async () => {
    countDropped();
    [disk] = await Promise.all([systemDisk?.(), readProcess()]);
    if (shown !== undefined) await status?.refresh(...shown);
    return metrics.print();
  };
  const server = await serveObservability({ listen, readiness, scrape, log });
  const meters = new DisposableStack();
  meters.use(meterSteps(metrics));
  meters.use(reportThreadTime((team, ms) => teams.addThreadTime(team, ms)));
  runner.every('log writer', { on: 'every-node', withOldCatalog: 'run', pauseMs }, () => tendLog(audit, options));
  return {
    url: server.url,
    log,
    audit,
    s3Audit,
    metrics,
    readiness,
    traffic,
    teams,
    runner,
    failingJobs,
    systemDisk,
    record: (request) => {
      count(request);
      traffic.add(request);
      teams.add(request);
      countSts(request);
      countLocked(request);
      logRequest(log, request);
      noteRequest(s3Audit, request);
    },
    waitFor: (reason, cause) => {
      if (reason !== undefined && reason !== readiness.startProblem) log.warn('The start is delayed.', { reason });
      readiness.startProblem = reason;
      readiness.isCatalogLocked = cause === 'locked';
    },
    show: (service, deps) => {
      shown = [service, deps];
    },
    showEdge: (read) => {
      statusAtEdge = read;
    },
    close: async () => {
      meters[Symbol.dispose]();
      await runner.stop();
      await server.close();
      await finishLog(audit, log, options);
    },
  };
}

export async function tendLog(
  output: LogOutput,
  { directory, systemDisk }: Pick<MonitoringOptions, 'directory' | 'systemDisk'>,
): Promise<void> {
  output.tick();
  if (!output.isAbandoned) return;
  // The catalog needs the rest of a disk that is nearly full.
  const state = (await systemDisk?.())?.state ?? 'ok';
  if (state === 'ok')
    await output.overflow(await freeBytesOfAuditFile(directory), (lines) => appendToAuditFile(directory, lines));
}

async function finishLog(output: LogOutput, log: Log, { clock, directory }: MonitoringOptions): Promise<void> {
  await settlesWithin(output.flush(), lastLinesMs, { clock });
  await output
    .saveUnread((lines) => appendToAuditFile(directory, lines))
    .catch((error: unknown) => log.error('Cannot save the unread lines of the audit log.', { error }));
}

/** Returns the function that updates the counter of dropped lines. */
function logMetrics(metrics: Metrics, output: LogOutput): () => void {
  const dropped = metrics.counter(
    'copyset_log_lines_dropped_total',
    'Log lines that were dropped because the reader was too slow.',
  );
  let counted = 0;
  return () => {
    dropped.add(output.droppedLines - counted);
    counted = output.droppedLines;
  };
}

const pauseMs = 1_000;

export type VolumeWatch = {
  readonly storage: Storage;
  /** The name of this node. Undefined for a store on one machine. */
  readonly node: string | undefined;
  readonly volumeMonitor: ServiceDependencies['volumeMonitor'];
  readonly metrics: Metrics;
  readonly runner: JobRunner;
  readonly clock: Clock;
};

/** Records the state of this process's volumes every second, for the metrics about failures. */
export function watchVolumes({ storage, node, volumeMonitor, metrics, runner, clock }: VolumeWatch): BackgroundJob {
  const history = new VolumeHistory(metrics);
  const round = async () => history.see(sightings(volumesOf(storage, node), volumeMonitor), clock.monotonicMs());
  return runner.every('volume watcher', { on: 'every-node', withOldCatalog: 'run', pauseMs }, round);
}

/** Returns the current state of each volume. A volume that an operator retired or drained does not count as failed. */
function sightings(
  volumes: ReturnType<typeof volumesOf>,
  volumeMonitor: ServiceDependencies['volumeMonitor'],
): readonly Sighting[] {
  return volumes.flatMap(({ entry: { id, state } }): readonly Sighting[] => {
    const health = volumeMonitor.healthOf(id).state;
    if (state === 'lost' || health === 'lost' || health === 'retired') return [{ id, state: 'lost' }];
    return state === 'retired' ? [] : [{ id, state: health === 'ok' ? 'up' : 'down' }];
  });
}
