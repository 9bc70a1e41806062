/** Counts how many disks, nodes, racks or zones may fail before a block cannot be read. */
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import { codeOfClass } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { Slot } from '../../layout/layout.ts';

export type SpareQuestion = {
  /** The number of slots that must remain. */
  readonly needed: number;
  /** Whether the volume has its data and can be read. By default, every volume counts. */
  readonly counts?: (id: VolumeId) => boolean;
  /** What the volume fails with, or undefined if it outlives all such failures. By default, each fails alone. */
  readonly domainOf?: (id: VolumeId) => string | undefined;
};

/** The number of slots that a read needs: k fragments, or one copy. */
export function slotsNeeded(classId: ClassId): number {
  return codeOfClass(classId)?.data ?? 1;
}

/** Returns a slot that does not move for each of the volumes. */
export function settledSlots(volumes: readonly VolumeId[]): Slot[] {
  return volumes.map((volume) => ({ volume, earlier: [] }));
}

/**
 * Returns how many domains may fail, whichever they are, so that `needed` slots remain. The result is -1 if too few are
 * left already, and infinite if enough slots are in no domain.
 *
 * A block of a moving slot may be on any one of its holders. So the slot counts only if all of them do, and it fails
 * with each of their domains. The result can therefore be too low during a move, but it is never too high.
 */
export function spare(slots: readonly Slot[], question: SpareQuestion): number {
  const { needed, counts = () => true, domainOf = (id) => id } = question;
  const sizes = new Map<string, number>();
  let left = 0;
  for (const { volume, earlier } of slots) {
    const holders = [volume, ...earlier];
    if (!holders.every((id): id is VolumeId => id !== undefined && counts(id))) continue;
    left++;
    for (const domain of new Set(holders.map((id) => domainOf(id))))
      if (domain !== undefined) sizes.set(domain, (sizes.get(domain) ?? 0) + 1);
  }
  if (left < needed) return -1;
  const largestFirst = [...sizes.values()].sort((one, other) => other - one);
  for (const [failed, size] of largestFirst.entries()) {
    left -= size;
    if (left < needed) return failed;
  }
  return Number.POSITIVE_INFINITY;
}
