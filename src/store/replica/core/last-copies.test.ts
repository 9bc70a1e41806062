import { expect, test } from 'vitest';
import type { VolumeId } from '../../../base/ids.ts';
import type { LayoutVolume } from '../../layout/layout.ts';
import { planLayout } from '../../layout/plan-layout.ts';
import { hasLastCopies } from './last-copies.ts';

/** Gives up the volumes of the failed nodes one by one, without any repair in between, and returns how many. */
function countGivenUp({ nodes, copies, failedNodes }: Record<'nodes' | 'copies' | 'failedNodes', number>): number {
  const all = Array.from({ length: 4 * nodes }, (_, at): LayoutVolume => {
    const id = at.toString(16).padStart(16, '0') as VolumeId;
    return { id, weight: 1, domain: ['site', 'zone', 'rack', `node${Math.floor(at / 4)}`, `disk${at % 4}`] };
  });
  const failed = all.slice(0, 4 * failedNodes).map(({ id }) => id);
  const facts = {
    isReadable: (id: VolumeId) => !failed.includes(id),
    domainOf: (id: VolumeId) => all[Number.parseInt(id, 16)]?.domain,
  };
  let volumes = all;
  let layout = planLayout({ classId: copies, copies, volumes, epoch: 1 });
  for (const id of failed) {
    if (hasLastCopies(id, [layout], facts)) continue;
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
