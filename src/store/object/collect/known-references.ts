/**
 * Tells repair whether an unreadable block is garbage.
 *
 * Repair meets blocks that it cannot read although nothing is lost: the remains of an aborted PUT, and garbage that
 * was only partly deleted. Only the catalog can tell them from lost data, and a scan of a large one takes hours. So
 * the marks of the last pass of garbage collection are kept, and answer that question:
 *
 * 1. A marked block may have a reference, so it never counts as garbage.
 * 2. For the other blocks, the references in the change log since the end of the mark phase are marked too.
 * 3. A block that is still unmarked has no reference now. A running write may be about to commit one.
 * 4. When the running writes have ended and the block is still unmarked, it is removed from the repair queue.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { removeCursor } from '../../catalog/positions.ts';
import { dequeueRepair, repairCodec, repairKey } from '../../catalog/repair-queue.ts';
import { readRecord } from '../../catalog/stored.ts';
import type { ConfirmCatalog } from '../../catalog/trash.ts';
import type { Change, Kv, KvStatus, Revision } from '../../kv/kv.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import type { WalkContext } from '../content/manifest.ts';
import type { RaiseBarrier } from '../running-writes.ts';
import { changesAfter, lostChanges } from './follow-log.ts';
import type { LiveSet } from './live-set.ts';
import { contentsOf, manifestsAtOnce, markContent } from './mark-phase.ts';
import { isInSlice } from './slices.ts';

/**
 * Resolves with those of the blocks that have no reference now. It may leave out any number of them, and rejects if the
 * change log or a manifest cannot be read.
 */
export type FindGarbage = (blocks: readonly BlockLocation[], options: CallOptions) => Promise<BlockLocation[]>;

/** The result of a mark phase whose reads were confirmed. It has all references up to `lastChange`. */
export type Marks = Pick<KvStatus, 'incarnation'> & {
  readonly lastChange: Change;
  readonly liveSet: LiveSet;
  /** A revision from before the first read of the mark phase. */
  readonly readSince: Revision;
  readonly confirmCatalog: ConfirmCatalog | undefined;
};

type Dependencies = WalkContext & { readonly kv: Kv; readonly clock: Clock; readonly raiseBarrier: RaiseBarrier };

/** Callers ask again about the blocks that do not fit. */
const maxSuspects = 10_000;
export const repairsDroppedAtOnce = 64;

export class KnownReferences {
  readonly #deps: Dependencies;
  readonly #marks: Marks;
  readonly #catchUp = shareNextCall((call) =>
    this.#readChanges(call).catch((error: unknown) => {
      this.#isInDoubt ||= isCopysetError(error, 'kv.compacted', 'conflict');
      throw error;
    }),
  );
  /** The unmarked blocks that callers have asked about. */
  readonly #suspects = new BoundedMap<string, BlockLocation>(maxSuspects);
  /** The changes up to this one are marked. An aborted call keeps its progress here for the next call. */
  #lastChange: Change;
  /** After a failed confirmation, a gap in the log or a possible rollback, the marks may lack a change. */
  #isInDoubt = false;

  constructor(deps: Dependencies, marks: Marks) {
    this.#deps = deps;
    this.#marks = marks;
    this.#lastChange = marks.lastChange;
  }

  /** See `FindGarbage`. Even if the call is aborted, `dropRepairs` examines the blocks. */
  async findGarbage(blocks: readonly BlockLocation[], call: CallOptions): Promise<BlockLocation[]> {
    const suspects = this.#unmarked(blocks);
    for (const block of suspects) this.#suspects.set(`${block.classId} ${block.name}`, block);
    if (suspects.length > 0) await this.#catchUp(call);
    return this.#unmarked(suspects);
  }

  /** Step 4. A failure is not reported, because the next two passes remove these entries anyway. */
  async dropRepairs(call: CallOptions): Promise<void> {
    const suspects = [...this.#suspects.values()];
    this.#suspects.clear();
    if (suspects.length > 0) await this.#dropRepairsOf(suspects, call).catch(throwIfBug);
    throwIfAborted(call.signal);
  }

  async #dropRepairsOf(suspects: readonly BlockLocation[], call: CallOptions): Promise<void> {
    const { kv, raiseBarrier, clock } = this.#deps;
    // The wait for the writes can be long, and `findGarbage` should be quick meanwhile.
    await this.#catchUp(call);
    if (this.#unmarked(suspects).length === 0) return;
    const barrier = await raiseBarrier(call);
    await barrier.passed(call);
    // A commit succeeds only when the outcome of earlier ones is settled. This one changes nothing.
    await removeCursor(kv, 'known references', call);
    await this.#catchUp(call);
    const read = (block: BlockLocation) => readRecord(kv, repairCodec, repairKey(block), call);
    const entries = await mapBounded(this.#unmarked(suspects), repairsDroppedAtOnce, read);
    // A newer entry may belong to a write that has not committed yet.
    const stale = entries.flatMap((entry) => (entry !== undefined && entry.revision <= barrier.revision ? entry : []));
    if (stale.length === 0) return;
    const beganMs = clock.monotonicMs();
    await this.#confirm(call);
    await mapBounded(stale, repairsDroppedAtOnce, (entry) => dequeueRepair(kv, entry, call));
    // A confirmation reads the whole catalog, so confirmations may take at most half of the time.
    await clock.sleep(clock.monotonicMs() - beganMs, call);
  }

  async #confirm(call: CallOptions): Promise<void> {
    try {
      await this.#deps.kv.confirmReads(this.#marks.readSince, call);
      await this.#marks.confirmCatalog?.(call);
    } catch (error) {
      this.#isInDoubt = true;
      throw error;
    }
  }

  #unmarked(blocks: readonly BlockLocation[]): BlockLocation[] {
    const { liveSet } = this.#marks;
    return this.#isInDoubt ? [] : blocks.filter((block) => isInSlice(liveSet.slice, block.name) && !liveSet.has(block));
  }

  async #readChanges(call: CallOptions): Promise<void> {
    const { kv } = this.#deps;
    const { liveSet, incarnation, confirmCatalog } = this.#marks;
    const { revision: end } = await kv.status(call);
    do {
      const changes = await changesAfter(kv, this.#lastChange, end, call);
      const last = changes.at(-1);
      if (last === undefined) break;
      const contents = changes.flatMap(contentsOf);
      await mapBounded(contents, manifestsAtOnce, (content) => markContent(this.#deps, liveSet, content, call));
      this.#lastChange = last;
    } while (this.#lastChange.revision < end);
    if ((await kv.status(call)).incarnation !== incarnation) throw lostChanges();
    await confirmCatalog?.(call);
  }
}
