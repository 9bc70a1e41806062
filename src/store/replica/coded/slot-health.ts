/** Predicts whether a slot will give its fragment. The answers affect only the speed of a read, never its result. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { readSealed } from '../../volume/read-block.ts';
import type { Volume } from '../../volume/volume.ts';
import type { ReadContext } from '../cached-copies.ts';
import { isSlow } from '../core/speed.ts';
import type { WantedSlot } from '../core/wanted.ts';
import { isAvoided } from '../read-copies.ts';

/** Whether one of the slot's holders is worth asking. */
export function isReady(context: ReadContext, { holders }: WantedSlot): boolean {
  return holders.some((id) => answersSoon(context, id));
}

/** Whether the fragment is readable on whichever holder has it. That is not so while a lost volume is being rebuilt. */
export function isIntact(context: ReadContext, { volume, earlier }: WantedSlot): boolean {
  return answersSoon(context, volume) && earlier.every((id) => answersSoon(context, id));
}

/**
 * Returns the slots whose reads have lately taken much longer than those of the others, and at least `minMs`. `bytes`
 * is the size of the reads, or undefined for those of `readTimed`.
 */
export function slowSlots(
  { registry, clock }: ReadContext,
  slots: readonly WantedSlot[],
  { bytes, minMs = 0 }: { readonly bytes?: number; readonly minMs?: number } = {},
): WantedSlot[] {
  const nowMs = clock.monotonicMs();
  const msOf = ({ holders }: WantedSlot) =>
    Math.max(0, ...holders.map((id) => registry.get(id)?.speed.expectedMs(bytes, nowMs) ?? 0));
  const timesMs = slots.map(msOf);
  const medianMs = timesMs.toSorted((one, other) => one - other)[slots.length >> 1] ?? 0;
  const isTooLong = (ms = 0) => ms >= minMs && isSlow({ bytes: bytes ?? 0, ms }, medianMs);
  return slots.filter((_, at) => isTooLong(timesMs[at]));
}

/** Reads a whole fragment, and records for `slowSlots` how long that took. */
export async function readTimed(
  { registry, clock }: ReadContext,
  volume: Volume,
  address: BlockAddress,
  call: CallOptions,
): ReturnType<typeof readSealed> {
  const speed = registry.get(volume.id)?.speed;
  const startedMs = clock.monotonicMs();
  try {
    const fragment = await readSealed(volume, address, call);
    speed?.recordRead(undefined, clock.monotonicMs() - startedMs, clock.monotonicMs());
    return fragment;
  } catch (error) {
    speed?.recordUnfinishedRead(undefined, clock.monotonicMs() - startedMs, clock.monotonicMs());
    throw error;
  }
}

function answersSoon({ registry, clock }: ReadContext, id: VolumeId | undefined): boolean {
  const registered = id && registry.get(id);
  return registered?.volume !== undefined && !registered.isOffline && !isAvoided(registered, clock.monotonicMs());
}
