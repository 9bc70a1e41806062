/** Compares what the volumes list for one block with what its slots should have. */
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { slotsNeeded } from './spare.ts';
import type { WantedSlot } from './wanted.ts';

/** A whole copy or a fragment on one volume. */
export type StoredAt = { readonly volume: VolumeId; readonly address: BlockAddress; readonly isDamaged?: true };

export function storedAt(volume: VolumeId, { address, isDamaged }: Omit<StoredAt, 'volume'>): StoredAt {
  return isDamaged ? { volume, address, isDamaged } : { volume, address };
}

/** Whether the slot's volume has the slot's address. Neither a damaged copy nor another fragment counts. */
export function isFilled(slot: WantedSlot, stored: readonly StoredAt[]): boolean {
  return stored.some((each) => !each.isDamaged && isIn(slot, each));
}

function isIn(slot: WantedSlot, { volume, address }: StoredAt): boolean {
  return volume === slot.volume && address.fragment === slot.address.fragment;
}

/** The volumes that lack the address of their slot. Holes are left out. */
export function lackingVolumes(slots: readonly WantedSlot[], stored: readonly StoredAt[]): VolumeId[] {
  return slots.flatMap((slot) => (isFilled(slot, stored) ? [] : (slot.volume ?? [])));
}

/** The copies or fragments that no slot wants where they are. */
export function extrasOf(slots: readonly WantedSlot[], stored: readonly StoredAt[]): StoredAt[] {
  return stored.filter((each) => !slots.some((slot) => isIn(slot, each)));
}

/** Whether these are enough to read the block, if they are intact. A fragment on two volumes counts once. */
export function areEnough(stored: readonly StoredAt[]): boolean {
  const distinct = new Set(stored.map(({ address }) => address.fragment));
  return stored[0] !== undefined && distinct.size >= slotsNeeded(stored[0].address.classId);
}
