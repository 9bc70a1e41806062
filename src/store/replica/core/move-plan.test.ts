import { expect, test } from 'vitest';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ClassLayout, copysetOfPartition, type LayoutVolume } from '../../layout/layout.ts';
import { planLayout } from '../../layout/plan-layout.ts';
import { planMoves } from './move-plan.ts';

const nodes = ['a', 'b', 'c', 'd', 'e', 'f'];
const volumesOf = (names: readonly string[]): LayoutVolume[] =>
  names.flatMap((node) =>
    [1, 2, 3, 4].map((disk) => ({
      id: `${node}${disk}` as VolumeId,
      weight: 1,
      domain: ['site', 'zone', 'rack', node, `${disk}`] as const,
    })),
  );
const next = (previous: ClassLayout, names: readonly string[]) =>
  planLayout({ classId: 3, copies: 3, epoch: previous.epoch + 1, previous, volumes: volumesOf(names) });
const full = planLayout({ classId: 3, copies: 3, epoch: 1, volumes: volumesOf(nodes) });

function planOf(layout: ClassLayout, node: string, down: readonly string[]) {
  const isAvailable = (id: VolumeId) => !down.includes(id[0] as string);
  return planMoves([layout], { isAvailable, isOwn: (id) => id[0] === node, blocksIn: () => 10 });
}

test('after a node is lost, each partition belongs to one node, and all disks receive about the same', () => {
  const layout = next(full, nodes.slice(1));
  const moves = nodes.flatMap((node) => planOf(layout, node, ['a']));
  expect(moves.map(({ partition }) => partition).toSorted((x, y) => x - y)).toEqual([...layout.moving.keys()]);
  for (const { partition, target } of moves) expect(copysetOfPartition(full, partition)).not.toContain(target);
  const perDisk = [...Map.groupBy(moves, ({ target }) => target).values()].map(({ length }) => length);
  expect(perDisk).toHaveLength(20);
  expect(Math.max(...perDisk) - Math.min(...perDisk)).toBeLessThanOrEqual(2);
});

test('partitions with one copy come first, then those with two, then those that only move', () => {
  const layout = next(full, [...nodes.slice(2), 'g', 'h', 'i']);
  const copiesLeft = planOf(layout, 'g', ['a', 'b']).map(
    ({ partition }) => copysetOfPartition(full, partition).filter((id) => !/^[ab]/.test(id)).length,
  );
  expect(new Set(copiesLeft)).toEqual(new Set([1, 2, 3]));
  expect(copiesLeft).toEqual(copiesLeft.toSorted((x, y) => x - y));
});
