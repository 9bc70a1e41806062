/**
 * Decides, without I/O, which moving partitions a node works on and in which order. A partition belongs to the node of
 * the volume that receives it, so all nodes and disks take part in a repair, and each block crosses the network once.
 */
import type { VolumeId } from '../../../base/ids.ts';
import { type ClassLayout, copysetOfPartition } from '../../layout/layout.ts';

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
  return available.find((id) => !previous.includes(id)) ?? available[0];
}

/** Returns this node's moves, those with the fewest remaining copies first. */
export function planMoves(layouts: readonly ClassLayout[], facts: MoveFacts): PartitionMove[] {
  const moves = layouts.flatMap((layout) =>
    [...layout.moving].flatMap(([partition, previous]): PartitionMove[] => {
      const target = targetOf(layout, partition, facts);
      if (target === undefined || !facts.isOwn(target)) return [];
      const blocks = facts.blocksIn(layout.classId, partition);
      // After several changes, `previous` has more volumes than one copyset, and a block may be on any of them.
      const copiesLeft =
        Math.min(layout.copies, previous.length) - previous.filter((id) => !facts.isAvailable(id)).length;
      const urgency = blocks === 0 ? urgencies.empty : copiesLeft < layout.copies ? copiesLeft : urgencies.complete;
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
