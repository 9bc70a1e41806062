/** `Storage` holds the connected parts of the storage layer: volumes, layouts, blocks, objects and repair. */

import { MemoryBudget } from '../../base/async/memory-budget.ts';
import { newTransferPermits } from '../../base/async/transfer-permits.ts';
import type { Clock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import type { BlockMemory } from '../../base/memory/block-memory.ts';
import type { Random } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { CacheTier } from '../cache/cache-tier.ts';
import type { MemoryCache } from '../cache/memory-cache.ts';
import { defaultQuorum } from '../catalog/bucket-classes.ts';
import { BucketView, recordingBucketChanges } from '../catalog/bucket-view.ts';
import { enqueueRepair } from '../catalog/repair-queue.ts';
import type { Stamps } from '../catalog/stamps.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { withQueuedReads } from '../kv/large-reads.ts';
import { Collector, type HistoryGuard } from '../object/collect/collector.ts';
import { CachedBlocks, type CountRead } from '../object/content/cached-blocks.ts';
import { ManifestNodes } from '../object/content/manifest.ts';
import { newConfirmationLimit } from '../object/content/write-session.ts';
import { defaultObjectLimits, type ObjectContext, type ObjectLimits } from '../object/context.ts';
import { CatalogShares } from '../object/limits/catalog-shares.ts';
import { TeamLimiter } from '../object/limits/team-limiter.ts';
import { ReadAhead, type ReadAheadOptions } from '../object/read-ahead/read-ahead.ts';
import { RecentUploads } from '../object/recent-uploads.ts';
import { type RaiseBarrier, RunningWrites } from '../object/running-writes.ts';
import type { BucketOptions } from '../object/store.ts';
import { type ReadContext, VerifiedPlaces } from '../replica/cached-copies.ts';
import { CodingState } from '../replica/coded/coding-state.ts';
import { type CopiesSource, copiesFor } from '../replica/core/default-copies.ts';
import { BlockInventory } from '../replica/inventory.ts';
import { Layouts } from '../replica/layouts.ts';
import { QueueSummary } from '../replica/queue-summary.ts';
import type { ReplicaState } from '../replica/readability.ts';
import type { ScrubContext } from '../replica/scrub.ts';
import { SpaceGuard } from '../replica/space-guard.ts';
import { VolumeRegistry } from '../replica/volume-registry.ts';
import { RecentChecksums } from '../volume/read-block.ts';

/** How long a commit with an unknown outcome may still take effect. */
const unknownCommitMs = 60_000;

export type StorageOptions = {
  /** The catalog as it was opened. A shared one already checks the lease of this process. */
  readonly kv: Kv;
  /** Only with etcd: returns the bytes that are left if the catalog is nearly full. */
  readonly scarceBytes?: (() => number | undefined) | undefined;
  /** Wraps the catalog so that its commits are measured. */
  readonly meter?: (kv: Kv) => Kv;
  /** Only in a site of nodes: says whether the clock of this node is wrong. */
  readonly cluster?: { readonly clockProblem: CopysetError | undefined } | undefined;
  /** A monotonic clock, which determines the age of blocks. */
  readonly clock: Clock;
  /** Timestamps from the system clock. */
  readonly stamps: Stamps;
  readonly random: Random;
  readonly cache: MemoryCache;
  /** Cache tiers on other servers, in the order in which they are asked. */
  readonly tiers?: readonly CacheTier[];
  readonly countRead?: CountRead;
  readonly countLent?: ObjectContext['countLent'];
  readonly countFilled?: ObjectContext['countFilled'];
  readonly memoryBytes: number;
  /** The buffers that volumes read into. */
  readonly blockMemory: BlockMemory;
  readonly keys?: ObjectContext['keys'];
  readonly bucketDefaults: BucketOptions;
  /** Where the number of copies in `bucketDefaults` comes from. By default, an operator has chosen it. */
  readonly copiesSource?: CopiesSource;
  /** How long verified data is sent from the page cache without another check; 0 verifies every read. */
  readonly verifiedForMs: number;
  /** Enables read-ahead and provides the registry for its metrics. If this is undefined, read-ahead is off. */
  readonly readAhead?: Pick<ReadAheadOptions, 'metrics'> | undefined;
  readonly webhooks?: ObjectContext['webhooks'];
  readonly limits?: ObjectLimits;
  /** How long deleted data stays readable for downloads that have begun. By default, twice the limit of a request. */
  readonly keepDeletedMs?: number | undefined;
  /** Only in a site of nodes: raises a barrier for the writes of all nodes. */
  readonly raiseBarrier?: RaiseBarrier | undefined;
  readonly watchForLapse?: ObjectContext['watchForLapse'];
  readonly history?: (HistoryGuard & { track(kv: Kv): Kv }) | undefined;
  /** Called when a corrupt copy was found. */
  readonly onBadCopy: (id: VolumeId, address: BlockAddress, error: CopysetError) => void;
  /** Called when a call to a volume has failed, so that the volume's health can be checked. */
  readonly onFailure: (id: VolumeId, error: CopysetError) => void;
};

export type Storage = {
  readonly registry: VolumeRegistry;
  readonly layouts: Layouts;
  readonly context: ObjectContext;
  /** The view of the catalog that replaces `context.kv` in the requests of clients. */
  readonly clientKv: Kv;
  readonly catalogShares?: CatalogShares | undefined;
  readonly repair: ScrubContext;
  readonly collector: Collector;
  readonly history?: Pick<HistoryGuard, 'isOld'> | undefined;
  readonly unreadable: ReplicaState['unreadable'];
  /** What this process has repaired or moved since it started. */
  readonly repaired: { blocks: number; bytes: number };
};

/** The maximum size of small bodies and blocks. */
const smallBytes = 2 ** 20;
/** Fractions of the memory that are reserved for small and for large bodies. */
const fractionForSmall = 1 / 8;
const fractionForLarge = 1 / 2;
/** A request that would wait longer for memory is rejected with `busy`. */
const maxWaitMs = 20_000;
/**
 * Limits concurrent transfers of large blocks. The capacity is twice the memory of one body. That is enough to keep one
 * core busy, because a block of 8 MiB is processed in a few milliseconds. A transfer that waits for a storage engine
 * uses no CPU, so it stops counting toward the limit almost at once.
 */
const permitLimits = {
  capacityBytes: 32 * 2 ** 20,
  minBytes: 256 * 1024,
  timeoutMs: { client: 50, disks: 2_000, network: 10 },
};
const hedge = { minMs: 20, maxMs: 500 };
const stragglerMs = 250;

export function assembleStorage(options: StorageOptions): Storage {
  const { clock, random, onFailure, raiseBarrier, history, limits = defaultObjectLimits } = options;
  const hasNodes = raiseBarrier !== undefined;
  // A node need not wait for commits with an unknown outcome, because its lease stops them.
  const unknownMs = hasNodes ? 0 : Math.min(unknownCommitMs, 2 * limits.requestDeadlineMs);
  const writes = new RunningWrites({ clock, unknownMs });
  const { kv, objectKv, clientKv } = wrapCatalog(options, writes);
  const catalogShares = options.scarceBytes && new CatalogShares(options.scarceBytes, clock);
  const registry = new VolumeRegistry({ hasNodes });
  const layouts = new Layouts(kv);
  const spaceGuard = new SpaceGuard({ registry, layouts, clock });
  const verified = new VerifiedPlaces({ clock, lifetimeMs: options.verifiedForMs });
  const checksums = new RecentChecksums();
  const coding = new CodingState(options.blockMemory);
  const { onBadCopy } = options;
  const read: ReadContext = {
    registry,
    clock,
    random,
    hedge,
    verified,
    checksums,
    coding,
    onFailure,
    onBadCopy,
  };
  const write = { registry, clock, stragglerMs, onFailure };
  const { cache, blockMemory, readAhead, tiers = [], countRead = () => undefined } = options;
  const blocks = new CachedBlocks({ layouts, read, write, tiers, countRead });
  const memory = memoryFor(options);
  const { keepDeletedMs: graceMs = 2 * limits.requestDeadlineMs } = options;
  const context: ObjectContext = {
    kv: objectKv,
    buckets: new BucketView(kv, clock),
    writes,
    watchForLapse: options.watchForLapse,
    blocks,
    clock,
    stamps: options.stamps,
    random,
    cache,
    countRead,
    countLent: options.countLent,
    countFilled: options.countFilled,
    spaceGuard,
    memory,
    confirmations: newConfirmationLimit(),
    teamLimiter: new TeamLimiter(clock),
    permits: newTransferPermits(permitLimits, clock),
    blockMemory,
    keys: options.keys,
    nodes: new ManifestNodes(),
    recentUploads: new RecentUploads(clock),
    webhooks: options.webhooks,
    readAhead: readAhead && new ReadAhead({ clock, blocks, cache, memory, ...readAhead }),
    limits,
    copiesSource: options.copiesSource ?? 'chosen',
    bucketDefaults: options.copiesSource === 'domains' ? followingDomains(options, registry) : options.bucketDefaults,
  };
  const inventory = new BlockInventory(registry, clock);
  const repair = {
    kv,
    layouts,
    registry,
    read,
    spaceGuard,
    clock,
    graceMs,
    inventory,
    queue: new QueueSummary(kv, clock),
  };
  return {
    registry,
    layouts,
    context,
    clientKv: catalogShares?.guard(clientKv) ?? clientKv,
    catalogShares,
    repair,
    collector: new Collector({ ...repair, blocks, writes, raiseBarrier, history }),
    history,
    unreadable: { own: new Set(), elsewhere: new Set() },
    repaired: { blocks: 0, bytes: 0 },
  };
}

/** These defaults are computed when they are read, so that a bucket gets the copies of a disk that was just added. */
function followingDomains({ bucketDefaults }: StorageOptions, registry: VolumeRegistry): BucketOptions {
  return {
    ...bucketDefaults,
    get copies() {
      return copiesFor(registry.all().map(({ entry }) => entry));
    },
    get writeQuorum() {
      return defaultQuorum(this.copies);
    },
  };
}

/** Assembles the wrappers of the open catalog, from the inside out. Layouts and repair need only the inner ones. */
function wrapCatalog({ kv: opened, history, meter, cluster, random, clock }: StorageOptions, writes: RunningWrites) {
  const marked = history?.track(opened) ?? opened;
  const kv = recordingBucketChanges(withQueuedReads(meter?.(marked) ?? marked, clock), random);
  const objectKv = writes.track(kv);
  // A node with a wrong clock is not ready, but a client that calls it directly may still get through.
  const commit: Kv['commit'] = (change, options) => {
    const problem = cluster?.clockProblem;
    return problem === undefined ? objectKv.commit(change, options) : Promise.reject(problem);
  };
  const checked = cluster === undefined ? objectKv : withCommit(objectKv, commit);
  return { kv, objectKv, clientKv: checked };
}

function memoryFor({ memoryBytes, clock }: StorageOptions): MemoryBudget {
  const reservedForSmallBytes = Math.floor(memoryBytes * fractionForSmall);
  const reservedForLargeBytes = Math.floor(memoryBytes * fractionForLarge);
  return new MemoryBudget({
    capacityBytes: memoryBytes,
    smallBytes,
    reservedForSmallBytes,
    reservedForLargeBytes,
    clock,
    maxWaitMs,
    maxWaitersOfTeam: 1024,
  });
}

/** Whether bodies are being received or sent. */
export function usersAreServed({ context }: Pick<Storage, 'context'>): boolean {
  return context.memory.inUse > 0;
}

/**
 * Adds the copy to the repair queue, and returns whether its block is new there. If that fails, the next read or scrub
 * finds the copy again.
 */
export async function enqueueBadCopy(storage: Storage, id: VolumeId, address: BlockAddress): Promise<boolean> {
  const { name, classId } = address;
  return await enqueueRepair(storage.repair.kv, { name, classId, volumes: [id] }, storage.repair.clock.wallMs());
}
