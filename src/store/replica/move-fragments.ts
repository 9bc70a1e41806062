/**
 * Brings the fragments of one block into their slots, for a partition that moves. Unlike a copy, a fragment fits only
 * one slot, and the volumes may list too few of them to rebuild the others. Nothing is deleted here.
 *
 * 1. A fragment that a receiving volume has already is fenced, because its delete may be on its way.
 * 2. A fragment that any other volume lists is verified and copied, so each byte moves once. If that volume is very
 *    slow, which may be why it is drained, step 3 is tried first.
 * 3. The remaining fragments are rebuilt from k others, after the block was checked against its name.
 * 4. A block that cannot be decoded is either lost for now, or garbage from an aborted PUT or an interrupted purge.
 *    It need not hold up its partition if each intact fragment is in its slot. The repair queue then takes it over.
 */

import { present } from '../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { giveAtEnd } from '../../base/memory/block-memory.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type ClassLayout, copysetOf } from '../layout/layout.ts';
import type { SealedBlock } from '../volume/stored-form.ts';
import type { Volume } from '../volume/volume.ts';
import { rebuildFragments } from './coded/check-block.ts';
import { readTimed, slowSlots } from './coded/slot-health.ts';
import { areEnough, isFilled, type StoredAt } from './core/listed-block.ts';
import { slotsNeeded } from './core/spare.ts';
import { type WantedSlot, wanted } from './core/wanted.ts';
import type { InventoryItem } from './inventory.ts';
import type { RepairContext } from './repair-block.ts';
import { withVolumeTimeout } from './volume-registry.ts';

export type MovingBlock = {
  readonly layout: ClassLayout;
  readonly item: InventoryItem;
  /** Volumes that get nothing now, because they have no space. */
  readonly without?: readonly VolumeId[];
};

export type BlockMove = {
  /**
   * - `placed`: every slot that has a volume has its copy or fragment.
   * - `undecodable`: step 4 applies, so the caller must queue the block before it ends the move.
   * - `unfinished`: a volume has failed or is lacking, or the listing is outdated. The move must be repeated.
   */
  readonly outcome: 'placed' | 'undecodable' | 'unfinished';
  /** The volumes for the entry in the repair queue. */
  readonly lacking?: readonly VolumeId[];
  /** The number of copies or fragments that were written, and their size. A fragment can be empty. */
  readonly writes: number;
  readonly bytes: number;
};

/**
 * - `lost`: no volume has an intact fragment for the slot.
 * - `unknown`: a volume that lists the fragment did not answer, or is too slow to be asked.
 * - `failed`: the slot's own volume cannot take the fragment now.
 */
type SlotState = 'filled' | 'lost' | 'unknown' | 'failed';

/** A drain keeps even a healthy disk busy, so only reads that take this long are worth k reads from other disks. */
const slowSourceMs = 1_000;

/** Fills the block's slots in `layout`. A failure of a volume is part of the result, and is not thrown. */
export async function moveFragments(
  context: RepairContext,
  { layout, item, without = [] }: MovingBlock,
  call: CallOptions,
): Promise<BlockMove> {
  const slots = wanted(layout, item.address.name).filter(({ volume }) => volume !== undefined);
  const filler = new SlotFiller(context, call);
  const rebuild = () => rebuildFragments(context, item.address, call).catch(ignoreUnavailable);
  const slow = slowSlots(context.read, slots, { minMs: slowSourceMs }).filter(
    (slot) => !isFilled(slot, item.stored) && slot.volume !== undefined && context.registry.isAvailable(slot.volume),
  );
  using early = slow.length > 0 && areEnough(item.stored) ? await rebuild() : undefined;
  const fill = async (slot: WantedSlot): Promise<SlotState> => {
    if (without.some((id) => id === slot.volume)) return 'failed';
    return early && slow.includes(slot) ? 'unknown' : filler.keepOrCopy(slot, item.stored);
  };
  const states = await allDone(slots.map(fill));
  const isEmpty = (state: SlotState | undefined) => state === 'lost' || state === 'unknown';
  const rebuilds = states.some(isEmpty) && areEnough(item.stored);
  using fragments = rebuilds ? (early ?? (await rebuild())) : undefined;
  const putRebuilt = async (slot: WantedSlot, at: number) => {
    if (fragments === undefined || !isEmpty(states[at])) return states[at];
    return filler.put(slot, present(fragments[slot.address.fragment - 1], 'a rebuilt fragment'));
  };
  const after = new Set(await allDone(slots.map(putRebuilt)));
  if (after.has('failed') || after.has('unknown') || needsDrainingVolume(context, { layout, item }))
    return { ...filler.written, outcome: 'unfinished' };
  if (!after.has('lost')) return { ...filler.written, outcome: 'placed' };
  // The collector may have deleted the block since it was listed. Queueing it would make `status` report a risk.
  if (rebuilds && (await filler.isAnyGone(item.stored))) return { ...filler.written, outcome: 'unfinished' };
  // A block with k fragments is probably in use, and a volume may only have been busy. So `status` must count it.
  const lacking = rebuilds ? slots.flatMap(({ volume }, at) => (states[at] === 'lost' ? (volume ?? []) : [])) : [];
  return { ...filler.written, outcome: 'undecodable', lacking };
}

/**
 * If other volumes are lost during a drain, its slot can become a hole. The end of the move tells the operator that the
 * disk may be removed, so the move must not end while the block would have no spare fragment without that disk.
 */
function needsDrainingVolume({ registry }: RepairContext, { layout, item }: MovingBlock): boolean {
  if (copysetOf(layout, item.address.name).length > slotsNeeded(layout.classId)) return false;
  return areEnough(item.stored) && item.stored.some(({ volume }) => registry.get(volume)?.entry.state === 'draining');
}

function ignoreUnavailable(error: unknown): undefined {
  if (!isCopysetError(error, 'block.unavailable')) throw error;
}

class SlotFiller {
  readonly written = { writes: 0, bytes: 0 };
  readonly #context: RepairContext;
  readonly #call: CallOptions;

  constructor(context: RepairContext, call: CallOptions) {
    this.#context = context;
    this.#call = call;
  }

  /** Steps 1 and 2. */
  async keepOrCopy(slot: WantedSlot, stored: readonly StoredAt[]): Promise<SlotState> {
    const { address } = slot;
    const id = present(slot.volume, 'the volume of a slot');
    if (!this.#context.registry.isAvailable(id)) return 'failed';
    if (isFilled(slot, stored)) {
      if (slot.earlier.length === 0) return 'filled';
      const kept = await this.#ask(id, (volume, call) => volume.stat(address, { ...call, keep: true }));
      if (kept instanceof CopysetError) return 'failed';
      if (kept !== undefined && !kept.isDamaged) return 'filled';
    }
    let state: SlotState = 'lost';
    for (const source of stored.filter((each) => each.address.fragment === address.fragment)) {
      const fragment = await this.#ask(source.volume, (volume, call) =>
        readTimed(this.#context.read, volume, address, call),
      );
      if (!(fragment instanceof CopysetError)) {
        using _ = giveAtEnd(fragment.payload);
        return await this.put(slot, fragment);
      }
      if (!isCopysetError(fragment, 'block.damaged', 'block.missing')) state = 'unknown';
    }
    return state;
  }

  async put(slot: WantedSlot, fragment: SealedBlock): Promise<SlotState> {
    const id = present(slot.volume, 'the volume of a slot');
    const result = await this.#ask(id, (volume, call) => this.#context.spaceGuard.put(volume, fragment, call));
    if (result instanceof CopysetError) {
      this.#context.read.onFailure(id, result);
      return 'failed';
    }
    this.written.writes += 1;
    this.written.bytes += fragment.payloadBytes;
    return 'filled';
  }

  /** Whether a volume answers that it no longer has a fragment that it has listed. */
  async isAnyGone(listed: readonly StoredAt[]): Promise<boolean> {
    const stat = ({ volume: id, address }: StoredAt) => this.#ask(id, (volume, call) => volume.stat(address, call));
    return (await allDone(listed.map(stat))).includes(undefined);
  }

  /** Returns the volume's answer or its error. */
  async #ask<T>(id: VolumeId, ask: (volume: Volume, call: CallOptions) => Promise<T>): Promise<T | CopysetError> {
    const volume = this.#context.registry.volume(id);
    if (volume === undefined) return new CopysetError('closed', `volume ${id} is not open`);
    try {
      return await withVolumeTimeout(this.#context.read.clock, this.#call, (call) => ask(volume, call));
    } catch (error) {
      throwIfAborted(this.#call.signal);
      throwIfBug(error);
      return toCopysetError(error);
    }
  }
}
