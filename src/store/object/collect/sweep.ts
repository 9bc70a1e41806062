/**
 * The sweep phase of garbage collection. Asking every volume about every dead block would take too long in a large
 * site, so the collector lists its slice once, and deletes only the copies that it has listed. Each batch of the
 * listing is matched with a range of the trash. These ranges leave no gaps, because a block without copies can have an
 * entry too. For each page of such a range:
 *
 * 1. Look at the entries, only to learn which volumes have blocks to delete.
 * 2. Take delete tokens from those volumes.
 * 3. Read the entries again. Only this read decides. If a write protects a block after it, the write's put is newer
 *    than the tokens, and the volumes refuse the delete.
 * 4. Delete the copies of the blocks that are due, and then their entries.
 *
 * The other unreferenced blocks of the batch go into the trash. A volume that stops answering is left out until it
 * comes back. It keeps the garbage that was swept in the meantime, which a later pass finds again.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { successor } from '../../../base/bytes.ts';
import { type Clock, isMisdated } from '../../../base/clock.ts';
import { type CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { trashKey } from '../../catalog/records/trash.ts';
import type { KeyRange } from '../../catalog/stored.ts';
import {
  type ConfirmCatalog,
  forgetBlocks,
  readTrash,
  restoreBlocks,
  type TrashEntry,
  trashBlocks,
} from '../../catalog/trash.ts';
import type { Kv } from '../../kv/kv.ts';
import type { BlockLocation, BlockStore } from '../../replica/block-store.ts';
import type { BlockInventory, InventoryItem } from '../../replica/inventory.ts';
import type { LiveSet } from './live-set.ts';
import { keysOf } from './slices.ts';

/** How long a block stays in the trash at most while an unresponsive cache tier may still have it. */
const tierTimeoutMs = 24 * 60 * 60 * 1000;
/** Pages are small, so that few puts happen between taking a page's delete tokens and deleting its blocks. */
const trashPage = 100;
const batchesAtOnce = 4;
const candidatesAtOnce = 1000;

type SweepDependencies = {
  readonly kv: Kv;
  readonly blocks: BlockStore;
  readonly inventory: BlockInventory;
  readonly clock: Clock;
  readonly onProgress?: ((records: number) => void) | undefined;
};

export type SweepRules = {
  readonly liveSet: LiveSet;
  /** Whether the block of this entry may be deleted if it is not marked. */
  readonly isDue: (entry: TrashEntry) => boolean;
  /**
   * Younger blocks stay out of the trash, because a running write may have written them. This is only an optimization,
   * because the next pass would restore such blocks anyway.
   */
  readonly writtenBeforeMs: number;
  readonly confirmCatalog: ConfirmCatalog | undefined;
  /** Rejects if damage to the catalog may have hidden a reference from the mark phase. Only its first call is slow. */
  readonly confirmMarks: () => Promise<void>;
};

/** One run of the sweep phase. */
export class Sweep {
  readonly counts = { trashed: 0, purged: 0, rescued: 0 };
  /** The size of one copy of the referenced blocks in each placement class. */
  readonly referencedBytes = new Map<number, number>();
  /** The volumes whose listing has failed, or on which a call has timed out. */
  readonly leftOut = new Map<VolumeId, CopysetError>();
  /** The volumes in `leftOut` that have not come back. */
  readonly #absent = new Set<VolumeId>();
  readonly #deps: SweepDependencies;
  readonly #rules: SweepRules;
  readonly #call: CallOptions;
  /** Blocks for the trash, in ascending order. */
  readonly #candidates: BlockLocation[] = [];
  /** The first candidates for which the catalog had no space. */
  #refused: readonly BlockLocation[] | undefined;

  constructor(deps: SweepDependencies, rules: SweepRules, call: CallOptions) {
    this.#deps = deps;
    this.#rules = rules;
    this.#call = call;
  }

  async run(): Promise<void> {
    const running: Promise<readonly BlockLocation[]>[] = [];
    try {
      for await (const { items, trash } of this.#batches()) {
        const batch = this.#sweep(items, trash);
        batch.catch(() => undefined); // The failure is thrown when the batch is awaited.
        running.push(batch);
        if (running.length === batchesAtOnce) await this.#propose((await running.shift()) ?? []);
      }
      for (const batch of running) await this.#propose(await batch);
      await this.#fillTrash();
      await this.#useReserve();
    } finally {
      await Promise.allSettled(running);
    }
  }

  async *#batches(): AsyncGenerator<{ readonly items: readonly InventoryItem[]; readonly trash: KeyRange }> {
    const { slice } = this.#rules.liveSet;
    const onFailure = (id: VolumeId, error: CopysetError) => this.#leaveOut(id, error);
    const onJoin = (id: VolumeId) => void this.#absent.delete(id);
    const keys = keysOf('trash', slice);
    let { from } = keys;
    for await (const items of this.#deps.inventory.scanPages(slice, { ...this.#call, onFailure, onJoin })) {
      const to = successor(trashKey((items.at(-1) as InventoryItem).address));
      yield { items, trash: { from, to } };
      from = to;
    }
    yield { items: [], trash: { from, to: keys.to } };
  }

  #leaveOut(id: VolumeId, error: CopysetError): void {
    this.leftOut.set(id, error);
    this.#absent.add(id);
  }

  /** Resolves with the blocks of the batch that belong into the trash. */
  async #sweep(items: readonly InventoryItem[], { from, to }: KeyRange): Promise<BlockLocation[]> {
    const { kv, clock } = this.#deps;
    const { liveSet, writtenBeforeMs } = this.#rules;
    const unmarked = new Map<string, InventoryItem>();
    for (const item of items) {
      const { classId } = item.address;
      if (!liveSet.has(item.address)) unmarked.set(idOf(item.address), item);
      else this.referencedBytes.set(classId, (this.referencedBytes.get(classId) ?? 0) + item.storedBytes);
    }
    for (let next = from; ;) {
      throwIfAborted(this.#call.signal);
      this.#deps.onProgress?.(next === from ? items.length : 0);
      const seen = await readTrash(kv, { from: next, to, limit: trashPage }, this.#call);
      const last = seen.at(-1);
      if (last === undefined) break;
      const range = { from: next, to: successor(last.key) };
      await this.#emptyPage(seen, range, unmarked);
      for (const { block } of seen) unmarked.delete(idOf(block));
      next = range.to;
    }
    return [...unmarked.values()]
      .filter(({ newestWriteMs }) => newestWriteMs < writtenBeforeMs || isMisdated(newestWriteMs, clock))
      .map(({ address }) => address);
  }

  async #emptyPage(seen: readonly TrashEntry[], range: KeyRange, listed: ReadonlyMap<string, InventoryItem>) {
    const [{ kv, blocks, clock }, call] = [this.#deps, this.#call];
    const { liveSet, isDue, confirmCatalog } = this.#rules;
    const isReferenced = ({ block }: TrashEntry) => liveSet.has(block);
    const isExpired = (entry: TrashEntry) => !isReferenced(entry) && isDue(entry);
    if (!seen.some((entry) => isReferenced(entry) || isExpired(entry))) return;
    await this.#rules.confirmMarks();
    const copiesOf = ({ block }: TrashEntry) => listed.get(idOf(block))?.stored ?? [];
    const holders = new Set(seen.filter(isExpired).flatMap((entry) => copiesOf(entry).map(({ volume }) => volume)));
    // Only a volume that hangs is left out from here on, because it would cost every page the whole timeout.
    const onFailure = (id: VolumeId, error: CopysetError) => {
      if (error.code === 'timeout') this.#leaveOut(id, error);
    };
    const asking = { ...call, onFailure };
    const tokens = await blocks.deleteTokens(holders.difference(this.#absent), asking);
    const page = await readTrash(kv, { ...range, limit: trashPage }, call);
    await confirmCatalog?.(call);
    const rescued = await restoreBlocks(kv, page.filter(isReferenced), call);
    const expired = page.filter(isExpired);
    const isGone = await Promise.all(
      expired.map((entry) => blocks.purge({ ...entry.block, stored: copiesOf(entry) }, tokens, asking)),
    );
    const givenUpMs = clock.wallMs() - tierTimeoutMs;
    const done = expired.filter(({ record }, at) => isGone[at] || record.sinceMs < givenUpMs);
    const purged = await forgetBlocks(kv, done, { ...call, confirmCatalog });
    this.counts.rescued += rescued;
    this.counts.purged += purged;
  }

  async #propose(blocks: readonly BlockLocation[]): Promise<void> {
    for (const block of blocks) if (this.#candidates.push(block) === candidatesAtOnce) await this.#fillTrash();
  }

  async #fillTrash(): Promise<void> {
    const [{ kv, clock }, call] = [this.#deps, this.#call];
    const candidates = this.#candidates.splice(0);
    if (this.#refused !== undefined) return;
    if (candidates.length > 0) await this.#rules.confirmMarks();
    try {
      this.counts.trashed += await trashBlocks(kv, candidates, clock.wallMs(), call);
    } catch (error) {
      if (!isCopysetError(error, 'disk.full')) throw error;
      this.#refused = candidates;
    }
  }

  /**
   * The reserved disk space is enough for a few trash records. Deleting their blocks frees space for the rest. This
   * comes after all deletes, because it fails if the reserve is used up.
   */
  async #useReserve(): Promise<void> {
    const { kv, clock } = this.#deps;
    const essential = { ...this.#call, isEssential: true };
    this.counts.trashed += await trashBlocks(kv, this.#refused ?? [], clock.wallMs(), essential);
  }
}

function idOf({ name, classId }: BlockLocation): string {
  return `${name} ${classId}`;
}
