/**
 * Moves data after a layout change. Each node fills its own volumes, all at the same time (core/move-plan.ts). For each
 * moving partition:
 *
 * 1. The block lists of its old and new volumes are compared, and missing copies are created. Copies that exist
 *    already are fenced, because a delete may have been decided while their volume was outside the copyset.
 *    move-fragments.ts does the same for a coded class.
 * 2. When no copy is missing, the end of the move is committed as a new epoch, and reads stop using the old copyset.
 *
 * A concurrent write that used the old layout notices the new epoch when it commits, and checks its placement again.
 * Two nodes may move the same partition at the same time; that only wastes work.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone, eachBounded } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { isCopysetError } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { repairMemory } from '../../contracts/storage/memory-needs.ts';
import { changePlacement } from '../catalog/placement.ts';
import { allLayouts, layoutCodec } from '../catalog/records/layout-entry.ts';
import { enqueueRepairs } from '../catalog/repair-queue.ts';
import { maxAttempts, scanRecords } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import {
  type ClassLayout,
  copysetOf,
  copysetOfPartition,
  holdersOfPartition,
  planOf,
  withoutMoving,
} from '../layout/layout.ts';
import type { Volume } from '../volume/volume.ts';
import { lackingVolumes } from './core/listed-block.ts';
import { type PartitionMove, planMoves } from './core/move-plan.ts';
import { wanted } from './core/wanted.ts';
import type { BlockInventory, InventoryItem } from './inventory.ts';
import { type BlockMove, type MovingBlock, moveFragments } from './move-fragments.ts';
import { estimateSizes, type PartitionSizes } from './partition-sizes.ts';
import { cannotRepairNow, type OnUnit, type RepairContext, repairBlock, repairBounds } from './repair-block.ts';

export type MoveContext = RepairContext & { readonly kv: Kv; readonly inventory: BlockInventory };

export type MoveOptions = CallOptions & {
  /** Whether this process fills the volume. By default, it fills all. */
  readonly isOwn?: ((id: VolumeId) => boolean) | undefined;
  /** Raises the limit on the memory for blocks. */
  readonly memoryBytes?: number;
  /** Called before the first block is copied, with the estimated number of blocks. */
  readonly onPlan?: (blocks: number) => void;
};

/** The numbers of partitions, in all classes, that have finished and that are still moving. */
export type MoveReport = { readonly arrived: number; readonly stuck: number };

/** Every commit of finished partitions creates an epoch, which makes running writes check their placement. */
const commitEveryMs = 10_000;
/** The work for one volume. It keeps a disk busy while blocks are read, but leaves room for clients. */
const perVolume = { partitions: 4, blocks: repairBounds.atOnce, bytes: 25 * MiB };
/** The blocks of all volumes together get at least this much memory. */
const minMemoryBytes = repairMemory.minMoveBytes;
const unlimited = Number.MAX_SAFE_INTEGER;

/** Whether this process has moves to make. */
export async function hasOwnMoves(context: MoveContext, options: MoveOptions = {}): Promise<boolean> {
  const { isOwn = () => true } = options;
  const isAvailable = (id: VolumeId) => context.registry.isAvailable(id);
  return planMoves(await context.layouts.loadAll(options), { isAvailable, isOwn, blocksIn: () => 1 }).length > 0;
}

/**
 * Makes one pass over this process's moving partitions. A partition keeps moving if one of its blocks cannot be copied
 * now. The pass ends early if a volume comes or goes, because other partitions may be more urgent then, and if the
 * layouts are planned anew.
 */
export async function movePartitions(
  context: MoveContext,
  onUnit: OnUnit,
  options: MoveOptions = {},
): Promise<MoveReport> {
  const { isOwn = () => true, onPlan, signal } = options;
  // A previous commit may have succeeded without a response; only the catalog knows that its partitions are finished.
  const layouts = await context.layouts.refreshAll({ signal });
  const facts = { isOwn, isAvailable: (id: VolumeId) => context.registry.isAvailable(id) };
  const partitions = planMoves(layouts, { ...facts, blocksIn: () => 1 }).map(({ partition }) => partition);
  if (partitions.length === 0) return { arrived: 0, stuck: 0 };
  const pass = new MovePass(context, onUnit, options);
  const sizes = await pass.takeSample(layouts, partitions);
  const moves = planMoves(layouts, { ...facts, blocksIn: (classId, partition) => sizes(classId, partition).blocks });
  onPlan?.(Math.round(moves.reduce((sum, { blocks }) => sum + blocks, 0)));
  const arrived = await pass.run(moves);
  return { arrived, stuck: moves.reduce((sum, move) => sum + move.layouts.length, 0) - arrived };
}

/** A partition whose new copyset has all blocks, according to this layout. */
type Arrival = { readonly layout: ClassLayout; readonly partition: number };

class MovePass {
  readonly #context: MoveContext;
  readonly #onUnit: OnUnit;
  readonly #call: CallOptions;
  readonly #memory: Semaphore;
  readonly #volumesAtStart: string;
  #sample: { readonly volumes: readonly Volume[]; readonly sizes: PartitionSizes } | undefined;
  #uncommitted: Arrival[] = [];
  #committedAtMs: number;
  #arrived = 0;
  /** After a failure the whole pass ends, so that no volume has to wait for the others before it is tried again. */
  #hasFailed = false;

  constructor(context: MoveContext, onUnit: OnUnit, { signal, memoryBytes = 0 }: MoveOptions) {
    this.#context = context;
    this.#onUnit = onUnit;
    this.#call = { signal };
    this.#memory = new Semaphore('memory for moving blocks', Math.max(minMemoryBytes, memoryBytes), unlimited);
    this.#volumesAtStart = this.#describeVolumes();
    this.#committedAtMs = context.read.clock.monotonicMs();
  }

  /** Lists only the holders of these partitions, because all nodes take their samples at the same time. */
  async takeSample(layouts: readonly ClassLayout[], partitions: readonly number[]): Promise<PartitionSizes> {
    const holders = new Set(
      layouts.flatMap((layout) => partitions.flatMap((each) => holdersOfPartition(layout, each))),
    );
    const volumes = this.#context.registry.answering().filter(({ id }) => holders.has(id));
    const sizes = await estimateSizes(this.#context.inventory, { ...this.#call, volumes, partitions });
    this.#sample = { volumes, sizes };
    return sizes;
  }

  /** Returns the number of partitions that have finished. */
  async run(moves: readonly PartitionMove[]): Promise<number> {
    const bounds = { atOnce: perVolume.partitions, maxBytes: unlimited, bytesOf: () => 0 };
    const filling = [...Map.groupBy(moves, ({ target }) => target).values()].map((ofVolume) => {
      const share = new Semaphore('blocks for one volume', perVolume.bytes, unlimited);
      return eachBounded(ofVolume, bounds, (move) => this.#move(move, share), this.#call).catch((error: unknown) => {
        this.#hasFailed = true;
        throw error;
      });
    });
    await allDone(filling);
    await this.#commit();
    return this.#arrived;
  }

  async #move(move: PartitionMove, share: Semaphore): Promise<void> {
    if (this.#hasFailed || this.#describeVolumes() !== this.#volumesAtStart) return;
    if (move.layouts.some((layout) => planOf(layout) !== planOf(this.#context.layouts.known(layout.classId) ?? layout)))
      return;
    const finished = await this.#fill(move, share).catch((error: unknown) => {
      if (isCopysetError(error, 'timeout', 'volume.gone', 'node.unreachable', 'closed') && !this.#call.signal?.aborted)
        return [];
      throw error;
    });
    this.#uncommitted.push(...finished.map((layout) => ({ layout, partition: move.partition })));
    if (this.#context.read.clock.monotonicMs() - this.#committedAtMs >= commitEveryMs) await this.#commit();
  }

  /** Creates the missing copies. Returns the layouts in which the partition's copyset now has all blocks. */
  async #fill({ partition, layouts, target }: PartitionMove, share: Semaphore): Promise<ClassLayout[]> {
    const { registry, inventory, kv, read } = this.#context;
    const holdersIn = (layout: ClassLayout) => holdersOfPartition(layout, partition);
    const listed = [...new Set(layouts.flatMap(holdersIn))].filter((id) => registry.isAvailable(id));
    // A holder that does not answer may have the only copy of a block, unless the store has given it up.
    const isKnown = (id: VolumeId) => listed.includes(id) || this.#isGivenUp(id);
    const complete = new Set(
      layouts.filter(
        (layout) =>
          copysetOfPartition(layout, partition).every((id) => listed.includes(id)) && holdersIn(layout).every(isKnown),
      ),
    );
    const copy = async (item: InventoryItem) => {
      const layout = layouts.find(({ classId }) => classId === item.address.classId);
      if (layout === undefined) return;
      const lacking = lackingVolumes(wanted(layout, item.address.name), item.stored);
      // Only the pass that ends a move has to fence the blocks that need no new copy.
      if (!complete.has(layout) && !lacking.some((id) => listed.includes(id))) return;
      const { outcome, lacking: volumes = [] } = await this.#copy({ layout, item }, target, share);
      if (outcome === 'unfinished') complete.delete(layout);
      if (outcome === 'undecodable' && complete.has(layout))
        await enqueueRepairs(kv, [{ ...item.address, volumes }], read.clock.wallMs(), this.#call);
    };
    const volumes = listed.flatMap((id) => registry.volume(id) ?? []);
    if (layouts.every(({ classId }) => this.#wasEmpty(classId, partition, volumes))) return [...complete];
    const items = inventory.scanOf(volumes, { from: partition, to: partition + 1 }, this.#call);
    await eachBounded(items, { atOnce: perVolume.blocks, maxBytes: unlimited, bytesOf: () => 0 }, copy, this.#call);
    return [...complete];
  }

  /** Moves one block within the limits on memory. `onUnit` holds back further blocks for as long as it runs. */
  async #copy(block: MovingBlock, volume: VolumeId, share: Semaphore): Promise<BlockMove> {
    const { clock } = this.#context.read;
    const { storedBytes } = block.item;
    const minBytes = perVolume.bytes / (2 * perVolume.blocks);
    using _ = await share.acquire(Math.min(share.capacity, Math.max(minBytes, storedBytes)), this.#call);
    const startedMs = clock.monotonicMs();
    const memoryBytes = Math.min(
      this.#memory.capacity,
      storedBytes * (block.layout.coded === undefined ? 1 : block.layout.copies),
    );
    const moved = await this.#memory.use(memoryBytes, () => moveBlock(this.#context, block, this.#call), this.#call);
    const ok = moved.outcome === 'placed';
    if (!ok || moved.writes > 0)
      await this.#onUnit({ bytes: moved.bytes, ok, volume, tookMs: clock.monotonicMs() - startedMs });
    return moved;
  }

  /** In a small store, the sample has listed all own partitions, and most are empty. */
  #wasEmpty(classId: number, partition: number, volumes: readonly Volume[]): boolean {
    const size = this.#sample?.sizes(classId, partition);
    return size?.isExact === true && size.blocks === 0 && volumes.every((each) => this.#sample?.volumes.includes(each));
  }

  #isGivenUp(id: VolumeId): boolean {
    const { entry, volume } = this.#context.registry.get(id) ?? {};
    return volume === undefined && (entry?.state === 'lost' || entry?.state === 'retired');
  }

  #describeVolumes(): string {
    const { registry } = this.#context;
    return registry
      .all()
      .map(({ entry }) => `${entry.id} ${entry.state} ${registry.isAvailable(entry.id)}`)
      .join();
  }

  async #commit(): Promise<void> {
    const arrivals = this.#uncommitted;
    this.#uncommitted = [];
    this.#committedAtMs = this.#context.read.clock.monotonicMs();
    if (arrivals.length === 0) return;
    const committed = await commitArrivals(this.#context, arrivals, this.#call);
    this.#arrived += committed;
  }
}

/** Whether the block has fewer copies or fragments than its slots, apart from those on replaced or failing disks. */
function needsRepair({ registry }: MoveContext, { layout, item }: MovingBlock): boolean {
  const counting = item.stored.filter(({ volume, isDamaged }) => {
    const { state, cause } = registry.get(volume)?.entry ?? {};
    const mustLeave = state === 'retired' || cause === 'replaced' || cause === 'errors' || registry.isReadOnly(volume);
    return !isDamaged && !mustLeave;
  });
  const different = new Set(counting.map(({ volume, address }) => (layout.coded ? address.fragment : volume)));
  return different.size < copysetOf(layout, item.address.name).length;
}

/** Reads nothing if none of the volumes that lack the block has space for it. */
async function moveBlock(context: MoveContext, block: MovingBlock, call: CallOptions): Promise<BlockMove> {
  const { layout, item } = block;
  const lacking = lackingVolumes(wanted(layout, item.address.name), item.stored);
  const targets = lacking.filter((id) => context.registry.isAvailable(id));
  const need = { bytes: item.storedBytes, isRepair: needsRepair(context, block) };
  using claim = await context.spaceGuard.claimForPut(targets, need, call);
  const without = claim.refused;
  if (targets.length > 0 && without.length === targets.length) return { outcome: 'unfinished', writes: 0, bytes: 0 };
  try {
    if (layout.coded !== undefined) return await moveFragments(context, { ...block, without }, call);
    const { unrepaired, written, bytes } = await repairBlock(context, item.address, {
      ...call,
      verify: false,
      without,
    });
    return { outcome: unrepaired.length === 0 ? 'placed' : 'unfinished', writes: written.length, bytes };
  } catch (error) {
    if (!cannotRepairNow(error)) throw error;
    return { outcome: 'unfinished', writes: 0, bytes: 0 };
  }
}

/**
 * Commits the finished partitions of all classes together, and returns their number. If the layout was planned anew in
 * the meantime, they are left to the next pass. Comparing the copysets would not be enough: a partition may have moved
 * away and back, and the blocks that were written in between are then on other volumes.
 */
async function commitArrivals(context: MoveContext, arrivals: readonly Arrival[], call: CallOptions): Promise<number> {
  for (let tries = 0; tries < maxAttempts; tries++) {
    const stored = await Array.fromAsync(scanRecords(context.kv, layoutCodec, allLayouts, call));
    const layouts = stored.flatMap((before) => {
      const isSame = ({ layout, partition }: Arrival) =>
        layout.classId === before.record.classId &&
        planOf(layout) === planOf(before.record) &&
        before.record.moving.has(partition);
      const partitions = new Set(arrivals.filter(isSame).map(({ partition }) => partition));
      return partitions.size === 0 ? [] : { before, after: withoutMoving(before.record, partitions), partitions };
    });
    if (layouts.length > 0 && !(await changePlacement(context.kv, { volumes: [], layouts }, call))) continue;
    for (const { record } of stored) await context.layouts.refresh(record.classId, call);
    return layouts.reduce((sum, { partitions }) => sum + partitions.size, 0);
  }
  return 0;
}
