/** A whole site in memory: the real modules above memory drivers, for tests of everything above the volumes. */

import { MemoryBudget } from '../../src/base/async/memory-budget.ts';
import { newTransferPermits } from '../../src/base/async/transfer-permits.ts';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { KeyRing } from '../../src/base/encryption/key-ring.ts';
import { newMasterKeys } from '../../src/base/encryption/master-keys.ts';
import { BlockMemory } from '../../src/base/memory/block-memory.ts';
import { type Random, seededRandom, systemRandom } from '../../src/base/random.ts';
import { newId, type VolumeId } from '../../src/contracts/storage/ids.ts';
import { localServices } from '../../src/server/services.ts';
import type { CacheTier } from '../../src/store/cache/cache-tier.ts';
import { MemoryCache } from '../../src/store/cache/memory-cache.ts';
import { BucketView, recordingBucketChanges } from '../../src/store/catalog/bucket-view.ts';
import type { VolumeEntry } from '../../src/store/catalog/records/volume-entry.ts';
import { enqueueRepairs } from '../../src/store/catalog/repair-queue.ts';
import { Stamps } from '../../src/store/catalog/stamps.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { Collector } from '../../src/store/object/collect/collector.ts';
import { CachedBlocks, type CountRead } from '../../src/store/object/content/cached-blocks.ts';
import { ManifestNodes } from '../../src/store/object/content/manifest.ts';
import { newConfirmationLimit } from '../../src/store/object/content/write-session.ts';
import { defaultObjectLimits, type ObjectContext, type ObjectLimits } from '../../src/store/object/context.ts';
import { TeamLimiter } from '../../src/store/object/limits/team-limiter.ts';
import { ReadAhead, type ReadAheadOptions } from '../../src/store/object/read-ahead/read-ahead.ts';
import { RecentUploads } from '../../src/store/object/recent-uploads.ts';
import { RunningWrites } from '../../src/store/object/running-writes.ts';
import type { BucketOptions, ObjectStore } from '../../src/store/object/store.ts';
import type { ReadContext } from '../../src/store/replica/cached-copies.ts';
import { VerifiedPlaces } from '../../src/store/replica/cached-copies.ts';
import { CodingState } from '../../src/store/replica/coded/coding-state.ts';
import { BlockInventory } from '../../src/store/replica/inventory.ts';
import { Layouts } from '../../src/store/replica/layouts.ts';
import { QueueSummary } from '../../src/store/replica/queue-summary.ts';
import type { ScrubContext } from '../../src/store/replica/scrub.ts';
import { SpaceGuard } from '../../src/store/replica/space-guard.ts';
import { VolumeRegistry } from '../../src/store/replica/volume-registry.ts';
import type { Storage } from '../../src/store/startup/storage.ts';
import { MemoryVolume } from '../../src/store/volume/memory/memory-volume.ts';
import { RecentChecksums } from '../../src/store/volume/read-block.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { addFirstVolumes } from './first-volumes.ts';
import { servicesAsAsked } from './thread-store.ts';

export type MemoryStorageOptions = {
  /** Buffers that its volumes read into. */
  readonly blockMemory?: BlockMemory;
  readonly volumes: number;
  /** How long a write waits for the remaining copies after its write quorum. */
  readonly stragglerMs?: number;
  readonly seed?: number;
  readonly clock?: Clock;
  /** Replaces `clock` for the limits of teams. */
  readonly limitClock?: Clock | undefined;
  readonly kv?: Kv;
  readonly cache?: MemoryCache;
  /** Cache tiers on other servers. */
  readonly tiers?: readonly CacheTier[];
  readonly countRead?: CountRead;
  readonly limits?: Partial<ObjectLimits>;
  readonly bucketDefaults?: Partial<BucketOptions>;
  readonly graceMs?: number;
  /** Maximum size of the blocks in transfer at the same time. */
  readonly permitBytes?: number;
  readonly memoryBytes?: number;
  /** Objects up to this size count as small; by default none. */
  readonly smallBytes?: number;
  readonly reservedForSmallBytes?: number;
  /** Longest wait for memory; long by default. */
  readonly maxWaitMs?: number;
  /** Without it, nothing is read ahead. */
  readonly readAhead?: Pick<ReadAheadOptions, 'metrics' | 'limits'>;
  /** How long a verification remains valid. */
  readonly verifiedMs?: number;
  /** Whether `kv` already has the volumes and their layouts, from an earlier start with the same seed. */
  readonly isFormatted?: boolean;
  readonly openVolume?: (id: VolumeId, index: number) => Promise<Volume>;
};

export type MemoryStorage = {
  readonly clientKv: Kv;
  readonly kv: Kv;
  readonly services: ReturnType<typeof localServices>;
  readonly store: ObjectStore;
  readonly registry: VolumeRegistry;
  readonly context: ObjectContext;
  /** What repair, scrub and the collector need. */
  readonly repair: ScrubContext;
  readonly collector: Collector;
  readonly unreadable: Storage['unreadable'];
  readonly repaired: Storage['repaired'];
  /** Waits until everything that reads reported is in the repair queue. */
  settle(): Promise<void>;
};

/** All stores in memory have this master key, so that they can read each other's objects. */
const masterKeys = { ...newMasterKeys(seededRandom(0)), names: ['named'] };

const patientPermits = { minBytes: 1, timeoutMs: { client: 60_000, disks: 60_000, network: 1 } };
const smallLimits = { ...defaultObjectLimits, minBlockBytes: 1024, minPartBytes: 16 * 1024 };

export async function startMemoryStorage(options: MemoryStorageOptions): Promise<MemoryStorage> {
  const {
    clock = systemClock,
    cache = new MemoryCache({ capacityBytes: 0 }),
    blockMemory = new BlockMemory({ budgetBytes: 0 }),
    countRead = () => undefined,
  } = options;
  const random = seededRandom(options.seed ?? 1);
  const kv = wrapDatabase(options.kv ?? new MemoryKv({ random }));
  const registry = new VolumeRegistry();
  const layouts = new Layouts(kv);
  const spaceGuard = new SpaceGuard({ registry, layouts, clock });
  const reported = new Set<Promise<void>>();
  const read: ReadContext = {
    registry,
    clock,
    random,
    hedge: { minMs: 20, maxMs: 1000 },
    verified: new VerifiedPlaces({ clock, lifetimeMs: options.verifiedMs ?? 60_000 }),
    checksums: new RecentChecksums(),
    coding: new CodingState(blockMemory),
    onBadCopy: (id, { name, classId }) => {
      const entry = enqueueRepairs(kv, [{ name, classId, volumes: [id] }], clock.wallMs());
      reported.add(entry);
      void entry.finally(() => reported.delete(entry));
    },
    onFailure: () => undefined,
  };
  await addMemoryVolumes({ kv, registry, random, clock }, options);
  const blocks = new CachedBlocks({
    tiers: options.tiers ?? [],
    countRead,
    layouts,
    read,
    write: { registry, clock, stragglerMs: options.stragglerMs ?? 50, onFailure: () => undefined },
  });
  const [memory, limits] = [memoryBudget(options, clock), { ...smallLimits, ...options.limits }];
  const graceMs = options.graceMs ?? 2 * limits.requestDeadlineMs;
  const writes = new RunningWrites({ clock, unknownMs: graceMs });
  const context: ObjectContext = {
    recentUploads: new RecentUploads(clock),
    kv: writes.track(kv),
    buckets: new BucketView(kv, clock),
    writes,
    blocks,
    spaceGuard,
    cache,
    countRead,
    clock,
    stamps: new Stamps(clock),
    random,
    memory,
    confirmations: newConfirmationLimit(),
    teamLimiter: new TeamLimiter(options.limitClock ?? clock),
    permits: newTransferPermits({ ...patientPermits, capacityBytes: options.permitBytes ?? 2 ** 30 }, clock),
    blockMemory,
    nodes: new ManifestNodes(),
    keys: { ring: new KeyRing(async () => masterKeys, clock) },
    readAhead: options.readAhead && new ReadAhead({ clock, blocks, cache, memory, ...options.readAhead }),
    limits,
    bucketDefaults: { copies: 3, writeQuorum: 2, blockBytes: 16 * 1024, md5Etags: true, ...options.bucketDefaults },
    copiesSource: 'chosen',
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
  const services = servicesAsAsked(localServices(context));
  return {
    kv,
    clientKv: context.kv,
    services,
    store: services.store,
    registry,
    context,
    repair,
    collector: new Collector({ ...repair, blocks, writes }),
    unreadable: { own: new Set(), elsewhere: new Set() },
    repaired: { blocks: 0, bytes: 0 },
    settle: async () => void (await Promise.all(reported)),
  };
}

function memoryBudget(options: MemoryStorageOptions, clock: Clock): MemoryBudget {
  return new MemoryBudget({
    capacityBytes: options.memoryBytes ?? 64 * 2 ** 20,
    smallBytes: options.smallBytes ?? 0,
    reservedForSmallBytes: options.reservedForSmallBytes ?? 0,
    reservedForLargeBytes: 0,
    clock,
    maxWaitMs: options.maxWaitMs ?? 60_000,
  });
}

const databases = new WeakMap<Kv, Kv>();

function wrapDatabase(database: Kv): Kv {
  const kv = recordingBucketChanges(database, systemRandom);
  databases.set(kv, database);
  return kv;
}

/** Returns the driver behind the catalog of a `MemoryStorage`, and any other catalog as it is. */
export function databaseOf(kv: Kv): Kv {
  return databases.get(kv) ?? kv;
}

type Adding = { readonly kv: Kv; readonly registry: VolumeRegistry; readonly random: Random; readonly clock: Clock };

async function addMemoryVolumes({ kv, registry, random, clock }: Adding, options: MemoryStorageOptions): Promise<void> {
  const entries: VolumeEntry[] = [];
  for (let index = 0; index < options.volumes; index++) {
    const id = newId<VolumeId>(random);
    const volume = (await options.openVolume?.(id, index)) ?? new MemoryVolume({ id, clock });
    const entry: VolumeEntry = {
      id,
      path: `memory:${index}`,
      state: 'active',
      weight: 1,
      domain: ['site', 'zone', 'rack', 'node', `disk${index}`],
      addedAtMs: clock.wallMs(),
    };
    registry.set(entry, volume);
    entries.push(entry);
  }
  if (options.isFormatted !== true) await addFirstVolumes(kv, entries);
}
