import { expect, test } from 'vitest';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { LayoutVolume } from '../../layout/layout.ts';
import { planLayout } from '../../layout/plan-layout.ts';
import { haveLastCopies, mayFail, whenSettled, withoutVolumes } from './may-fail.ts';

/** Gives up the volumes of the failed nodes one by one, without any repair in between, and returns how many. */
function countGivenUp({ nodes, copies, failedNodes }: Record<'nodes' | 'copies' | 'failedNodes', number>): number {
  const all = Array.from({ length: 4 * nodes }, (_, at): LayoutVolume => {
    const id = at.toString(16).padStart(16, '0') as VolumeId;
    return { id, weight: 1, domain: ['site', 'zone', 'rack', `node${Math.floor(at / 4)}`, `disk${at % 4}`] };
  });
  const failed = all.slice(0, 4 * failedNodes).map(({ id }) => id);
  const holdings = withoutVolumes(whenSettled({ volumes: all, layouts: [] }), failed);
  let volumes = all;
  let layout = planLayout({ classId: copies, copies, volumes, epoch: 1 });
  for (const id of failed) {
    if (haveLastCopies({ ...holdings, layouts: [layout] }, [id])) continue;
    volumes = volumes.filter((volume) => volume.id !== id);
    layout = planLayout({ classId: copies, copies, volumes, epoch: layout.epoch + 1, previous: layout });
  }
  return all.length - volumes.length;
}

test.each([
  { nodes: 3, copies: 2, failedNodes: 1, givenUp: 4 },
  { nodes: 2, copies: 2, failedNodes: 1, givenUp: 4 },
  { nodes: 2, copies: 3, failedNodes: 1, givenUp: 4 },
  { nodes: 4, copies: 3, failedNodes: 2, givenUp: 8 },
  { nodes: 3, copies: 2, failedNodes: 2, givenUp: 0 },
  { nodes: 4, copies: 3, failedNodes: 3, givenUp: 0 },
])(
  'with $copies copies, $givenUp disks are given up if $failedNodes of $nodes nodes fail',
  ({ givenUp, ...storage }) => {
    expect(countGivenUp(storage)).toBe(givenUp);
  },
);

test('a second move does not hide that blocks are still on the volumes from before the first', () => {
  const volumes = ['a', 'b', 'c', 'd'].map(
    (id): LayoutVolume => ({ id: id as VolumeId, weight: 1, domain: ['', '', '', '', id] }),
  );
  const step = (at: number) => ({ classId: 2, copies: 2, epoch: at + 1, volumes: volumes.slice(at, at + 2) });
  const layout = planLayout({ ...step(2), previous: planLayout({ ...step(1), previous: planLayout(step(0)) }) });
  const holdings = { ...whenSettled({ volumes, layouts: [] }), layouts: [layout] };
  expect([mayFail(holdings), mayFail(withoutVolumes(holdings, ['a' as VolumeId]))]).toEqual([1, 0]);
});
