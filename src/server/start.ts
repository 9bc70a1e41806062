import { hostname } from 'node:os';
import { parseLifecycleRules } from '../api/s3/lifecycle.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { type Clock, steadyClock, systemClock } from '../base/clock.ts';
import { pathsOf, placesOf } from '../base/config/initial-volumes.ts';
import { comparedSettings } from '../base/config/site-settings.ts';
import { CopysetError, isCopysetError } from '../base/errors.ts';
import { type JobControl, Jobs } from '../base/jobs/jobs.ts';
import type { JobRunner } from '../base/jobs/runner.ts';
import type { BlockMemory } from '../base/memory/block-memory.ts';
import { isWildcard } from '../base/net/own-address.ts';
import { systemRandom } from '../base/random.ts';
import { version } from '../base/version.ts';
import { type BackendSettings, backendOf } from '../clients/balancer/backend.ts';
import type { AdminService } from '../contracts/admin/contract.ts';
import { countDevNodes, countDevSites } from '../contracts/admin/dev-site.ts';
import { isEdgeDirectory } from '../contracts/admin/edge-directory.ts';
import { isUrl } from '../contracts/storage/volume-location.ts';
import type { OwnEtcd } from '../features/backup/catalog-copy/keep-log.ts';
import { startCatalogCopies } from '../features/backup/catalog-copy/start.ts';
import { comparedBackupKey, startBackups } from '../features/backup/start.ts';
import { startCheckpoints } from '../features/checkpoints/start.ts';
import { createEdges, reportEdges } from '../features/edge/site/start.ts';
import { startEvents } from '../features/events/start.ts';
import { startHub } from '../features/hub/start.ts';
import { startHubCleanup } from '../features/hub/start-cleanup.ts';
import { type SharedListener, startSitesFeature } from '../features/sites/start.ts';
import { startTargets } from '../features/targets/start.ts';
import { createAdminService } from '../store/admin/admin-service.ts';
import { startMoreCopies } from '../store/admin/buckets/more-copies.ts';
import { type Host, joinServices } from '../store/admin/feature.ts';
import type { ServiceParts } from '../store/admin/service-parts.ts';
import { reportPublicAcls } from '../store/admin/status/public-acls.ts';
import type { CacheTier } from '../store/cache/cache-tier.ts';
import { MemoryCache } from '../store/cache/memory-cache.ts';
import { continueStamps } from '../store/catalog/stamps.ts';
import type { Cluster } from '../store/cluster/cluster.ts';
import { openNode } from '../store/cluster/open-node.ts';
import { openOsDisk } from '../store/disk/os/os-disk.ts';
import { type BackgroundJobs, startBackgroundJobs } from '../store/maintenance/background-jobs.ts';
import { CatalogHistory } from '../store/maintenance/catalog-history.ts';
import { DiskErrors } from '../store/maintenance/disk-errors.ts';
import { allDuties, type Duties } from '../store/maintenance/duties.ts';
import { type EarlyWarningJobs, startEarlyWarnings } from '../store/maintenance/early-warnings.ts';
import { startLifecycle } from '../store/maintenance/lifecycle.ts';
import { LossSearch } from '../store/maintenance/loss-search.ts';
import type { StoreDate } from '../store/maintenance/store-date.ts';
import { refreshSiteFile } from '../store/managed-etcd/follow-site.ts';
import { withFormerSettings } from '../store/managed-etcd/former-node.ts';
import { openManagedStore } from '../store/managed-etcd/open-store.ts';
import { BlockThreads } from '../store/rpc/blocks/block-threads.ts';
import { openAccount, rootKeySaver } from '../store/runtime/account.ts';
import { RootKeyKeeper } from '../store/runtime/keep-root-key.ts';
import { connectKeys } from '../store/runtime/key-sources.ts';
import { connectAdmission, reportSiteKey } from '../store/runtime/managed-reports.ts';
import { meteredKv, volumeMeter } from '../store/runtime/metered.ts';
import { explainInStatus, explainWhileOpening, explainWhileWaiting } from '../store/runtime/missing-catalog.ts';
import { startDate } from '../store/runtime/start-date.ts';
import { bucketDefaultsOf, lastingCopies } from '../store/startup/bucket-defaults.ts';
import { observeTiers, openCacheTiers, readCounter } from '../store/startup/cache-tiers.ts';
import { identifyHolder } from '../store/startup/directory/holder.ts';
import { makeDirectory } from '../store/startup/directory/make-directory.ts';
import { refuseOtherFormat } from '../store/startup/directory/open-directory.ts';
import { beginRun, endRun } from '../store/startup/directory/run.ts';
import { hasStoreFile } from '../store/startup/directory/store-file.ts';
import { systemDiskGauge } from '../store/startup/directory/system-disk.ts';
import { openLocalStore } from '../store/startup/local-store.ts';
import { Notices } from '../store/startup/notices.ts';
import { loadRegistry, type OpenStore } from '../store/startup/prepare-store.ts';
import { assembleStorage, type Storage } from '../store/startup/storage.ts';
import { VolumeClaims } from '../store/startup/volumes/volume-claims.ts';
import { connectCatalogLog } from './connect-catalog-log.ts';
import { consoleAddressOf, consoleService, consoleUrlOf } from './connect-console.ts';
import { createBuckets } from './create-buckets.ts';
import { LastingParts } from './lasting-parts.ts';
import { availableMemory, type MemoryShares } from './memory-shares.ts';
import { fillCounter, lentCounter } from './monitoring/data-path-metrics.ts';
import { type Monitoring, startMonitoring, watchVolumes } from './monitoring/monitoring.ts';
import { writeProblem } from './monitoring/serve-observability.ts';
import { storeMetrics } from './monitoring/status-metrics.ts';
import { reportReadiness } from './report-readiness.ts';
import { reportRivals } from './report-rivals.ts';
import type { ListenAddress, RunningServer, ServerOptions } from './running-server.ts';
import { serveAdmin } from './serve-admin.ts';
import { serveS3, threadsFor } from './serve-s3.ts';
import { servicesOf } from './services.ts';
import { urlOf } from './url.ts';
import { reportWellKnownKey } from './well-known-key.ts';

/** With `--verify-reads window`, data that was verified is not verified again for this long. */
const verifiedForMs = 10 * 60_000;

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

type Opened = OpenStore & {
  readonly clock: Clock;
  readonly monitoring: Monitoring;
  readonly notices: Notices;
  readonly diskErrors: DiskErrors;
  readonly history: CatalogHistory;
  readonly claims: VolumeClaims;
  readonly jobs: Jobs;
  readonly shares: MemoryShares;
  readonly memory: BlockMemory;
  readonly blockThreads: BlockThreads;
  readonly etcd: OwnEtcd | undefined;
  /** Undefined for a store on one machine. */
  readonly cluster?: Cluster;
};

type Started = {
  readonly storage: Storage;
  readonly tiers: readonly CacheTier[];
  readonly background: BackgroundJobs;
  readonly warnings: EarlyWarningJobs;
  readonly duties: Duties;
  readonly runner: JobRunner;
  readonly date: StoreDate;
};

async function startInto(
  stack: AsyncDisposableStack,
  options: ServerOptions,
  call: CallOptions,
): Promise<RunningServer> {
  checkVolumeCount(options);
  refuseDevSite(options);
  const startedAtMs = systemClock.wallMs();
  const opened = await openStore(stack, options, call);
  const { store, directory, catalog, dataKey, cluster, monitoring, history, jobs, shares, blockThreads } = opened;
  const { log, audit, metrics } = monitoring;
  const started = await startStorage(stack, opened, options, call);
  const { storage, tiers, background, warnings, duties, runner, date } = started;
  const account = openAccount(opened, options);
  const host: Host<ServerOptions> = {
    options,
    stack,
    storage,
    store,
    dataKey,
    account,
    jobs,
    duties,
    runner: stack.use(runner.group()),
    cluster,
    log,
    audit,
    metrics,
  };
  const catalogCopies = await startCatalogCopies(host, opened);
  const isSpaceNeeded = () => background.collection.isSpaceNeeded;
  const isCatalogReadOnly = () => catalog.readOnlyIssue()?.code === 'catalog.read_only';
  const canWrite = () => writeProblem(storage) === undefined;
  const losses = new LossSearch(storage, jobs, cluster?.findGarbage);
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
  stack.use(startLifecycle({ storage, runner, date, log, metrics }));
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
  warnAboutConfiguration({ dataKey, directory, storage, log }, options);
  const adminUrl = () => admin;
  const keyShares = new RootKeyKeeper(host, directory);
  // `status` lists the issues of the features in this order. A feature that is started here stops before the S3 API.
  const features = [
    replication,
    reportEdges(edges),
    backups,
    events,
    hub,
    catalogCopies,
    startTargets(host, sites.attachments),
    reportSiteKey(host),
    reportWellKnownKey(host),
    keyShares,
    reportRivals(host),
    startCheckpoints(host),
    startMoreCopies(host),
    reportPublicAcls(host),
  ] as const;
  const serviceParts: ServiceParts = {
    storage,
    tiers,
    dataKey,
    jobs,
    catalog,
    cluster,
    ...maintenanceParts(background),
    losses,
    observations: () => warnings.observations(),
    failingJobs: monitoring.failingJobs,
    systemDisk: monitoring.systemDisk,
    auditTrouble: () => audit.trouble,
    voters: await startVoters(host),
    console: consoleService({ account, dataKey, traffic: monitoring.traffic, node: cluster?.name, adminUrl, options }),
    signOn: options.signOn,
    kubernetes: options.kubernetes,
    settings: options.siteSettings && {
      // A node that repeats the store's number agrees with one that does not set the option.
      ...comparedSettings({ ...options.siteSettings, replicas: options.copies ?? lastingCopies(store) }),
      ...comparedBackupKey(options),
    },
    hasPeers: options.peerSettings !== undefined,
    memory: () => ({
      availableBytes: availableMemory(),
      budgetBytes: options.memoryBytes,
      threads: threadsFor(options),
    }),
    history,
    date,
    directory,
    account: () => account.current,
    saveRootKey: rootKeySaver(options),
    keyShares,
    repairRate: options.repairRate,
    teamUsage: () => monitoring.teams.lastMinute(),
    admittedNodes: () => options.managed?.file.record.nodes ?? [],
    refreshAdmittedNodes: async (each) => options.managed && refreshSiteFile(options.managed, each),
    identity: { storeId: store.id, version, startedAtMs, metrics: monitoring.url, backend },
    endpoint: () => endpoint,
    front: () => s3.status(),
    serving: () => (monitoring.readiness.isDraining ? 'draining' : 'serving'),
    store: servicesOf({ storage, sites }).store,
    group: sites.group,
    parseLifecycleRules,
    mirroredBucket: mirror?.settings.bucket,
    features,
  };
  const service: AdminService = { ...createAdminService(serviceParts), ...joinServices(features) };
  const admin = await serveAdmin(stack, {
    service: explainInStatus(options.managed, service),
    account,
    dataKey,
    storage,
    sites,
    monitoring,
    endpoint,
    consoleAddress: console,
    options,
  });
  connectAdmission(host);
  monitoring.show(service, serviceParts);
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
    volumes: reachableVolumes(storage, cluster),
    service,
    failed: catalog.failed,
    drain: async () => {
      monitoring.readiness.drain();
      await stack.disposeAsync();
    },
  };
}

/** The code for managed etcd is loaded on demand, because its libraries delay the start. */
async function startVoters({ stack, options: { managed: node }, cluster, storage, runner }: Host<ServerOptions>) {
  if (node === undefined || cluster === undefined) return undefined;
  const { SiteVoters } = await import('../store/managed-etcd/members/site-voters.ts');
  return new SiteVoters(stack, { node, cluster, storage, runner });
}

function reachableVolumes({ registry }: Storage, cluster: Cluster | undefined): RunningServer['volumes'] {
  return registry
    .all()
    .flatMap(({ entry: { id, path }, node }) => (node === cluster?.name || isUrl(path) ? { id, path } : []));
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

/** Returns the parts of the admin service that come from the store's background jobs. */
function maintenanceParts(background: BackgroundJobs) {
  const { volumeMonitor, positions, adopt, remove, compareVolumes } = background;
  return {
    volumeMonitor,
    positions,
    adopt,
    remove,
    compareVolumes,
    garbageObstacle: () => background.collection.obstacle,
    wakeRepair: () => background.wakeRepair(),
    maintainJournals: background.maintainJournals,
    catalogScrubber: background.catalogScrubber,
    scrubJournals: (job: JobControl) => background.scrubJournals(job),
  };
}

/** Configured volumes are never added automatically after the first start, because adding a volume moves data. */
function warnAboutConfiguration(
  { dataKey, directory, storage, log }: Pick<OpenStore, 'dataKey' | 'directory'> & Pick<Host, 'storage' | 'log'>,
  options: Pick<ServerOptions, 'volumes'>,
) {
  if (dataKey === undefined) {
    log.warn(
      'This root key is not the one that protects the other access keys, so they are refused. ' +
        'Start the store with the previous root key, or create them again.',
    );
  }
  const inEngines = storage.registry.all().flatMap(({ entry }) => (isUrl(entry.path) ? entry : []));
  for (const { path } of directory.local.filter(({ id }) => storage.registry.get(id) === undefined))
    log.warn('Volume was removed from the site. To use it again, run `copyset volume add`.', { path });
  const known = [...directory.known, ...inEngines].map(({ path }) => path);
  for (const path of pathsOf(options.volumes).filter((each) => !known.includes(each)))
    log.warn('Configured volume is not part of the store. Add it with `copyset volume add`.', { path });
}

/** Rejects a new store that would have too few volumes for its copies. In a site, other nodes may have them. */
function checkVolumeCount({ directory, volumes, copies, catalog }: ServerOptions): void {
  if (catalog !== undefined) return;
  if (volumes === 0) throw new CopysetError('request.invalid', 'only a node of a site can do without volumes');
  const count = typeof volumes === 'number' ? volumes : volumes.length;
  if (copies === undefined || copies <= count || hasStoreFile(directory)) return;
  throw new CopysetError('request.invalid', `${copies} copies need at least ${copies} volumes, not ${count}`);
}

/** A single server would create a second, empty store next to the nodes, the sites or the edge. */
function refuseDevSite({ directory }: ServerOptions): void {
  if (isEdgeDirectory(directory))
    throw new CopysetError('request.invalid', `${directory} belongs to an edge. Start it with \`copyset edge serve\``);
  if (countDevNodes(directory) + countDevSites(directory) === 0) return;
  const content = countDevSites(directory) > 0 ? 'the sites of a development group' : 'the nodes of a development site';
  const advice = 'Start it with `copyset dev`, or choose another directory';
  throw new CopysetError('request.invalid', `${directory} has ${content}. ${advice}`);
}

/** Opens the data directory, the volumes and the catalog. Log and metrics start after the directory is locked. */
async function openStore(stack: AsyncDisposableStack, options: ServerOptions, call: CallOptions): Promise<Opened> {
  await refuseOtherFormat(options.directory);
  await makeDirectory(options.directory);
  const home = openOsDisk(options.directory);
  const lock = await home.lock('lock');
  stack.defer(() => endRun(home, lock));
  const run = await beginRun(home, systemRandom);
  const { metricsListen, logLevel, logFields, auditWrites } = options;
  const monitoring = await startMonitoring({
    listen: metricsListen,
    logLevel,
    logFields,
    auditWrites,
    directory: options.directory,
    logTo: options.logTo ?? process.stderr,
    outerRunner: options.outerRunner,
    systemDisk: options.managed?.member.systemDisk ?? systemDiskGauge(options.directory),
    clock: systemClock,
  });
  stack.defer(() => monitoring.close());
  const { log, runner } = monitoring;
  const clock = steadyClock(systemClock);
  const { lasting = new LastingParts(options) } = options;
  const { shares, memory } = lasting;
  const diskErrors = new DiskErrors(clock, options.warnAfterMs);
  const measure = volumeMeter(monitoring.metrics, systemClock);
  const history = new CatalogHistory({ clock: systemClock, random: systemRandom, log, runner });
  const meter: typeof measure = (volume) => history.watch(diskErrors.watch(measure(volume)));
  const holder = await identifyHolder(options.directory);
  const claims = new VolumeClaims({ clock: systemClock, random: systemRandom, log, runner, holder });
  const shared = { clock, random: systemRandom, log, memory, run, claims, meter, kept: lasting.volumes };
  const notices = new Notices();
  const onDamage = notices.badCopy.bind(notices);
  const own = { home, path: options.directory, initialVolumes: options.volumes, onDamage, ...shared };
  const jobs = new Jobs(systemClock);
  const { catalog: url, managed } = options;
  const onWaiting = monitoring.waitFor;
  const { incomingBytes } = shares;
  const calls = monitoring.metrics.counter('copyset_node_calls_total', 'Calls that other nodes made to this one.');
  const countLapse = lasting.lapseCounter(monitoring.metrics);
  const blockThreads = new BlockThreads();
  const node = { ...options, own, blockThreads, version, runner, incomingBytes, calls, countLapse, onWaiting };
  const opened = await (url === undefined
    ? openLocalStore(stack, { ...options, own, jobs, onWaiting }, call)
    : managed === undefined
      ? openNode(stack, await withFormerSettings({ ...node, url }), call)
      : explainWhileWaiting(managed, monitoring, () => openManagedStore(stack, { ...node, url, managed }, call)));
  const parts = { clock, monitoring, notices, diskErrors, history, claims, jobs, shares, memory, blockThreads };
  return { ...parts, ...opened, ...connectCatalogLog(opened.catalog, managed) };
}

async function startStorage(
  stack: AsyncDisposableStack,
  opened: Omit<Opened, 'dataKey' | 'blockThreads'>,
  options: ServerOptions,
  { signal }: CallOptions,
): Promise<Started> {
  const { catalog, directory, jobs, notices, shares, store, monitoring, cluster, history, claims, diskErrors } = opened;
  const { log, metrics } = monitoring;
  const tiers = await startTiers(stack, { urls: options.cache, secret: opened.key.secretAccessKey, log, metrics });
  await history.start(catalog, { signal });
  stack.defer(() => history.stop());
  claims.start(catalog);
  stack.defer(() => claims.stop());
  const date = await startDate(
    stack,
    { kv: catalog.kv, clock: systemClock, log, runner: monitoring.runner, cluster },
    { signal },
  );
  const storage = assembleStorage({
    kv: catalog.kv,
    lastRoom: catalog.lastRoom,
    meter: (kv) => meteredKv(kv, metrics, systemClock),
    cluster,
    history,
    clock: opened.clock,
    stamps: await continueStamps(catalog.kv, date, { nodeNumber: cluster?.number, timer: systemClock }),
    raiseBarrier: cluster?.raiseBarrier,
    watchForLapse: cluster?.watchForLapse,
    keepDeletedMs: options.keepDeletedMs,
    random: systemRandom,
    cache: new MemoryCache({ capacityBytes: shares.tierBytes, metrics }),
    tiers,
    countRead: readCounter(metrics),
    countLent: lentCounter(metrics),
    countFilled: fillCounter(metrics),
    memoryBytes: shares.bodyBytes,
    blockMemory: opened.memory,
    keys: await connectKeys({ catalog, directory }, options),
    webhooks: options.webhooks?.map(({ name }) => name),
    readAhead: options.readAhead === 'on' ? { metrics } : undefined,
    verifiedForMs: options.verifyReads === 'always' ? 0 : verifiedForMs,
    ...bucketDefaultsOf(store, options),
    onBadCopy: (volume, address, error) => notices.badCopy({ volume, address, error }),
    onFailure: (volume, error) => notices.failedCall({ volume, error }),
  });
  stack.defer(() => storage.context.readAhead?.stop());
  const { scrubPeriodMs, collectPeriodMs, lostAfterMs, repairRate, warnAfterMs, autoDrain } = options;
  const duties =
    cluster === undefined
      ? allDuties
      : await explainWhileOpening({ directory, monitoring }, cluster.start(storage, { signal }));
  if (cluster === undefined) await loadRegistry(storage, directory);
  const facts = { isCoordinator: () => duties.isCoordinator(), isCatalogOld: () => history.isOld };
  const runner = monitoring.runner.group({ facts });
  const schedule = { scrubPeriodMs, collectPeriodMs, lostAfterMs, repairRate, places: placesOf(options.volumes) };
  const background = await startBackgroundJobs(
    { storage, jobs, catalog, directory, notices, log, metrics, duties, runner, ...schedule },
    { signal },
  );
  cluster?.serveVolumes(background.checkVolumes);
  stack.defer(() => jobs.stop());
  stack.defer(() => background.stop());
  const warnings = startEarlyWarnings({ storage, duties, runner, log, diskErrors, warnAfterMs, autoDrain });
  stack.defer(() => warnings.stop());
  const { node } = duties;
  storeMetrics(metrics, storage, node);
  const { volumeMonitor } = background;
  stack.use(watchVolumes({ volumeMonitor, storage, node, metrics, runner, clock: systemClock }));
  return { storage, tiers, background, warnings, duties, date, runner };
}

type TierParts = Pick<Monitoring, 'log' | 'metrics'> & { readonly urls: readonly string[]; readonly secret: string };

async function startTiers(stack: AsyncDisposableStack, { urls, secret, log, metrics }: TierParts) {
  const tiers = await openCacheTiers(urls, { clock: systemClock, log, secret });
  observeTiers(tiers, metrics);
  for (const tier of tiers) {
    stack.defer(() => tier.close());
    // Check the tier right away, so that a wrong address or password appears in the log.
    void tier.check();
  }
  return tiers;
}
