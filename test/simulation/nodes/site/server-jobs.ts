/**
 * The periodic jobs that server/start.ts adds to those that move data. With them, a simulated node asks as much of the
 * catalog and of the other nodes as a real one on PostgreSQL with default options.
 *
 * These are left out:
 *
 * - the claims on volumes, which a disk gets only when it is opened or closed;
 * - the cleanup of hubs, which first runs after ten minutes;
 * - backups and copies of the catalog, which do nothing with PostgreSQL and default options;
 * - scrapes of the metrics, and the keep-alive frames of connections.
 */
import { steadyClock } from '../../../../src/base/clock.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import type { JobRunner } from '../../../../src/base/jobs/runner.ts';
import type { Log } from '../../../../src/base/observe/log.ts';
import type { MetricRegistry } from '../../../../src/base/observe/metrics/registry.ts';
import type { Random } from '../../../../src/base/random.ts';
import { accountIdOf } from '../../../../src/contracts/storage/ids.ts';
import { startCheckpoints } from '../../../../src/features/checkpoints/start.ts';
import { Edges } from '../../../../src/features/edge/site/edges.ts';
import { Notifier } from '../../../../src/features/events/notifier.ts';
import { DifferenceSender } from '../../../../src/features/sites/blocks/differences/sender.ts';
import { startSites } from '../../../../src/features/sites/start.ts';
import { Targets } from '../../../../src/features/targets/targets.ts';
import { watchVolumes } from '../../../../src/server/monitoring/monitoring.ts';
import { storeMetrics } from '../../../../src/server/monitoring/status-metrics.ts';
import { ServerAccount } from '../../../../src/store/access/credentials.ts';
import type { openNode } from '../../../../src/store/cluster/open-node.ts';
import type { Kv } from '../../../../src/store/kv/kv.ts';
import type { BackgroundJobs } from '../../../../src/store/maintenance/background-jobs.ts';
import { CatalogHistory } from '../../../../src/store/maintenance/catalog-history.ts';
import { findDoubtful } from '../../../../src/store/maintenance/check-contents.ts';
import { DiskErrors } from '../../../../src/store/maintenance/disk-errors.ts';
import type { Duties } from '../../../../src/store/maintenance/duties.ts';
import { startEarlyWarnings } from '../../../../src/store/maintenance/early-warnings.ts';
import { type RuleJobOptions, startLifecycle } from '../../../../src/store/maintenance/lifecycle.ts';
import type { StoreDate } from '../../../../src/store/maintenance/store-date.ts';
import { createObjectStore } from '../../../../src/store/object/object-store.ts';
import { meteredKv, volumeMeter } from '../../../../src/store/runtime/metered.ts';
import { startDate } from '../../../../src/store/runtime/start-date.ts';
import { storeOptions } from '../../../../src/store/startup/options.ts';
import type { Volume } from '../../../../src/store/volume/volume.ts';
import type { Process } from '../process.ts';

/** The options of a node that a simulation may shorten, because it cannot run for minutes. */
export type Production = {
  readonly collectPeriodMs: number;
  readonly scrubPeriodMs: number;
  readonly lostAfterMs: number;
  readonly nodeLostAfterMs: number;
};

/** The defaults of `copyset serve`. */
export const productionDefaults: Production = {
  collectPeriodMs: storeOptions.collectPeriodMs.default,
  scrubPeriodMs: storeOptions.scrubPeriodMs.default,
  lostAfterMs: 600_000,
  nodeLostAfterMs: 600_000,
};

type Base = {
  readonly stack: AsyncDisposableStack;
  readonly process: Process;
  readonly random: Random;
  readonly log: Log;
  readonly runner: JobRunner;
  readonly metrics: MetricRegistry;
};
type Opened = Awaited<ReturnType<typeof openNode>>;
type Started = Opened &
  Pick<RuleJobOptions, 'storage' | 'runner' | 'date'> & {
    readonly duties: Duties;
    readonly background: BackgroundJobs;
  };

const warnAfterMs = storeOptions.warnAfterMs.default;

export class ServerJobs {
  /** The node's addresses for load balancers. They have a realistic length, because every heartbeat repeats them. */
  readonly backend = { endpoint: 'http://192.0.2.100:9000', metrics: 'http://192.0.2.100:9101', weight: 100 };
  readonly history: CatalogHistory;
  /** Every volume that the node opens must pass through this. */
  readonly meter: (volume: Volume) => Volume;
  readonly #base: Base;
  readonly #diskErrors: DiskErrors;

  constructor(base: Base) {
    const { process: clock, metrics } = base;
    const measure = volumeMeter(metrics, clock);
    this.#base = base;
    this.#diskErrors = new DiskErrors(steadyClock(clock), warnAfterMs);
    this.history = new CatalogHistory({ ...base, clock });
    this.meter = (volume) => this.history.watch(this.#diskErrors.watch(measure(volume)));
  }

  /** Starts the marks and the date. The returned `kv` measures its commits. */
  async startCatalog({ catalog, cluster }: Opened): Promise<{ readonly kv: Kv; readonly date: StoreDate }> {
    const { stack, process: clock, log, metrics, runner } = this.#base;
    await this.history.start(catalog, {});
    stack.defer(() => this.history.stop());
    const date = await startDate(stack, { kv: catalog.kv, clock, log, cluster, runner });
    return { kv: meteredKv(catalog.kv, metrics, clock), date };
  }

  async startJobs(started: Started): Promise<void> {
    const { stack, process: clock, metrics } = this.#base;
    const deps = { ...this.#base, ...started };
    const { node } = started.duties;
    storeMetrics(metrics, started.storage, node);
    const jobs = [
      startEarlyWarnings({ ...deps, warnAfterMs, autoDrain: 'on', diskErrors: this.#diskErrors }),
      watchVolumes({ ...deps, node, volumeMonitor: started.background.volumeMonitor, clock }),
      startLifecycle(deps),
    ];
    for (const job of jobs) stack.defer(() => job.stop());
    startCheckpoints(deps);
    await this.#startFeatures(started);
  }

  /** The features are not in use, but they look in the catalog for work. */
  async #startFeatures({ storage, duties, cluster, background, dataKey, key, store, runner }: Started): Promise<void> {
    const { stack, process: clock, random, log } = this.#base;
    const { context } = storage;
    const accountId = accountIdOf(store.id);
    const account = new ServerAccount({ key, accountId }, undefined);
    const common = {
      kv: context.kv,
      clock,
      random,
      log,
      runner,
      isCatalogOld: () => this.history.isOld,
      isCoordinator: () => duties.isCoordinator(),
    };
    const { sites } = await startSites(
      {
        ...common,
        context,
        dataKey,
        differences: new DifferenceSender('auto', clock),
        memoryBytes: 2 ** 29,
        account,
        findDoubtful: (blocks, call) => findDoubtful(storage, blocks, call),
        node: cluster.name,
        nodes: () => cluster.nodes,
        isSpaceNeeded: () => background.collection.isSpaceNeeded,
        findAddresses: () => Promise.reject(new CopysetError('bug', 'a simulated site is in no group')),
      },
      (listener) => new Edges({ ...listener, context, clock, dataKey, account }),
      {},
    );
    const sender = () => ({ region: 'simulated', accountId });
    const notifier = new Notifier({ ...common, webhooks: [], maxWaiting: 1, sender });
    const targets = new Targets({
      ...common,
      store: createObjectStore(context),
      whenCurrent: (call) => sites.attachments.whenCurrent(call),
      ownLocations: () => [],
    });
    for (const feature of [sites, notifier, targets]) stack.defer(() => feature.stop());
  }
}
