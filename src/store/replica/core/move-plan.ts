/**
 * Decides, without I/O, which moving partitions a node works on and in which order. A partition belongs to the node of
 * the volume that receives it, so all nodes and disks take part in a repair, and each block crosses the network once.
 */
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ClassLayout, copysetOfPartition, type Slot, slotsOfPartition } from '../../layout/layout.ts';
import { slotsNeeded } from './spare.ts';

export type MoveFacts = {
  readonly isAvailable: (id: VolumeId) => boolean;
  /** Whether this node fills the volume. */
  readonly isOwn: (id: VolumeId) => boolean;
  /** The estimated number of blocks. */
  readonly blocksIn: (classId: number, partition: number) => number;
};

/** One partition, in all classes in which this node moves it. One listing serves all of them. */
export type PartitionMove = {
  readonly partition: number;
  readonly layouts: readonly ClassLayout[];
  /** The volume that receives the most urgent blocks. */
  readonly target: VolumeId;
  readonly blocks: number;
  /** Moves with a lower number come first. */
  readonly urgency: number;
};

/** Partitions that have all their copies come after those that do not, and empty ones come last. */
const urgencies = { complete: 100, empty: 200 };

/** The volume that a moving partition is copied to. Undefined if no volume of its copyset is available. */
function targetOf(layout: ClassLayout, partition: number, { isAvailable }: MoveFacts): VolumeId | undefined {
  const previous = layout.moving.get(partition) ?? [];
  const available = copysetOfPartition(layout, partition).filter(isAvailable);
  const slots = layout.coded?.slots[partition];
  // A volume of a coded class also receives data if it only changes its slot.
  const receives = (id: VolumeId) =>
    slots?.some(({ volume, earlier }) => volume === id && earlier.length > 0) ?? !previous.includes(id);
  return available.find(receives) ?? available[0];
}

/** The number of copies or fragments that every block of a moving partition still has. */
function countLeft(layout: ClassLayout, partition: number, { isAvailable }: MoveFacts): number {
  const isWhole = ({ volume, earlier }: Slot) =>
    [volume, ...earlier].every((id) => id !== undefined && isAvailable(id));
  if (layout.coded !== undefined) return slotsOfPartition(layout, partition).filter(isWhole).length;
  // After several changes, `previous` has more volumes than one copyset, and a block may be on any of them.
  const previous = layout.moving.get(partition) ?? [];
  return Math.min(layout.copies, previous.length) - previous.filter((id) => !isAvailable(id)).length;
}

/** Returns this node's moves, those with the fewest spare copies or fragments first. */
export function planMoves(layouts: readonly ClassLayout[], facts: MoveFacts): PartitionMove[] {
  const moves = layouts.flatMap((layout) =>
    [...layout.moving.keys()].flatMap((partition): PartitionMove[] => {
      const target = targetOf(layout, partition, facts);
      if (target === undefined || !facts.isOwn(target)) return [];
      const blocks = facts.blocksIn(layout.classId, partition);
      const left = countLeft(layout, partition, facts);
      const failuresToLoss = left - slotsNeeded(layout.classId) + 1;
      const urgency = blocks === 0 ? urgencies.empty : left < layout.copies ? failuresToLoss : urgencies.complete;
      return [{ partition, layouts: [layout], target, blocks, urgency }];
    }),
  );
  moves.sort((left, right) => left.urgency - right.urgency || left.partition - right.partition);
  return [...Map.groupBy(moves, ({ partition }) => partition).values()].map((same) => ({
    ...(same[0] as PartitionMove),
    layouts: same.flatMap((move) => move.layouts),
    blocks: same.reduce((sum, { blocks }) => sum + blocks, 0),
  }));
}
