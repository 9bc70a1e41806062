import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { clusterOf, flatVolumes } from './cluster-arbitrary.ts';
import { domainLevels, type LayoutVolume } from './layout.ts';
import { domainAt, fits, spreadTree, volumeLevel, widestLevelOf } from './spread-tree.ts';

/** Rank by the rule in words: more different domains at each level, then more even, the widest level first. */
function rankOf(set: readonly LayoutVolume[]): number[] {
  const counts = domainLevels.map((_, level) => [...Map.groupBy(set, (volume) => domainAt(volume, level)).values()]);
  const touched = counts.map((domains) => -domains.length);
  const crowding = counts.map((domains) => domains.reduce((sum, members) => sum + members.length ** 2, 0));
  return [...touched, ...crowding];
}

function subsetsOf(count: number, size: number): number[][] {
  if (size === 0) return [[]];
  return Array.from({ length: count }, (_, last) => last).flatMap((last) =>
    subsetsOf(last, size - 1).map((others) => [...others, last]),
  );
}

test('the valid sets are exactly those with the best spread', async () => {
  await fc.assert(
    fc.property(clusterOf({ min: 1, max: 8, changes: 0 }), ({ volumes, copies }) => {
      const tree = spreadTree(volumes, copies);
      const sets = subsetsOf(volumes.length, tree.size);
      const ranks = sets.map((set) => rankOf(set.map((index) => volumes[index] as LayoutVolume)));
      const best = ranks.toSorted((left, right) => compare(left, right))[0] as number[];
      expect(sets.map((set) => fits(tree, set))).toEqual(ranks.map((rank) => compare(rank, best) === 0));
    }),
  );
});

test('a subset is valid exactly if it is part of a valid set', async () => {
  await fc.assert(
    fc.property(clusterOf({ min: 2, max: 7, changes: 0 }), ({ volumes, copies }) => {
      const tree = spreadTree(volumes, copies);
      const whole = subsetsOf(volumes.length, tree.size).filter((set) => fits(tree, set));
      for (const part of subsetsOf(volumes.length, Math.max(tree.size - 1, 1))) {
        expect(fits(tree, part)).toBe(whole.some((set) => part.every((member) => set.includes(member))));
      }
    }),
  );
});

test('the number of members in a group stays within its limits, which differ by at most one', async () => {
  await fc.assert(
    fc.property(clusterOf({ min: 1, max: 60, changes: 0 }), ({ volumes, copies }) => {
      const tree = spreadTree(volumes, copies);
      for (const { min, max } of tree.groups) expect([0, 1]).toContain(max - min);
      expect(tree.size).toBe(Math.min(copies, volumes.length));
    }),
  );
});

test('finds the widest level with enough domains', () => {
  const racks = (count: number) =>
    flatVolumes(6).map(({ domain: [site, zone, , node, disk], ...volume }, index): LayoutVolume => {
      return { ...volume, domain: [site, zone, `rack-${index % count}`, node, disk] };
    });
  expect(domainLevels[widestLevelOf(racks(3), 3)]).toBe('rack');
  expect(domainLevels[widestLevelOf(racks(2), 3)]).toBe('node');
  expect(widestLevelOf(racks(2), 1)).toBe(0);
  const oneDisk = flatVolumes(4).map((volume): LayoutVolume => ({ ...volume, domain: ['s', 'z', 'r', 'n', 'd'] }));
  expect(widestLevelOf(oneDisk, 3)).toBe(volumeLevel);
});

function compare(left: readonly number[], right: readonly number[]): number {
  const at = left.findIndex((value, index) => value !== right[index]);
  return at < 0 ? 0 : (left[at] as number) - (right[at] as number);
}
