import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { codedClassId, fragmentCount, parseCode } from '../../contracts/storage/erasure-code.ts';
import { changed, clusterOf, flatVolume, flatVolumes, volumeId, volumesOnNodes } from './cluster-arbitrary.ts';
import {
  type ClassLayout,
  holdersOfSlot,
  type LayoutVolume,
  type Slot,
  slotsOfPartition,
  withoutMoving,
} from './layout.ts';
import { planLayout } from './plan-layout.ts';

function plan(text: string, volumes: readonly LayoutVolume[], previous?: ClassLayout): ClassLayout {
  const code = parseCode(text);
  const input = { classId: codedClassId(code), copies: fragmentCount(code), volumes };
  return planLayout({ ...input, epoch: (previous?.epoch ?? 0) + 1, ...(previous && { previous }) });
}

const settled = (layout: ClassLayout) => withoutMoving(layout, new Set(layout.moving.keys()));
const volumesBySlot = ({ coded }: ClassLayout) => coded?.slots.flat().map(({ volume }) => volume) ?? [];

describe('the slots of a coded class', () => {
  test('are spread over nodes before racks', () => {
    const volumes = volumesOnNodes([3, 3, 3, 3]).map(
      (volume, at): LayoutVolume =>
        at < 9 ? volume : { ...volume, domain: ['site', 'zone', 'new', 'alone', volume.id] },
    );
    const alone = volumes.slice(9).map(({ id }) => id);
    const { copysets } = plan('5+3', volumes);
    expect(new Set(copysets.map((ids) => ids.filter((id) => alone.includes(id)).length))).toEqual(new Set([2]));
  });

  test('become holes if too few volumes remain, and the others stay where they are', () => {
    const first = plan('4+2', flatVolumes(6));
    const short = plan('4+2', flatVolumes(6).slice(1), first);
    expect(volumesBySlot(short)).toEqual(volumesBySlot(first).map((id) => (id === volumeId(1) ? undefined : id)));
  });

  test.each([6, 8])('go back to two of %i volumes that return, during the move and after it', (count) => {
    const all = flatVolumes(count);
    const first = plan('4+2', all);
    const without = plan('4+2', all.slice(2), first);
    for (const previous of [without, settled(without)])
      expect(volumesBySlot(plan('4+2', all, previous))).toEqual(volumesBySlot(first));
  });

  test('keep all their holders if a volume is replaced twice during a move', () => {
    const replace = (previous: ClassLayout, by: number) => plan('4+2', [...flatVolumes(5), flatVolume(by)], previous);
    const layout = replace(replace(plan('4+2', flatVolumes(6)), 7), 8);
    expect(slotsOfPartition(layout, 0).map(holdersOfSlot)).toContainEqual([8, 7, 6].map(volumeId));
  });

  test('move even if a volume only comes back to its hole, because it has missed writes', () => {
    const all = flatVolumes(6);
    const back = plan('4+2', all, plan('4+2', all.slice(1), plan('4+2', all)));
    expect(slotsOfPartition(back, 0)).toContainEqual({ volume: volumeId(1), earlier: [undefined] });
    expect(back.moving.size).toBe(1024);
  });

  test('forget no holder, and keep the volumes that stay, through any changes', async () => {
    const property = fc.property(clusterOf({ min: 4, max: 10, changes: 3 }), (cluster) => {
      let { volumes } = cluster;
      let before = plan('4+2', volumes);
      for (const change of cluster.changes) {
        volumes = changed(volumes, change);
        const after = plan('4+2', volumes, before);
        const size = Math.min(6, volumes.filter(({ weight }) => weight > 0).length);
        expect(after.copysets.every((ids) => ids.length === size && new Set(ids).size === size)).toBe(true);
        expect(after.coded?.slots.find((row, at) => !follows(row, slotsOfPartition(before, at)))).toBeUndefined();
        before = after;
      }
    });
    await fc.assert(property, { numRuns: 5 });
  });
});

function follows(row: readonly Slot[], before: readonly Slot[]): boolean {
  return before.every((old, index) => {
    const { volume, earlier } = row[index] as Slot;
    const stays = old.volume !== undefined && row.some((slot) => slot.volume === old.volume);
    const keepsHolders = [old.volume, ...old.earlier].every((id) => id === volume || earlier.includes(id));
    return keepsHolders && !earlier.includes(volume) && (!stays || volume === old.volume);
  });
}
