/**
 * Decides whether the store may drain a failing disk by itself, without I/O. It must never make things worse, so the
 * caller also asks may-fail.ts about the new layouts.
 */

import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { kindOf, type VolumeEntry } from '../../catalog/records/volume-entry.ts';
import type { ClassLayout, LayoutVolume } from '../../layout/layout.ts';
import { sharesOf } from './class-shares.ts';
import { whyCodesDoNotFit } from './code-fit.ts';

export type VolumeSpace = {
  readonly liveBytes: number;
  readonly usedBytes: number;
  readonly reclaimableBytes?: number | undefined;
  readonly freeBytes: number;
  /** Volumes with the same value share their free space. */
  readonly disk: string;
};

export type DrainFacts = {
  readonly volumes: readonly VolumeEntry[];
  /** The layouts of the placement classes that buckets use. */
  readonly layouts: readonly ClassLayout[];
  /** The space of the volumes that answer. */
  readonly space: ReadonlyMap<VolumeId, VolumeSpace>;
};

/** How full a disk may be after the drain. The alert for a nearly full volume has the same limit. */
const maxFill = 0.85;
/** The share of the volumes that may be draining or drained. Ceph stops marking disks out at the same share. */
const maxDrainedShare = 1 / 4;

/** Returns why the volume must not be drained now, as the end of a sentence, or undefined if it may be. */
export function whyDrainIsUnsafe(id: VolumeId, facts: DrainFacts): string | undefined {
  const { volumes, layouts, space } = facts;
  const active = volumes.filter(({ state }) => state === 'active');
  const silent = active.find((volume) => !space.has(volume.id));
  if (silent !== undefined) return `volume ${silent.id} does not answer`;
  if (layouts.some(({ moving }) => moving.size > 0)) return 'data is still being moved after another change';
  const drained = volumes.filter(({ state }) => state === 'draining').length;
  if (drained > 0 && drained + 1 > maxDrainedShare * (active.length + drained))
    return 'too many other volumes were drained and have not been replaced';
  const before = active.map((entry) => ({ ...entry, kind: kindOf(entry) }));
  const after = before.filter((volume) => volume.id !== id);
  const ofCodes = whyCodesDoNotFit(layouts, { before, after, crowding: 'none' });
  if (ofCodes !== undefined) return ofCodes;
  if (!layouts.every((layout) => keepsRule(layout, before, after)))
    return 'too few volumes of its kind would remain for the placement rule of some bucket';
  const overfull = findOverfull(id, { before, after }, facts);
  return overfull && `volume ${overfull} would be more than ${100 * maxFill}% full`;
}

/** Whether each kind of the rule keeps enough disks for its copies. */
function keepsRule({ copies, rule }: ClassLayout, before: LayoutVolume[], after: LayoutVolume[]): boolean {
  if (rule === undefined) return true;
  const isUnruled = ({ kind }: LayoutVolume) => !rule.some((term) => term.kind === kind);
  const groups = [
    { copies: copies - rule.reduce((sum, term) => sum + term.copies, 0), has: isUnruled },
    ...rule.map((term) => ({ copies: term.copies, has: ({ kind }: LayoutVolume) => kind === term.kind })),
  ];
  return groups.every((group) => {
    const count = (all: LayoutVolume[]) => new Set(all.filter(group.has).map(({ domain }) => domain.join('/'))).size;
    return count(after) >= Math.min(group.copies, count(before));
  });
}

/** It is not known how much data each class has, so each volume is assumed to get its largest share in any class. */
function findOverfull(
  id: VolumeId,
  { before, after }: { readonly before: VolumeEntry[]; readonly after: VolumeEntry[] },
  { layouts, space }: DrainFacts,
): VolumeId | undefined {
  const received = new Map<VolumeId, number>();
  for (const layout of layouts) {
    const old = sharesOf(layout, before);
    const leaving = old.get(id) ?? 0;
    for (const [other, share] of leaving === 0 ? [] : sharesOf(layout, after))
      received.set(other, Math.max(received.get(other) ?? 0, (share - (old.get(other) ?? 0)) / leaving));
  }
  const movedBytes = space.get(id)?.liveBytes ?? 0;
  for (const sharing of Map.groupBy(space, ([, { disk }]) => disk).values()) {
    const addedBytes = sharing.reduce((sum, [other]) => sum + movedBytes * (received.get(other) ?? 0), 0);
    const usedBytes = sharing.reduce((sum, [, usage]) => sum + usage.usedBytes - (usage.reclaimableBytes ?? 0), 0);
    const freeBytes = Math.min(...sharing.map(([, usage]) => usage.freeBytes));
    if (addedBytes > 0 && usedBytes + addedBytes > maxFill * (usedBytes + freeBytes))
      return sharing.find(([other]) => other !== id)?.[0];
  }
  return undefined;
}
