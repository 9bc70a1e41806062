/** Says which address each volume should have for a block, in replicated and in coded classes. */
import type { BlockAddress } from '../../../contracts/storage/block-address.ts';
import { type BlockName, partitionOf } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ClassLayout, holdersOfSlot, type Slot, slotsOfPartition } from '../../layout/layout.ts';

export type WantedSlot = Slot & {
  readonly address: BlockAddress;
  /** The volumes that may have the address, newest first. */
  readonly holders: readonly VolumeId[];
};

/**
 * Returns the slots of a block with their addresses. For a coded class, item i is fragment i, and there are always k+m
 * items. The name rotates the fragments over the slots, because a disk with only parity would serve no reads.
 */
export function wanted(layout: ClassLayout, name: BlockName): WantedSlot[] {
  const { classId, coded } = layout;
  const slots = slotsOfPartition(layout, partitionOf(name));
  const rotation = coded === undefined ? 0 : rotationOf(name);
  return slots.map((_, index) => {
    const slot = slots[(index + rotation) % slots.length] as Slot;
    const address = { name, classId, fragment: coded === undefined ? 0 : index + 1 };
    return { volume: slot.volume, earlier: slot.earlier, address, holders: holdersOfSlot(slot) };
  });
}

/** Bytes 8 and 9 of the name, big endian. They are independent of the partition. This is part of the stored format. */
function rotationOf(name: BlockName): number {
  return Number.parseInt(name.slice(16, 20), 16);
}
