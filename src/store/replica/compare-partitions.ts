/**
 * Finds missing copies without listing the whole site, and without waiting until all volumes answer. For each
 * partition:
 *
 * 1. Its holders are listed, and each block is compared with the layout. The catalog's objects are not read.
 * 2. If a holder is silent, the others are still compared. The silent one may be the only one that lists a block, so
 *    the partition is compared again when all its holders are available.
 *
 * Former holders are not listed, because the layout does not name them. Instead, the caller names its own volumes as
 * *sources*. A source is listed together with the holders of each partition of which it has extra copies.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { throwIfBug } from '../../base/errors.ts';
import { partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { RepairEntry } from '../catalog/repair-queue.ts';
import { type ClassLayout, holdersOfPartition } from '../layout/layout.ts';
import type { Volume } from '../volume/volume.ts';
import { areEnough, lackingVolumes } from './core/listed-block.ts';
import { type WantedSlot, wanted } from './core/wanted.ts';
import type { InventoryItem, MayHaveBlocks } from './inventory.ts';
import type { MoveContext } from './move-partitions.ts';

export type ComparisonScope = {
  /** Whether this partition of the class is compared, even if no source has extra copies of it. */
  readonly includes: (layout: ClassLayout, partition: number) => boolean;
  readonly sources: readonly VolumeId[];
};

/** Gets each batch of missing copies. Their partitions count as compared only after it has resolved. */
export type OnMissing = (missing: readonly RepairEntry[]) => Promise<void>;

/** Caches each volume's answer during one comparison. The value is undefined if the volume did not answer. */
type Probes = Map<VolumeId, MayHaveBlocks | undefined>;

type RunOptions = CallOptions & { readonly onPartition?: () => void };

const missingPerBatch = 1_000;

/** One comparison. Call `run` until `isDone` is true. */
export class Comparison {
  readonly #context: MoveContext;
  readonly #scope: ComparisonScope;
  readonly #unlistedSources: Set<VolumeId>;
  /** The sources that have extra copies, by class and partition. */
  readonly #sourcesOf = new Map<string, Set<VolumeId>>();
  readonly #left = new Set(Array(partitionCount).keys());
  #isRetry = false;

  constructor(context: MoveContext, scope: ComparisonScope) {
    this.#context = context;
    this.#scope = scope;
    this.#unlistedSources = new Set(scope.sources);
  }

  get isDone(): boolean {
    return this.#left.size === 0 && this.#unlistedSources.size === 0;
  }

  /** Whether a run has ended, so that only the partitions with a silent holder are left. */
  get isRetry(): boolean {
    return this.#isRetry;
  }

  /** Compares the partitions that are left. It does not reject because of a volume. */
  async run(onMissing: OnMissing, { signal, onPartition }: RunOptions = {}): Promise<void> {
    const call = { signal };
    const classes = (await this.#context.layouts.refreshAll(call)).map(({ classId }) => classId);
    for (const id of this.#unlistedSources) await this.#listSource(id, call);
    const probes: Probes = new Map();
    const [missing, compared]: [RepairEntry[], number[]] = [[], []];
    const flush = async () => {
      if (missing.length > 0) await onMissing(missing.splice(0));
      for (const partition of compared.splice(0)) this.#left.delete(partition);
    };
    for (const partition of [...this.#left]) {
      const layouts = classes.flatMap((classId) => this.#context.layouts.known(classId) ?? []);
      for await (const found of this.#compare(partition, { layouts, probes }, call)) {
        if (found === 'complete') compared.push(partition);
        else if (missing.push(found) >= missingPerBatch) await flush();
      }
      onPartition?.();
    }
    await flush();
    this.#isRetry = true;
  }

  async #listSource(id: VolumeId, call: CallOptions): Promise<void> {
    const { registry, inventory, layouts } = this.#context;
    if (registry.isSilent(id)) return;
    try {
      for await (const { address } of inventory.scanOf(this.#available([id]), { from: 0, to: partitionCount }, call)) {
        const [layout, partition] = [layouts.known(address.classId), partitionOf(address.name)];
        if (layout === undefined || holdersOfPartition(layout, partition).includes(id)) continue;
        this.#sourcesOf.getOrInsertComputed(`${layout.classId} ${partition}`, () => new Set()).add(id);
        this.#left.add(partition);
      }
      this.#unlistedSources.delete(id);
    } catch (error) {
      ignoreSilence(error, call);
    }
  }

  /** Yields the missing copies of one partition in all classes, and then `complete` if no holder was silent. */
  async *#compare(
    partition: number,
    { layouts, probes }: { readonly layouts: readonly ClassLayout[]; readonly probes: Probes },
    call: CallOptions,
  ): AsyncGenerator<RepairEntry | 'complete'> {
    const { registry, inventory } = this.#context;
    const classes = layouts.map((layout) => ({ layout, ids: this.#volumesToList(layout, partition) }));
    const ids = [...new Set(classes.flatMap((each) => each.ids))];
    const hasSilentHolder = ids.some((id) => registry.isSilent(id));
    if (hasSilentHolder && this.#isRetry) return;
    const volumes = this.#available(ids);
    const probe = async (volume: Volume) =>
      probes.set(volume.id, await inventory.probe(volume, call).catch((error: unknown) => ignoreSilence(error, call)));
    await Promise.all(volumes.filter(({ id }) => !probes.has(id)).map(probe));
    const answering = volumes.filter(({ id }) => probes.get(id) !== undefined);
    const isComplete = !hasSilentHolder && answering.length === volumes.length;
    // Most partitions of a small store are empty, and so are most classes of any store.
    const used = classes.filter((each) => each.ids.some((id) => probes.get(id)?.(each.layout.classId, partition)));
    const listed = answering.filter(({ id }) => used.some((each) => each.ids.includes(id)));
    const isListed = (id: VolumeId) => listed.some((volume) => volume.id === id);
    try {
      const items = listed.length === 0 ? [] : inventory.scanOf(listed, { from: partition, to: partition + 1 }, call);
      for await (const item of items) {
        const layout = used.find((each) => each.layout.classId === item.address.classId)?.layout;
        const lacking = layout === undefined ? [] : volumesToRepair(layout, item, isListed);
        if (lacking.length > 0) yield { ...item.address, volumes: lacking };
      }
      if (isComplete) yield 'complete';
    } catch (error) {
      ignoreSilence(error, call);
      // The next probes show which of the volumes is silent, so that a hung one does not delay each of its partitions.
      for (const { id } of listed) probes.delete(id);
    }
  }

  #volumesToList(layout: ClassLayout, partition: number): readonly VolumeId[] {
    const sources = this.#sourcesOf.get(`${layout.classId} ${partition}`);
    if (sources !== undefined) return [...holdersOfPartition(layout, partition), ...sources];
    const isCompared = !movesCopies(layout, partition) && this.#scope.includes(layout, partition);
    return isCompared ? holdersOfPartition(layout, partition) : [];
  }

  #available(ids: readonly VolumeId[]): Volume[] {
    const { registry } = this.#context;
    return ids.flatMap((id) => (registry.isOffline(id) ? [] : (registry.volume(id) ?? [])));
  }
}

/**
 * The repair job compares the holders of a moving partition of copies. Those of a code are compared here too, because
 * `status` counts each of their fragments unless the queue says that it is missing.
 */
function movesCopies(layout: ClassLayout, partition: number): boolean {
  return layout.coded === undefined && layout.moving.has(partition);
}

/** Returns the listed volumes that lack their copy or fragment of the block. */
function volumesToRepair(
  layout: ClassLayout,
  { address, stored }: InventoryItem,
  isListed: (id: VolumeId) => boolean,
): VolumeId[] {
  // Only the catalog can tell whether a block with too few fragments is lost or garbage.
  if (!areEnough(stored)) return [];
  const slots = wanted(layout, address.name);
  const intact = stored.filter(({ isDamaged }) => !isDamaged);
  const isEmpty = (slot: WantedSlot) =>
    !intact.some((each) => each.address.fragment === slot.address.fragment && slot.holders.includes(each.volume));
  if (movesCopies(layout, partitionOf(address.name)))
    return slots.every(isEmpty) ? lackingVolumes(slots, stored).filter(isListed) : [];
  // A slot that is being rebuilt does not count in `status` anyway, and all its blocks would flood the queue.
  const isCompared = ({ volume, earlier }: WantedSlot) =>
    [volume, ...earlier].every((id) => id !== undefined && isListed(id));
  return lackingVolumes(slots.filter(isCompared).filter(isEmpty), stored);
}

/** A volume whose listing fails counts as silent, whatever the reason is. */
function ignoreSilence(error: unknown, { signal }: CallOptions): undefined {
  throwIfAborted(signal);
  throwIfBug(error);
}
