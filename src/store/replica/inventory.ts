/**
 * Lists all blocks and the volumes that store them, by merging the sorted lists of the volumes page by page. The
 * collector, repair and the count of under-replicated blocks use it.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import type { Clock } from '../../base/clock.ts';
import { addressBefore, type BlockAddress, compareBlocks } from '../../contracts/storage/block-address.ts';
import { partitionCount, partitionOf, shareOfNamesBefore } from '../../contracts/storage/block-name.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { BlockStat, Volume } from '../volume/volume.ts';
import { type StoredAt, storedAt } from './core/listed-block.ts';
import { ReturningVolumes } from './returning-volumes.ts';
import { type TolerantOptions, tryVolume, type VolumeRegistry, withVolumeTimeout } from './volume-registry.ts';

export type InventoryItem = {
  /** The address of the whole block, also in a coded class. */
  readonly address: BlockAddress;
  /** The block's copies or fragments. During and after a move, one volume can have several fragments. */
  readonly stored: readonly StoredAt[];
  /** The size of one copy, or the mean size of the fragments. */
  readonly storedBytes: number;
  /** Time of the latest write of any copy. */
  readonly newestWriteMs: number;
};

export type PartitionRange = { readonly from: number; readonly to: number };

export type SampleOptions = CallOptions & { readonly volumes?: readonly Volume[] | undefined };

type ScanOptions = TolerantOptions & {
  /**
   * Called for a volume that is new or has come back since the last page, as after a restart of its node. Its listing
   * begins after that page.
   */
  readonly onJoin?: (id: VolumeId) => void;
};

export type Sample = {
  /** The partitions that were listed completely. */
  readonly listed: ReadonlySet<number>;
  /** How many partitions the visited blocks amount to. This includes a share of one that was too large to list. */
  readonly extent: number;
};

/** If this returns false, the volume had no block of that class in the partition when it was probed. */
export type MayHaveBlocks = (classId: number, partition: number) => boolean;

const pageSize = 1000;
const highestFragment = 0xff;
/** A sample of this many blocks has an error of about 2 %. */
const sampleBlocks = 3_000;
const maxSampleBlocks = 4_000;
/** Up to this many copies, an estimate of the blocks is not worth a listing. */
const fewCopies = 100_000;

export class BlockInventory {
  readonly #registry: VolumeRegistry;
  readonly #clock: Clock;

  constructor(registry: VolumeRegistry, clock: Clock) {
    this.#registry = registry;
    this.#clock = clock;
  }

  /** The volumes that a scan would list if it began now. */
  answering(): Set<VolumeId> {
    return new Set(this.#registry.answering().map(({ id }) => id));
  }

  /** Number of copies on the volumes that answer. */
  async countCopies(options: CallOptions = {}): Promise<number> {
    const usages = await Promise.all(
      this.#registry
        .answering()
        .map((volume) => tryVolume(this.#clock, volume.id, options, (call) => volume.usage(call))),
    );
    return usages.reduce((sum, usage) => sum + (usage?.blocks ?? 0), 0);
  }

  /**
   * Roughly how many blocks the partitions have. Volumes count copies and fragments, so one page is listed to learn how
   * many of those a block has. If there are few, each of them counts as a block.
   */
  async estimateBlocks(partitions: PartitionRange, options: CallOptions = {}): Promise<number> {
    const copies = ((await this.countCopies(options)) * (partitions.to - partitions.from)) / partitionCount;
    if (copies <= fewCopies) return copies;
    for await (const items of this.scanPages(partitions, { ...options, onFailure: () => undefined }))
      return (copies * items.length) / items.reduce((sum, { stored }) => sum + stored.length, 0);
    return copies;
  }

  /**
   * Yields all blocks of the partitions in address order, from all volumes that answer. Rejects with `timeout` if a
   * volume stops answering.
   */
  async *scan(partitions: PartitionRange, options: CallOptions = {}): AsyncGenerator<InventoryItem> {
    for await (const items of this.scanPages(partitions, options)) yield* items;
  }

  /** Works like `scan`, but lists exactly these volumes. */
  async *scanOf(
    volumes: readonly Volume[],
    partitions: PartitionRange,
    options: CallOptions = {},
  ): AsyncGenerator<InventoryItem> {
    for await (const items of this.#pages(volumes, partitions, options)) yield* items;
  }

  /** Reads the first page of a volume. In a small store, that one call shows which partitions need no listing. */
  async probe(volume: Volume, options: CallOptions = {}): Promise<MayHaveBlocks> {
    const page = await withVolumeTimeout(this.#clock, options, (call) => volume.list({ limit: pageSize }, call));
    const found = new Set(page.map(({ address }) => address.classId * partitionCount + partitionOf(address.name)));
    const last = page[pageSize - 1];
    const unknownFrom = last === undefined ? partitionCount : partitionOf(last.address.name);
    return (classId, partition) => partition >= unknownFrom || found.has(classId * partitionCount + partition);
  }

  /**
   * Calls `visit` for the blocks of some of these partitions, until it has seen a few thousand. Block names are hashes,
   * so these partitions are a fair sample of the others. By default, it lists the volumes that answer.
   */
  async sample(
    partitions: Iterable<number>,
    visit: (item: InventoryItem) => void,
    { volumes, ...options }: SampleOptions = {},
  ): Promise<Sample> {
    const wanted = [...new Set(partitions)].sort((left, right) => left - right);
    const sampled = volumes ?? this.#registry.answering();
    let [done, seen, share] = [0, 0, 0];
    // Every call can wait for a busy disk. So one listing covers many partitions, and starts anew only after a gap.
    const listFrom = async (from: number) => {
      for await (const items of this.#pages(sampled, { from, to: partitionCount }, options)) {
        let partition = from;
        for (const item of items) {
          partition = partitionOf(item.address.name);
          const before = done;
          while ((wanted[done] ?? partitionCount) < partition) done += 1;
          if (done > before && seen >= sampleBlocks) return;
          if (partition !== wanted[done]) continue;
          visit(item);
          if (++seen < maxSampleBlocks) continue;
          share = shareOfNamesBefore(item.address.name) * partitionCount - partition;
          return;
        }
        if (partition !== wanted[done]) return;
      }
      done = wanted.length;
    };
    for (let from = wanted[0]; from !== undefined && seen < sampleBlocks; from = wanted[done]) await listFrom(from);
    return { listed: new Set(wanted.slice(0, done)), extent: done + share };
  }

  /**
   * Works like `scan`, but yields a page of blocks at a time, which is faster for large listings. With `onFailure`, the
   * listing goes on without a volume that fails. With `onJoin`, it includes volumes that come back in the meantime.
   */
  scanPages(partitions: PartitionRange, options: ScanOptions = {}): AsyncGenerator<readonly InventoryItem[]> {
    return this.#pages(this.#registry.answering(), partitions, options);
  }

  async *#pages(
    volumes: readonly Volume[],
    partitions: PartitionRange,
    options: ScanOptions,
  ): AsyncGenerator<readonly InventoryItem[]> {
    const byId = new Map(volumes.map((volume) => [volume.id, new VolumeList(volume, partitions)]));
    const returning = options.onJoin && new ReturningVolumes(this.#registry, volumes);
    const fill = async (list: VolumeList) => {
      if (options.onFailure === undefined) return withVolumeTimeout(this.#clock, options, (call) => list.fill(call));
      const isFilled = await tryVolume(this.#clock, list.id, options, (call) => list.fill(call).then(() => true));
      if (isFilled !== true) list.isLast = true;
    };
    const steps = new Steps(this.#clock);
    for (;;) {
      throwIfAborted(options.signal);
      const lists = [...byId.values()];
      await Promise.all(lists.filter((list) => list.needsPage).map(fill));
      const items = mergeLists(lists);
      const last = items.at(-1);
      if (last === undefined) return;
      yield items;
      if (lists.some(({ isLast }) => !isLast) && steps.isPauseDue()) await steps.pause(options);
      for (const list of lists) list.dropUpTo(last.address);
      for (const volume of returning?.take() ?? []) {
        byId.set(volume.id, new VolumeList(volume, partitions, { ...last.address, fragment: highestFragment }));
        options.onJoin?.(volume.id);
      }
    }
  }
}

/** Lists the blocks that one volume has in a range of partitions, page by page. */
class VolumeList implements ListedPage {
  readonly #volume: Volume;
  readonly #partitions: PartitionRange;
  #after: BlockAddress | undefined;
  stats: readonly BlockStat[] = [];
  isLast: boolean;

  constructor(volume: Volume, partitions: PartitionRange, after = addressBefore(partitions.from)) {
    this.#volume = volume;
    this.#partitions = partitions;
    this.#after = after;
    this.isLast = partitions.from >= partitions.to;
  }

  get id(): VolumeId {
    return this.#volume.id;
  }

  /** Whether there is another page, and the current one has no block left that it lists completely. */
  get needsPage(): boolean {
    const [first] = this.stats;
    return !this.isLast && (first === undefined || !listsAllOf(this, first.address));
  }

  async fill(options: CallOptions): Promise<void> {
    const { from, to } = this.#partitions;
    const only = to - from === 1 ? { partition: from } : {};
    const page = await this.#volume.list({ after: this.#after, limit: pageSize, ...only }, options);
    const inRange = page.filter(({ address }) => partitionOf(address.name) < to);
    this.stats = [...this.stats, ...inRange];
    this.isLast = page.length < pageSize || inRange.length < page.length;
    this.#after = page.at(-1)?.address;
  }

  dropUpTo(last: BlockAddress): void {
    const left = this.stats.findIndex(({ address }) => compareBlocks(address, last) > 0);
    if (left !== 0) this.stats = left < 0 ? [] : this.stats.slice(left);
  }
}

export type ListedPage = {
  readonly id: VolumeId;
  readonly stats: readonly BlockStat[];
  /** This is the last page. */
  readonly isLast: boolean;
};

/**
 * Merges the volumes' pages into one item per block, in address order. It stops at the first block for which a later
 * page could list another copy or fragment. In a large site, most lists begin after that block, and cost nothing more.
 */
export function mergeLists(lists: readonly ListedPage[]): InventoryItem[] {
  const shortest = findShortest(lists);
  const copies: { readonly volume: VolumeId; readonly stat: BlockStat }[] = [];
  for (const { id, stats } of lists) {
    for (const stat of stats) {
      if (shortest !== undefined && !listsAllOf(shortest, stat.address)) break;
      copies.push({ volume: id, stat });
    }
  }
  // The sort is stable, and merges runs that are already sorted.
  copies.sort((left, right) => compareBlocks(left.stat.address, right.stat.address));
  const items: InventoryItem[] = [];
  for (let at = 0, copy = copies[0]; copy !== undefined;) {
    const address = { ...copy.stat.address, fragment: 0 };
    const stored: StoredAt[] = [];
    let [newestWriteMs, totalBytes] = [0, 0];
    for (; copy !== undefined && compareBlocks(copy.stat.address, address) === 0; copy = copies[++at]) {
      stored.push(storedAt(copy.volume, copy.stat));
      newestWriteMs = Math.max(newestWriteMs, copy.stat.writtenAtMs);
      totalBytes += copy.stat.storedBytes;
    }
    items.push({ address, stored, storedBytes: Math.ceil(totalBytes / stored.length), newestWriteMs });
  }
  return items;
}

/** Whether later pages have nothing of the block. A page can end between two fragments of its last block. */
function listsAllOf({ stats, isLast }: ListedPage, block: BlockAddress): boolean {
  const end = stats.at(-1)?.address;
  if (isLast || end === undefined) return isLast;
  const order = compareBlocks(block, end);
  return order < 0 || (order === 0 && !isCodedClass(block.classId));
}

/** Returns the page that ends at the lowest address. The last page of a volume does not count. */
function findShortest(lists: readonly ListedPage[]): ListedPage | undefined {
  let shortest: { readonly list: ListedPage; readonly end: BlockAddress } | undefined;
  for (const list of lists) {
    if (list.isLast) continue;
    const end = list.stats.at(-1)?.address;
    if (end === undefined) return list;
    if (shortest === undefined || compareBlocks(end, shortest.end) < 0) shortest = { list, end };
  }
  return shortest?.list;
}
