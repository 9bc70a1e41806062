/**
 * Decides, without I/O, whether an offline volume may be declared lost. Repair then restores the volume's blocks from
 * their other copies. If some blocks have no other readable copy, the store must wait for the volume instead. This
 * happens when a network or a controller fails and many volumes go offline together.
 */

import { partitionCount } from '../../../base/block-name.ts';
import type { VolumeId } from '../../../base/ids.ts';
import {
  type ClassLayout,
  copysetOfPartition,
  type DomainPath,
  domainLevels,
  holdersOfSlot,
  partitionsOn,
} from '../../layout/layout.ts';
import { slotsNeeded, spare } from './spare.ts';

export type VolumeFacts = {
  /** Whether the volume answers and is not lost. */
  readonly isReadable: (id: VolumeId) => boolean;
  readonly domainOf: (id: VolumeId) => DomainPath | undefined;
};

/**
 * Whether some data may have no readable copy without this volume. `layouts` has the layouts of the classes in use.
 *
 * If the volume holds any replicated data, its single-copy data is ignored. Otherwise single-copy data would prevent
 * every volume from ever being declared lost, and repairing the replicated data is more important.
 */
export function hasLastCopies(
  volume: VolumeId,
  layouts: readonly ClassLayout[],
  { isReadable, domainOf }: VolumeFacts,
): boolean {
  const countDomains = (ids: readonly VolumeId[], depth: number) =>
    new Set(ids.map((id) => domainOf(id)?.slice(0, depth).join('/') ?? id)).size;
  const replicated = layouts.filter(({ copies }) => copies > 1);
  const hasReplicatedData = replicated.some((layout) => partitionsOn(layout, volume).length > 0);
  return (hasReplicatedData ? replicated : layouts).some((layout) => {
    if (layout.coded !== undefined) return hasLastFragments(volume, layout, isReadable);
    for (let partition = 0; partition < partitionCount; partition++) {
      const current = copysetOfPartition(layout, partition);
      const previous = layout.moving.get(partition) ?? current;
      const holders = new Set([...current, ...previous]);
      if (!holders.has(volume)) continue;
      // While a partition moves, a block can be in any of the partition's earlier copysets. The layout lists the most
      // recent of them first. Each copyset spans several failure domains, so a block has a readable copy as long as
      // fewer domains have failed than a copyset spans.
      const unreadable = [...holders].filter((id) => id === volume || !isReadable(id));
      const copysets = [current, previous.slice(0, layout.copies)];
      const survivesAt = (depth: number) =>
        copysets.every((ids) => countDomains(unreadable, depth) < countDomains(ids, depth));
      const hasReadableCopy =
        copysets.every((ids) => unreadable.length < ids.length) || domainLevels.some((_, at) => survivesAt(at + 1));
      if (!hasReadableCopy) return true;
    }
    return false;
  });
}

function hasLastFragments(
  volume: VolumeId,
  { classId, coded }: ClassLayout,
  isReadable: VolumeFacts['isReadable'],
): boolean {
  const question = { needed: slotsNeeded(classId), counts: (id: VolumeId) => id !== volume && isReadable(id) };
  const rows = coded?.slots.filter((row) => row.some((slot) => holdersOfSlot(slot).includes(volume))) ?? [];
  return rows.some((row) => spare(row, question) < 0);
}

/** Whether some data in these layouts may have no readable copy without the volumes. */
export function haveLastCopies(ids: readonly VolumeId[], layouts: readonly ClassLayout[], facts: VolumeFacts): boolean {
  return ids.some((id) => hasLastCopies(id, layouts, facts));
}
