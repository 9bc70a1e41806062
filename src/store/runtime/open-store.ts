/**
 * Opens a store: alone, as a node of a site, or as a node that runs its own etcd. A process calls `lockDirectory`,
 * starts its log, and calls `openStore`. running-store.ts continues from there.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { steadyClock, systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import type { BlockMemory } from '../../base/memory/block-memory.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import { identifyHolder } from '../../base/os/lock-holder.ts';
import { systemRandom } from '../../base/random.ts';
import { countDevNodes, countDevSites } from '../../contracts/admin/dev-site.ts';
import { isEdgeDirectory } from '../../contracts/admin/edge-directory.ts';
import type { InitialVolumes } from '../../contracts/options/initial-volumes.ts';
import type { AccessKey } from '../access/credentials.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { NodeOptions, NodeSettings } from '../cluster/open-node.ts';
import { openNode } from '../cluster/open-node.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { CatalogHistory } from '../maintenance/catalog-history.ts';
import { DiskErrors } from '../maintenance/disk-errors.ts';
import { withFormerSettings } from '../managed-etcd/former-node.ts';
import type { ManagedNode } from '../managed-etcd/managed-node.ts';
import { openManagedStore } from '../managed-etcd/open-store.ts';
import type { BlockThreads } from '../rpc/blocks/block-threads.ts';
import type { OnWaiting } from '../startup/catalog/earlier-format.ts';
import { makeDirectory } from '../startup/directory/make-directory.ts';
import type { DirectoryOptions } from '../startup/directory/open-directory.ts';
import { refuseOtherFormat } from '../startup/directory/open-directory.ts';
import { beginRun, endRun } from '../startup/directory/run.ts';
import { hasStoreFile } from '../startup/directory/store-file.ts';
import type { SystemDiskGauge } from '../startup/directory/system-disk.ts';
import { systemDiskGauge } from '../startup/directory/system-disk.ts';
import { openLocalStore } from '../startup/local-store.ts';
import { Notices } from '../startup/notices.ts';
import type { OpenStore } from '../startup/prepare-store.ts';
import { KeptVolumes } from '../startup/volumes/kept-volumes.ts';
import { VolumeClaims } from '../startup/volumes/volume-claims.ts';
import type { KeySettings } from './key-sources.ts';
import { volumeMeter } from './metered.ts';
import type { StartupReporter } from './missing-catalog.ts';
import { explainWhileWaiting } from './missing-catalog.ts';

export type StoreOptions = NodeSettings &
  KeySettings & {
    /** Absolute path of the data directory. */
    readonly directory: string;
    /** The URL of PostgreSQL or etcd. If undefined, the catalog is in SQLite with journals. */
    readonly catalog: string | undefined;
    /** Set if `catalog` is `managed`. It comes from `startManagedNode`, and outlives this store. */
    readonly managed?: ManagedNode | undefined;
    /** URLs of cache tiers on other servers, in the order in which they are asked. */
    readonly cache: readonly string[];
    readonly verifyReads: 'window' | 'always';
    /** Whether data is fetched ahead of sequential reads. */
    readonly readAhead: 'on' | 'off';
    /** The volumes to create at the first start. Later starts do not create volumes. */
    readonly volumes: InitialVolumes;
    /** By default, the key is created at the first start and stored in the data directory. */
    readonly rootKey?: AccessKey | undefined;
    /** The directory that `rootKey` was read from, if it is not configured. A replacement is stored there. */
    readonly rootKeyDirectory?: string | undefined;
    /**
     * The number of copies (M), fixed at the first start. The default is 3, or the number of volumes if that is
     * smaller.
     */
    readonly copies: number | undefined;
    readonly blockBytes: number;
    readonly scrubPeriodMs: number;
    /** The pause between two garbage collections while all volumes have space. */
    readonly collectPeriodMs: number;
    /** How long deleted data stays readable for downloads that have begun. */
    readonly keepDeletedMs?: number | undefined;
    /** A volume that is offline for this long is replaced. */
    readonly lostAfterMs: number;
    /**
     * How long a disk or node must stay slow to be reported, and the least time between two incidents of disk errors.
     */
    readonly warnAfterMs: number;
    /** Whether a disk whose errors keep growing is drained. */
    readonly autoDrain: 'on' | 'off';
    /** The most bytes per second that repair writes to one volume. */
    readonly repairRate?: number | undefined;
  };

/** What a process keeps when it restarts its store, for example after its node was expelled. */
export class LastingState {
  /** Undefined unless `keepVolumes` was called. */
  volumes: KeptVolumes | undefined;
  #lapses = 0;

  /** After `stopping` has aborted, the store closes its volumes, before it gives up its lease and its directory. */
  keepVolumes(stack: AsyncDisposableStack, stopping: AbortSignal): void {
    const volumes = new KeptVolumes();
    stopping.addEventListener('abort', () => void volumes.dropAll());
    stack.defer(() => volumes.dropAll());
    this.volumes = volumes;
  }

  /** Returns the function that counts a lapse. The count goes on, because the worst lapses end with a restart. */
  lapseCounter(metrics: Metrics): () => void {
    const counter = metrics.counter('copyset_lease_lapses_total', 'Times that this node renewed its lease too late.');
    counter.add(this.#lapses);
    return () => {
      this.#lapses += 1;
      counter.add();
    };
  }
}

export type LockedDirectory = Pick<DirectoryOptions, 'home' | 'run'> & { readonly systemDisk: SystemDiskGauge };

/** Creates the data directory if it is missing, and keeps other processes out until `stack` is closed. */
export async function lockDirectory(stack: AsyncDisposableStack, options: StoreOptions): Promise<LockedDirectory> {
  checkVolumeCount(options);
  refuseDevSite(options);
  await refuseOtherFormat(options.directory);
  await makeDirectory(options.directory);
  const home = openOsDisk(options.directory);
  const lock = await home.lock('lock');
  stack.defer(() => endRun(home, lock));
  const run = await beginRun(home, systemRandom);
  return { home, run, systemDisk: options.managed?.member.systemDisk ?? systemDiskGauge(options.directory) };
}

/** Rejects a new store that would have too few volumes for its copies. In a site, other nodes may have them. */
function checkVolumeCount({ directory, volumes, copies, catalog }: StoreOptions): void {
  if (catalog !== undefined) return;
  if (volumes === 0) throw new CopysetError('request.invalid', 'only a node of a site can do without volumes');
  const count = typeof volumes === 'number' ? volumes : volumes.length;
  if (copies === undefined || copies <= count || hasStoreFile(directory)) return;
  throw new CopysetError('request.invalid', `${copies} copies need at least ${copies} volumes, not ${count}`);
}

/** A single server would create a second, empty store next to the nodes, the sites or the edge. */
function refuseDevSite({ directory }: StoreOptions): void {
  if (isEdgeDirectory(directory))
    throw new CopysetError('request.invalid', `${directory} belongs to an edge. Start it with \`copyset edge serve\``);
  if (countDevNodes(directory) + countDevSites(directory) === 0) return;
  const content = countDevSites(directory) > 0 ? 'the sites of a development group' : 'the nodes of a development site';
  const advice = 'Start it with `copyset dev`, or choose another directory';
  throw new CopysetError('request.invalid', `${directory} has ${content}. ${advice}`);
}

/** What the process lends to its store. */
export type StoreEnvironment = StartupReporter & {
  readonly locked: LockedDirectory;
  readonly lasting: LastingState;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly runner: JobRunner;
  readonly version: string;
  readonly blockMemory: BlockMemory;
  /** The memory for bodies, for the calls of other nodes, and for the cache of small blocks. */
  readonly shares: Readonly<Record<'bodyBytes' | 'incomingBytes' | 'tierBytes', number>>;
  readonly blockThreads: BlockThreads;
  /** Called with the reason why the start is delayed, and with undefined when it no longer is. */
  readonly onWaiting: OnWaiting;
};

/** A store whose catalog answers. It serves nothing yet, and runs no maintenance. */
export type OpenedStore = OpenStore & {
  readonly environment: StoreEnvironment;
  readonly clock: Clock;
  readonly notices: Notices;
  readonly diskErrors: DiskErrors;
  readonly history: CatalogHistory;
  readonly claims: VolumeClaims;
  readonly jobs: Jobs;
  /** Undefined for a store on one machine. */
  readonly cluster?: Cluster;
};

/** Opens the volumes and the catalog, and waits for those that are away. `stack` closes them. */
export async function openStore(
  stack: AsyncDisposableStack,
  options: StoreOptions & Pick<NodeOptions, 'listen' | 'tls'>,
  environment: StoreEnvironment,
  call: CallOptions,
): Promise<OpenedStore> {
  const { log, metrics, runner, lasting, version, blockMemory: memory, blockThreads, onWaiting } = environment;
  const { home, run } = environment.locked;
  const clock = steadyClock(systemClock);
  const diskErrors = new DiskErrors(clock, options.warnAfterMs);
  const measure = volumeMeter(metrics, systemClock);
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
  const { incomingBytes } = environment.shares;
  const calls = metrics.counter('copyset_node_calls_total', 'Calls that other nodes made to this one.');
  const countLapse = lasting.lapseCounter(metrics);
  const node = { ...options, own, blockThreads, version, runner, incomingBytes, calls, countLapse, onWaiting };
  const opened = await (url === undefined
    ? openLocalStore(stack, { ...options, own, jobs, onWaiting }, call)
    : managed === undefined
      ? openNode(stack, await withFormerSettings({ ...node, url }), call)
      : explainWhileWaiting(managed, environment, () => openManagedStore(stack, { ...node, url, managed }, call)));
  return { environment, clock, notices, diskErrors, history, claims, jobs, ...opened };
}
