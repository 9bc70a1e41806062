/**
 * One node's view of a site whose volumes are in memory, in simulated time. Each volume is behind a fault wrapper, and
 * a test can change how long its calls take.
 */

import type { Clock } from '../../src/base/clock.ts';
import { FaultSchedule } from '../../src/base/fault-schedule.ts';
import { BlockMemory } from '../../src/base/memory/block-memory.ts';
import { seededRandom } from '../../src/base/random.ts';
import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import { newId, type VolumeId } from '../../src/contracts/storage/ids.ts';
import { MemoryCache } from '../../src/store/cache/memory-cache.ts';
import { Stamps } from '../../src/store/catalog/stamps.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { createObjectStore } from '../../src/store/object/object-store.ts';
import type { BlockLocation } from '../../src/store/replica/block-store.ts';
import type { RegisteredVolume } from '../../src/store/replica/volume-registry.ts';
import { assembleStorage, enqueueBadCopy, type Storage } from '../../src/store/startup/storage.ts';
import { withVolumeFaults } from '../../src/store/volume/faults/faulty-volume.ts';
import { MemoryVolume } from '../../src/store/volume/memory/memory-volume.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { addFirstVolumes } from './first-volumes.ts';
import { SimTime } from './sim-clock.ts';

export type TimedDisk = {
  readonly id: VolumeId;
  readonly node: string;
  readonly registered: RegisteredVolume;
  readonly memory: MemoryVolume;
  readonly schedule: FaultSchedule;
  /** The duration of a read or put of this size. */
  durationMs: (bytes: number, operation: 'read' | 'write') => number;
};

export type TimedSiteOptions = {
  /** The number of disks of each node. The first node is the observer. With one node, the store is on one machine. */
  readonly disks: readonly number[];
  readonly kindOf?: (node: number, disk: number) => string | undefined;
  readonly capacityBytes?: number;
  /** Wraps each volume, as the server does with the volumes that it opens. */
  readonly wrap?: (volume: Volume, clock: Clock) => Volume;
};

export type TimedSite = Awaited<ReturnType<typeof startTimedSite>>;

/** Runs `work` in simulated time. */
export async function withTimedSite(options: TimedSiteOptions, work: (site: TimedSite) => Promise<void>) {
  const time = new SimTime();
  // A large layout is planned in a thread, which simulated time cannot wait for.
  const site = await startTimedSite(options, time.clock());
  await time.run(work(site), 365 * 86_400_000, 'the test');
}

async function startTimedSite(options: TimedSiteOptions, clock: Clock) {
  const storage = newStorage(clock, options.disks.length > 1);
  const { blocks, random } = storage.context;
  const disks = options.disks.flatMap((count, node) =>
    Array.from({ length: count }, (_, disk) => addDisk(storage, options, { node, disk })),
  );
  await addFirstVolumes(
    storage.repair.kv,
    disks.map(({ registered }) => registered.entry),
  );
  const timed = async (work: () => Promise<unknown>) => {
    const startedMs = clock.monotonicMs();
    await work();
    return clock.monotonicMs() - startedMs;
  };
  /** Writes a new block with three copies. */
  const write = async (bytes = 1000) => {
    const block = blocks.seal([Buffer.concat([random.bytes(16)], bytes)], 3);
    const ms = await timed(() => blocks.write(block, { quorum: 2 }));
    return { ms, block: { ...block.address, bytes } };
  };
  return {
    clock,
    storage,
    disks,
    store: createObjectStore(storage.context),
    write,
    writeMany: async (count: number, bytes?: number) => {
      const written: (BlockLocation & BlockAddress)[] = [];
      while (written.length < count) written.push((await write(bytes)).block);
      return written;
    },
    /** Resolves with the duration of the read. */
    read: (block: BlockLocation) => timed(() => blocks.read(block)),
  };
}

function newStorage(clock: Clock, hasNodes: boolean): Storage {
  const random = seededRandom(1);
  const kv = new MemoryKv({ random });
  const storage: Storage = assembleStorage({
    kv,
    clock,
    random,
    stamps: new Stamps(clock),
    cache: new MemoryCache({ capacityBytes: 0 }),
    memoryBytes: 2 ** 28,
    blockMemory: new BlockMemory({ budgetBytes: 0 }),
    bucketDefaults: { copies: 3, writeQuorum: 2, blockBytes: 2 ** 20, md5Etags: false },
    verifiedForMs: 0,
    raiseBarrier: hasNodes ? (call) => storage.context.writes.raiseBarrier(kv, call) : undefined,
    onBadCopy: (id, address) => void enqueueBadCopy(storage, id, address),
    onFailure: () => undefined,
  });
  return storage;
}

function addDisk(
  { registry, context: { clock, random } }: Storage,
  { kindOf, capacityBytes, wrap = (volume) => volume }: TimedSiteOptions,
  place: { readonly node: number; readonly disk: number },
): TimedDisk {
  const [id, node] = [newId<VolumeId>(random), `node${place.node + 1}`];
  const memory = new MemoryVolume({ id, clock, ...(capacityBytes && { capacityBytes }) });
  const schedule = new FaultSchedule({ seed: 1 });
  const faulty = withVolumeFaults(memory, { schedule, clock });
  const volume: Volume = {
    ...faulty,
    put: async (block, call) => {
      await clock.sleep(disk.durationMs(block.payloadBytes, 'write'), call);
      return faulty.put(block, call);
    },
    read: async (address, range, call) => {
      const bytes = await faulty.read(address, range, call);
      await clock.sleep(disk.durationMs(bytes.byteLength, 'read'), call);
      return bytes;
    },
  };
  const path = `/mnt/disk${place.disk + 1}`;
  const domain = ['site', 'zone', 'rack', node, id] as const;
  const kind = kindOf?.(place.node, place.disk);
  const entry = { id, path, state: 'active', weight: 1, domain, kind, addedAtMs: clock.wallMs() } as const;
  const registered = registry.set(entry, wrap(volume, clock));
  registered.isOnOtherNode = place.node > 0;
  if (registry.nodeOf !== undefined) registered.node = node;
  const disk: TimedDisk = { id, node, registered, memory, schedule, durationMs: () => (place.node > 0 ? 2 : 1) };
  return disk;
}
