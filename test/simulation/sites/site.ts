/** One simulated site: the production code of objects and replication, on a catalog and volumes in memory. */

import { setMaxListeners } from 'node:events';
import type { Forward } from '../../../src/api/s3/forwarded-request.ts';
import type { CallOptions } from '../../../src/base/async/abort.ts';
import { Semaphore } from '../../../src/base/async/semaphore.ts';
import { steadyClock } from '../../../src/base/clock.ts';
import { Jobs } from '../../../src/base/jobs/jobs.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { createLog } from '../../../src/base/observe/log.ts';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import type { VolumeId } from '../../../src/contracts/storage/ids.ts';
import { DifferenceSender } from '../../../src/features/sites/blocks/differences/sender.ts';
import type { GroupView, PeerMethod, Peers } from '../../../src/features/sites/peers.ts';
import type { Replication, ReplicationLimits, ReplicationOptions } from '../../../src/features/sites/replication.ts';
import { answerForwarded } from '../../../src/features/sites/requests/forward.ts';
import { startReplication } from '../../../src/features/sites/start.ts';
import type { CacheTier } from '../../../src/store/cache/cache-tier.ts';
import { continueStamps, Stamps } from '../../../src/store/catalog/stamps.ts';
import type { Commit, Kv } from '../../../src/store/kv/kv.ts';
import { MemoryKv, MemoryKvFile } from '../../../src/store/kv/memory/memory-kv.ts';
import type { ObjectContext } from '../../../src/store/object/context.ts';
import { createObjectStore } from '../../../src/store/object/object-store.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import { readWholeBlock } from '../../../src/store/volume/read-block.ts';
import { sealNamed } from '../../../src/store/volume/stored-form.ts';
import { type MemoryStorage, startMemoryStorage } from '../../support/memory-storage.ts';
import { countingReads, type ReadCost } from '../../support/read-counter.ts';
import { type SimClock, SimTime } from '../../support/sim-clock.ts';
import { type ClusterCounts, SimCluster } from './cluster.ts';

export type Surroundings = {
  readonly time: SimTime;
  readonly random: Random;
  readonly limits: Partial<ReplicationLimits>;
  /**
   * The number of nodes in each site. They share the catalog and the volumes, and crash together. Two nodes both run
   * the jobs of the coordinator, as during a change of coordinators. Of more nodes, only one does.
   */
  readonly nodes: number;
  readonly peersOf: (site: SimSite) => Peers;
  readonly groupOf: (site: SimSite) => GroupView | undefined;
  /** Called after each commit and before the next one, so that no state escapes the checks. */
  readonly onCommit: (site: SimSite, commit: Commit) => void;
  readonly onLog: (site: SimSite, line: string) => void;
};

/** Everything that survives a crash. */
export type Disks = { readonly file: MemoryKvFile; readonly volumes: Map<VolumeId, MemoryVolume> };

export type Running = {
  readonly clock: SimClock;
  readonly storage: MemoryStorage;
  readonly context: ObjectContext;
  readonly store: ObjectStore;
  readonly nodes: readonly Replication[];
  readonly cluster: SimCluster;
  /** The methods that the site serves besides those of its nodes. */
  readonly methods: readonly PeerMethod[];
  readonly startedMs: number;
  readonly jobs: Jobs;
  /** Counts all reads of the catalog while `work` runs. */
  readonly costOf: (work: () => Promise<unknown>) => Promise<ReadCost>;
  /** The signal aborts when the site crashes. Only callers outside the site use it. */
  readonly crashed: AbortController;
};

export class SimSite {
  readonly name: string;
  number: number;
  disks: Disks = emptyDisks();
  running: Running | undefined;
  isSpaceNeeded = false;
  /** The period of scheduled verifications from the next start on. */
  verifyPeriodMs = 0;
  arbiter: ReplicationOptions['arbiter'];
  /** One in ten calls to the catalog is delayed, by up to this time. */
  maxCatalogDelayMs = 20;
  /** How far all clocks of the site are ahead. Set this before the first start. */
  clockOffsetMs = 0;
  /** The part of the system clock's lead that the site does not believe, as after a jump that is not confirmed. */
  doubtedMs = 0;
  /** How far the system time has jumped ahead. That affects watermarks and stamps, but not the steady clock. */
  clockErrorMs = 0;
  /** Whether new stamps begin above those of removed versions, as in a real server. A clock that jumps needs that. */
  reservesStamps = false;
  /** The node that the site's process stands for, from the next start on. */
  nodeNumber = 0;
  /** The cache tiers from the next start on. */
  tiers: readonly CacheTier[] = [];
  /** Serves the requests that other sites forward. Set this before the first start. */
  serveForwarded: Forward | undefined;
  readonly clusterCounts: ClusterCounts = { carriedBytes: 0, cutCalls: 0 };
  readonly #around: Surroundings;

  constructor(around: Surroundings, name: string, number: number) {
    this.#around = around;
    this.name = name;
    this.number = number;
  }

  get systemMs(): number {
    return this.#around.time.clock(this.clockOffsetMs).wallMs() + this.clockErrorMs;
  }

  async start(): Promise<Running> {
    const { time, random, limits, peersOf, groupOf, onLog } = this.#around;
    const clock = time.clock(this.clockOffsetMs);
    const wallMs = () => this.systemMs;
    const { file, volumes } = this.disks;
    const jobs = new Jobs(clock);
    const { kv, costOf } = countingReads(this.#delayed(new MemoryKv({ random, file }), clock));
    const storage = await startMemoryStorage({
      clock,
      kv,
      volumes: 1,
      isFormatted: true,
      tiers: this.tiers,
      graceMs: 0,
      limits: { maxInlineBlocks: 2, minPartBytes: 1024 },
      bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: 1024 },
      openVolume: async (id) => {
        const volume = volumes.get(id) ?? new MemoryVolume({ id, clock: time.clock(this.clockOffsetMs) });
        volumes.set(id, volume);
        return volume;
      },
    });
    const systemClock = { ...steadyClock(clock), wallMs, passedMs: () => wallMs() - this.doubtedMs };
    const stamps = this.reservesStamps
      ? await continueStamps(storage.kv, systemClock, { nodeNumber: this.nodeNumber })
      : new Stamps(systemClock, 0, this.nodeNumber);
    const context: ObjectContext = { ...storage.context, stamps, random: seededRandom(random.integer(2 ** 31)) };
    const log = createLog({ level: 'info', clock, write: (line) => onLog(this, line) });
    const size = this.#around.nodes;
    const cluster = new SimCluster(size, { clock, random, counts: this.clusterCounts });
    const nodes = cluster.views().map((view) => {
      const isCoordinator = () => size <= 2 || view.name === cluster.coordinator;
      return startReplication({
        cluster: size === 1 ? undefined : view,
        context,
        limits,
        arbiter: this.arbiter,
        jobs,
        verifyPeriodMs: this.verifyPeriodMs,
        peers: peersOf(this),
        // zstd runs outside the simulated time.
        differences: new DifferenceSender('off', context.clock),
        memoryBytes: 2 ** 29,
        readGroup: async () => groupOf(this),
        isCoordinator,
        isSpaceNeeded: () => this.isSpaceNeeded,
        wallMs,
        log,
        runner: new JobRunner({
          clock: context.clock,
          log,
          facts: { isCoordinator, isCatalogOld: () => false },
        }),
      });
    });
    const store = createObjectStore(context);
    const startedMs = time.nowMs;
    const crashed = new AbortController();
    setMaxListeners(0, crashed.signal);
    const methods = this.serveForwarded === undefined ? [] : [answerForwarded(this.serveForwarded, clock)];
    this.running = { clock, storage, context, store, nodes, cluster, methods, startedMs, crashed, jobs, costOf };
    return this.running;
  }

  /** The process stops in the middle of its work: none of its timers fires again, and none of its calls returns. */
  crash(): void {
    this.running?.clock.stop();
    this.running?.crashed.abort();
    this.running = undefined;
  }

  /** Copies the disks of a site that is not running. */
  async copyDisks(from = this.disks): Promise<Disks> {
    const volumes = new Map<VolumeId, MemoryVolume>();
    for (const [id, volume] of from.volumes) {
      const copy = new MemoryVolume({ id, clock: this.#around.time.clock(this.clockOffsetMs) });
      for (const { address } of await volume.list({ limit: Number.MAX_SAFE_INTEGER }))
        await copy.put(sealNamed(address.name, [await readWholeBlock(volume, address)], address.classId));
      volumes.set(id, copy);
    }
    return { file: from.file.clone(), volumes };
  }

  /** Some calls take a moment, so that they interleave in many ways and a crash can fall between any two. */
  #delayed(kv: MemoryKv, clock: SimClock): Kv {
    const { random, onCommit } = this.#around;
    const pause = async (options?: CallOptions) => {
      if (clock.isStopped || random.float() < 0.1) await clock.sleep(random.integer(this.maxCatalogDelayMs), options);
    };
    const lock = new Semaphore('commits', 1, Number.POSITIVE_INFINITY);
    const delayed =
      <A extends unknown[], R>(call: (...args: A) => Promise<R>) =>
      async (...args: A) => {
        const result = await call(...args);
        await pause();
        return result;
      };
    return {
      limits: kv.limits,
      get: delayed(kv.get.bind(kv)),
      range: delayed(kv.range.bind(kv)),
      changes: delayed(kv.changes.bind(kv)),
      status: delayed(kv.status.bind(kv)),
      trim: kv.trim.bind(kv),
      verify: kv.verify.bind(kv),
      confirmReads: kv.confirmReads.bind(kv),
      close: kv.close.bind(kv),
      commit: delayed(async (commit: Commit, options?: CallOptions) => {
        await pause(options);
        using _ = await lock.acquire();
        const result = await kv.commit(commit, options);
        if (result.committed) onCommit(this, commit);
        return result;
      }),
    };
  }
}

/** Planning the layouts takes as long as seconds of simulated time, so all sites begin with a copy of this catalog. */
const formatted = new MemoryKvFile('simulated');
await startMemoryStorage({
  clock: new SimTime().clock(),
  kv: new MemoryKv({ random: seededRandom(1), file: formatted }),
  volumes: 1,
});

export function emptyDisks(): Disks {
  return { file: formatted.clone(), volumes: new Map() };
}
