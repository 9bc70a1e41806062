/** Starts a server: its monitoring, its store, its features and its listeners. They stop in the reverse order. */

import { hostname } from 'node:os';
import { startLocalAdmin } from '../api/admin/http/server.ts';
import { parseLifecycleRules } from '../api/s3/lifecycle.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { systemClock } from '../base/clock.ts';
import { isCopysetError } from '../base/errors.ts';
import { isWildcard } from '../base/net/own-address.ts';
import { silentLog } from '../base/observe/log.ts';
import { version } from '../base/version.ts';
import { type BackendSettings, backendOf } from '../clients/balancer/backend.ts';
import { startCatalogCopies } from '../features/backup/catalog-copy/start.ts';
import { comparedBackupKey, startBackups } from '../features/backup/start.ts';
import { findCheckpointsUsing } from '../features/checkpoints/fork-users.ts';
import { startCheckpoints } from '../features/checkpoints/start.ts';
import { createEdges, reportEdges } from '../features/edge/site/start.ts';
import { startEvents } from '../features/events/start.ts';
import { startForks } from '../features/forks/start.ts';
import { startHub } from '../features/hub/start.ts';
import { startHubCleanup } from '../features/hub/start-cleanup.ts';
import { type SharedListener, startSitesFeature } from '../features/sites/start.ts';
import { startTargets } from '../features/targets/start.ts';
import { joinServices } from '../store/admin/feature.ts';
import type { ServiceDependencies } from '../store/admin/service-dependencies.ts';
import type { Cluster } from '../store/cluster/cluster.ts';
import { BlockThreads } from '../store/rpc/blocks/block-threads.ts';
import { lockDirectory, openStore, type StoreEnvironment } from '../store/runtime/open-store.ts';
import { RunningStore } from '../store/runtime/running-store.ts';
import { connectCatalogLog } from './connect-catalog-log.ts';
import { consoleAddressOf, consoleService, consoleUrlOf } from './connect-console.ts';
import { createBuckets } from './create-buckets.ts';
import { availableMemory } from './memory-shares.ts';
import { startMonitoring, watchVolumes } from './monitoring/monitoring.ts';
import { writeProblem } from './monitoring/serve-observability.ts';
import { storeMetrics } from './monitoring/status-metrics.ts';
import { comparedSettings } from './options/site-settings.ts';
import { ProcessState } from './process-state.ts';
import { reportReadiness } from './report-readiness.ts';
import type { ListenAddress, RunningServer, ServerOptions } from './running-server.ts';
import { serveAdmin } from './serve-admin.ts';
import { serveS3, threadsFor } from './serve-s3.ts';
import { servicesOf } from './services.ts';
import { urlOf } from './url.ts';
import { reportWellKnownKey } from './well-known-key.ts';

/**
 * Starts a server. If the catalog's database turns out to be damaged, it is set aside, and a second attempt rebuilds
 * it. The signal cancels the start, even while it waits for journals.
 */
export async function startServer(options: ServerOptions, call: CallOptions = {}): Promise<RunningServer> {
  try {
    return await start(options, call);
  } catch (error) {
    if (!isCopysetError(error, 'catalog.damaged')) throw error;
    return start(options, call);
  }
}

async function start(options: ServerOptions, call: CallOptions): Promise<RunningServer> {
  const stack = new AsyncDisposableStack();
  try {
    return await startInto(stack, options, call);
  } catch (error) {
    await stack.disposeAsync();
    throw error;
  }
}

async function startInto(
  stack: AsyncDisposableStack,
  options: ServerOptions,
  call: CallOptions,
): Promise<RunningServer> {
  const startedAtMs = systemClock.wallMs();
  const { opened, etcd, monitoring, shares, blockThreads } = await openMonitored(stack, options, call);
  const { catalog, dataKey, history } = opened;
  const { audit, metrics } = monitoring;
  const webhooks = options.webhooks?.map(({ name }) => name);
  const store = await RunningStore.start(stack, opened, { ...options, webhooks }, call);
  const { storage, cluster, account, losses } = store;
  const { volumeMonitor, runner } = store;
  storeMetrics(metrics, storage, cluster?.name);
  stack.use(watchVolumes({ volumeMonitor, storage, node: cluster?.name, metrics, runner, clock: systemClock }));
  const host = store.hostFeatures(options, audit);
  const catalogCopies = await startCatalogCopies(host, { history, etcd });
  const isSpaceNeeded = () => store.isSpaceNeeded;
  const isCatalogReadOnly = () => catalog.readOnlyIssue()?.code === 'catalog.read_only';
  const canWrite = () => writeProblem(storage) === undefined;
  const sitesHost = {
    ...host,
    losses,
    isSpaceNeeded,
    isCatalogReadOnly,
    canWrite,
    blockThreads,
    blockAnswerBytes: shares.blockAnswerBytes,
  };
  const edgesAt = (listener: SharedListener) => createEdges(host, listener);
  const { sites, others: edges, ...replication } = await startSitesFeature(sitesHost, edgesAt, call);
  store.startLifecycle();
  startHubCleanup(host, servicesOf({ storage, sites }).store);
  const backups = await startBackups({ ...host, addBucket: sites.replication.addBucket }, call);
  const events = await startEvents(host);
  const { mirror, ...hub } = await startHub(host, servicesOf({ storage, sites }).store);
  await createBuckets(host, sites.replication);
  const console = consoleAddressOf(options);
  const s3 = await serveS3({
    account: account.current,
    dataKey,
    storage,
    monitoring,
    blockThreads,
    sites,
    edges,
    mirror,
    limits: shares.s3Api,
    console,
    options,
  });
  account.onSwitch((next) => s3.setAccount(next));
  stack.defer(() => s3.drain(options.drainTimeoutMs));
  const { endpoint, backend } = await announce({ cluster, address: s3.address, metricsUrl: monitoring.url }, options);
  store.warnAboutConfiguration();
  const adminUrl = () => admin;
  const keyShares = store.keepRootKey(host);
  const targets = startTargets(host, sites.attachments);
  const { siteKey, rivals } = store.watchSite(host);
  // `status` lists the issues of the features in this order. A feature that is started here stops before the S3 API.
  const features = [
    replication,
    reportEdges(edges),
    backups,
    events,
    hub,
    catalogCopies,
    targets,
    siteKey,
    reportWellKnownKey(host),
    keyShares,
    rivals,
    startCheckpoints(host),
    startForks(host, {
      store: servicesOf({ storage, sites }).store,
      sites: sites.replication,
      findCheckpoints: (forkId, options) => findCheckpointsUsing(storage.context, forkId, options),
    }),
    ...store.watchBuckets(host),
  ] as const;
  const serviceDeps: ServiceDependencies = {
    ...(await store.startAdministration(host)),
    failingJobs: monitoring.failingJobs,
    systemDisk: monitoring.systemDisk,
    auditTrouble: () => audit.trouble,
    console: consoleService({ account, dataKey, traffic: monitoring.traffic, node: cluster?.name, adminUrl, options }),
    signOn: options.signOn,
    kubernetes: options.kubernetes,
    settings: options.siteSettings && {
      ...comparedSettings({ ...options.siteSettings, replicas: store.comparedCopies }),
      ...comparedBackupKey(options),
    },
    hasPeers: options.peerSettings !== undefined,
    memory: () => ({
      availableBytes: availableMemory(),
      budgetBytes: options.memoryBytes,
      threads: threadsFor(options),
    }),
    keyShares,
    teamUsage: () => monitoring.teams.lastMinute(),
    identity: {
      storeId: opened.store.id,
      version,
      startedAtMs,
      metrics: monitoring.url,
      backend,
    },
    endpoint: () => endpoint,
    front: () => s3.status(),
    serving: () => (monitoring.readiness.isDraining ? 'draining' : 'serving'),
    store: servicesOf({ storage, sites }).store,
    group: sites.group,
    parseLifecycleRules,
    mirroredBucket: mirror?.settings.bucket,
    features,
  };
  const { service, withAdvice } = store.adminService(serviceDeps, joinServices(features));
  const admin = await serveAdmin(stack, {
    service: withAdvice,
    account,
    dataKey,
    storage,
    sites,
    monitoring,
    endpoint,
    consoleAddress: console,
    options,
  });
  store.admitNodes();
  monitoring.show(service, serviceDeps);
  reportReadiness({
    readiness: monitoring.readiness,
    cluster,
    managed: options.managed,
    group: sites.group,
    replication: sites.replication,
    catalog,
    storage,
    s3,
  });
  return {
    endpoint,
    node: cluster?.name,
    admin,
    console: consoleUrlOf(admin, options),
    metrics: monitoring.url,
    get accessKeyId() {
      return account.current.key.accessKeyId;
    },
    get secretAccessKey() {
      return account.current.key.secretAccessKey;
    },
    volumes: store.reachableVolumes,
    service,
    failed: catalog.failed,
    drain: async () => {
      monitoring.readiness.drain();
      await stack.disposeAsync();
    },
  };
}

/** Opens the store. Log and metrics start after the data directory is locked. */
async function openMonitored(stack: AsyncDisposableStack, options: ServerOptions, call: CallOptions) {
  const locked = await lockDirectory(stack, options);
  const { metricsListen, logLevel, logFields, auditWrites } = options;
  const monitoring = await startMonitoring({
    listen: metricsListen,
    logLevel,
    logFields,
    auditWrites,
    directory: options.directory,
    logTo: options.logTo ?? process.stderr,
    outerRunner: options.outerRunner,
    systemDisk: locked.systemDisk,
    clock: systemClock,
  });
  stack.defer(() => monitoring.close());
  const { log, audit, metrics, runner, readiness } = monitoring;
  const { shares, memory, store: lasting } = options.processState ?? new ProcessState(options);
  const blockThreads = new BlockThreads();
  const environment: StoreEnvironment = {
    locked,
    lasting,
    log,
    metrics,
    runner,
    version,
    blockMemory: memory,
    shares,
    blockThreads,
    readiness,
    onWaiting: monitoring.waitFor,
    // The log has the reason for the delay already.
    serveLocally: (service) => startLocalAdmin({ service, directory: options.directory, log: silentLog, audit }),
  };
  const opened = await openStore(stack, options, environment, call);
  const { catalog, etcd } = connectCatalogLog(opened.catalog, options.managed);
  return { opened: { ...opened, catalog }, etcd, monitoring, shares, blockThreads };
}

type Announced = {
  readonly cluster: Cluster | undefined;
  readonly address: ListenAddress;
  readonly metricsUrl: string;
};

/** Tells the other nodes, and through them the load balancers, where the S3 API listens. */
async function announce(
  { cluster, address, metricsUrl }: Announced,
  options: BackendSettings & Pick<ServerOptions, 'tls'>,
) {
  const scheme = options.tls === undefined ? 'http' : 'https';
  const endpoint = urlOf(address, scheme);
  const backend = backendOf(options, { endpoint, metrics: metricsUrl, nodeAddress: cluster?.address });
  const named = isWildcard(address.host) ? urlOf({ ...address, host: hostname() }, scheme) : endpoint;
  await cluster?.beginServing(named, backend);
  return { endpoint, backend };
}
