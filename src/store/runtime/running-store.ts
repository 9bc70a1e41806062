/**
 * A store that runs, and what a server can ask of it. The server starts its features and listeners between these
 * steps, so that everything stops in the reverse order.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import type { AuditLog } from '../../base/observe/audit.ts';
import type { AdminService } from '../../contracts/admin/contract.ts';
import { pathsOf } from '../../contracts/options/initial-volumes.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { ServerAccount } from '../access/credentials.ts';
import { createAdminService } from '../admin/admin-service.ts';
import { startMoreCopies } from '../admin/buckets/more-copies.ts';
import type { Feature, Host } from '../admin/feature.ts';
import type { ServiceDependencies } from '../admin/service-dependencies.ts';
import { reportPublicAcls } from '../admin/status/public-acls.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { disksByNode } from '../cluster/lost-nodes.ts';
import { startLifecycle } from '../maintenance/lifecycle.ts';
import { LossSearch } from '../maintenance/loss-search.ts';
import type { VolumeMonitor } from '../maintenance/volume-monitor.ts';
import { refreshSiteFile } from '../managed-etcd/follow-site.ts';
import { lastingCopies } from '../startup/bucket-defaults.ts';
import type { Storage } from '../startup/storage.ts';
import { openAccount, rootKeySaver } from './account.ts';
import { RootKeyKeeper } from './keep-root-key.ts';
import { reportRivals, reportSiteKey } from './managed-reports.ts';
import { explainInStatus } from './missing-catalog.ts';
import type { OpenedStore, StoreOptions } from './open-store.ts';
import type { StartedStorage, StartOptions } from './start-storage.ts';
import { startStorage } from './start-storage.ts';

export class RunningStore {
  readonly storage: Storage;
  /** Undefined for a store on one machine. */
  readonly cluster: Cluster | undefined;
  readonly account: ServerAccount;
  readonly losses: LossSearch;
  /** Its jobs know whether this node is the coordinator, and whether the catalog is an old copy. */
  readonly runner: JobRunner;
  readonly #stack: AsyncDisposableStack;
  readonly #options: StoreOptions;
  readonly #opened: OpenedStore;
  readonly #started: StartedStorage;

  /** Connects the object API to the volumes and the catalog, and starts the maintenance. `stack` stops it. */
  static async start(
    stack: AsyncDisposableStack,
    opened: OpenedStore,
    options: StartOptions,
    call: CallOptions,
  ): Promise<RunningStore> {
    return new RunningStore(stack, opened, options, await startStorage(stack, opened, options, call));
  }

  private constructor(
    stack: AsyncDisposableStack,
    opened: OpenedStore,
    options: StoreOptions,
    started: StartedStorage,
  ) {
    this.#stack = stack;
    this.#options = options;
    this.#opened = opened;
    this.#started = started;
    this.storage = started.storage;
    this.cluster = opened.cluster;
    this.runner = started.runner;
    this.account = openAccount(opened, options);
    this.losses = new LossSearch(started.storage, opened.jobs, opened.cluster?.findGarbage);
  }

  /** Whether the volumes are so full that garbage collection must free space. */
  get isSpaceNeeded(): boolean {
    return this.#started.background.collection.isSpaceNeeded;
  }

  /** The number of copies that nodes compare. It is undefined if the copies follow the failure domains. */
  get comparedCopies(): number | undefined {
    // A node that repeats the store's number agrees with one that does not set the option.
    return this.#options.copies ?? lastingCopies(this.#opened.store);
  }

  /** The volumes on this machine's disks, and those in storage engines. */
  get reachableVolumes(): { readonly id: string; readonly path: string }[] {
    return this.storage.registry
      .all()
      .flatMap(({ entry: { id, path }, node }) => (node === this.cluster?.name || isUrl(path) ? { id, path } : []));
  }

  get volumeMonitor(): VolumeMonitor {
    return this.#started.background.volumeMonitor;
  }

  /** Returns what the features get. Their jobs stop before everything that has started so far. */
  hostFeatures<Options extends StoreOptions>(options: Options, audit: AuditLog): Host<Options> {
    const { storage, account, cluster } = this;
    const {
      store,
      dataKey,
      jobs,
      environment: { log, metrics },
    } = this.#opened;
    const runner = this.#stack.use(this.runner.group());
    const { duties } = this.#started;
    return {
      options,
      stack: this.#stack,
      storage,
      store,
      dataKey,
      account,
      jobs,
      duties,
      runner,
      cluster,
      log,
      audit,
      metrics,
    };
  }

  /** Starts applying the lifecycle rules of the buckets. */
  startLifecycle(): void {
    const { log, metrics } = this.#opened.environment;
    const { storage, runner, date } = this.#started;
    this.#stack.use(startLifecycle({ storage, runner, date, log, metrics }));
  }

  /** Configured volumes are never added automatically after the first start, because adding a volume moves data. */
  warnAboutConfiguration(): void {
    const { storage } = this;
    const {
      dataKey,
      directory,
      environment: { log },
    } = this.#opened;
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
    for (const path of pathsOf(this.#options.volumes).filter((each) => !known.includes(each)))
      log.warn('Configured volume is not part of the store. Add it with `copyset volume add`.', { path });
  }

  /** Starts the job that keeps shares of the root key on the volumes. */
  keepRootKey(host: Host<StoreOptions>): Feature & KeyShares {
    return new RootKeyKeeper(host, this.#opened.directory);
  }

  /** Starts the search for a second site. Both reports are empty unless the site runs its own etcd. */
  watchSite(host: Host<StoreOptions>): Readonly<Record<'siteKey' | 'rivals', Feature>> {
    return { siteKey: reportSiteKey(host), rivals: reportRivals(host) };
  }

  /** Starts raising the copies of buckets when the disks allow more, and reports the buckets that honor public ACLs. */
  watchBuckets(host: Host<StoreOptions>): readonly [Feature, Feature] {
    return [startMoreCopies(host), reportPublicAcls(host)];
  }

  /** Starts managing the voters of the site's own etcd, and returns what the admin service needs from the store. */
  async startAdministration({ runner }: Host<StoreOptions>) {
    const { storage, cluster, losses } = this;
    const { dataKey, jobs, catalog, history, directory } = this.#opened;
    const { tiers, background, warnings, date } = this.#started;
    const { volumeMonitor, positions, adopt, remove, compareVolumes, maintainJournals, catalogScrubber } = background;
    const { managed, repairRate } = this.#options;
    return {
      storage,
      tiers,
      dataKey,
      jobs,
      catalog,
      cluster,
      losses,
      history,
      date,
      directory,
      repairRate,
      volumeMonitor,
      positions,
      adopt,
      remove,
      compareVolumes,
      maintainJournals,
      catalogScrubber,
      garbageObstacle: () => background.collection.obstacle,
      wakeRepair: () => background.wakeRepair(),
      scrubJournals: (job) => background.scrubJournals(job),
      observations: () => warnings.observations(),
      voters: await this.#startVoters(runner),
      account: () => this.account.current,
      saveRootKey: rootKeySaver(this.#options),
      admittedNodes: () => managed?.file.record.nodes ?? [],
      refreshAdmittedNodes: async (call) => managed && refreshSiteFile(managed, call),
    } satisfies Partial<ServiceDependencies>;
  }

  /** The code for managed etcd is loaded on demand, because its libraries delay the start. */
  async #startVoters(runner: JobRunner) {
    const { storage, cluster } = this;
    const node = this.#options.managed;
    if (node === undefined || cluster === undefined) return undefined;
    const { SiteVoters } = await import('../managed-etcd/members/site-voters.ts');
    return new SiteVoters(this.#stack, { node, cluster, storage, runner });
  }

  /** Returns the admin service of the store and its features. It says what to do if the catalog is missing. */
  adminService(deps: ServiceDependencies, ofFeatures: FeatureOperations) {
    const service: AdminService = { ...createAdminService(deps), ...ofFeatures };
    return { service, withAdvice: explainInStatus(this.#options.managed, service) };
  }

  /** Lets a node with managed etcd admit other nodes until the store stops. */
  admitNodes(): void {
    const { storage, account } = this;
    const { store } = this.#opened;
    const { managed } = this.#options;
    if (managed === undefined) return;
    const disks = () =>
      new Map(
        [...disksByNode(storage.registry)].map(([node, volumes]) => [node, volumes.map(({ entry }) => entry.id)]),
      );
    managed.store = { storeId: store.id, kv: storage.repair.kv, rootKey: () => account.current.key, disks };
    this.#stack.defer(() => {
      managed.store = undefined;
    });
  }
}

type KeyShares = NonNullable<ServiceDependencies['keyShares']>;

/** The operations of the admin API that the store does not implement itself. */
type FeatureOperations = Omit<AdminService, keyof ReturnType<typeof createAdminService>>;
