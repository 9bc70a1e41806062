import { expect, test } from 'vitest';
import { partitionCount } from '../src/contracts/storage/block-name.ts';
import type { VolumeId } from '../src/contracts/storage/ids.ts';
import { type ClassLayout, copysetOfPartition } from '../src/store/layout/layout.ts';
import { planLayout } from '../src/store/layout/plan-layout.ts';
import { fillOf, inRacks } from './capacity.ts';
import { valuesOf } from './inputs.ts';
import { range } from './model/math.ts';

const usual = valuesOf({ data: { text: '1TB', source: 'given' } });

test.each([
  { servers: 1, racks: 1, disksPerServer: 4, copies: 2 },
  { servers: 5, racks: 1, disksPerServer: 8, copies: 3 },
  { servers: 9, racks: 3, disksPerServer: 8, copies: 3 },
  { servers: 13, racks: 4, disksPerServer: 7, copies: 3 },
  { servers: 15, racks: 3, disksPerServer: 4, copies: 2 },
  { servers: 44, racks: 5, disksPerServer: 12, copies: 2 },
])('knows the fullest disk of the layout that the store makes of $servers servers in $racks racks', (topology) => {
  const { servers, racks, disksPerServer, copies } = topology;
  const site = { name: '', racks: inRacks(servers, racks), values: { ...usual, disksPerServer } };
  const volumes = site.racks.flatMap((count, rack) =>
    range(count * disksPerServer).map((disk) => ({
      id: `${rack} ${disk}` as VolumeId,
      weight: 1,
      domain: ['site', 'zone', `rack${rack}`, `server${Math.floor(disk / disksPerServer)}`, `disk${disk}`] as const,
    })),
  );
  const layout = planLayout({ classId: copies, copies, volumes, epoch: 1 });
  expect(fillOf(site, copies, 'disk').partitions).toBe(partitionsOnFullest(layout));

  if (racks === 1) return;
  const left = volumes.filter(({ domain }) => domain[2] !== 'rack0');
  const later = planLayout({ classId: copies, copies, volumes: left, epoch: 2, previous: layout });
  const full = fillOf({ ...site, values: { ...site.values, fillLimit: 1, fillLimitAfterFailure: 1 } }, copies, 'rack');
  expect(full.maxData).toBeCloseTo((usual.disk * partitionCount) / partitionsOnFullest(later));
});

function partitionsOnFullest(layout: ClassLayout): number {
  const held = new Map<string, number>();
  for (const partition of range(partitionCount)) {
    for (const id of copysetOfPartition(layout, partition)) held.set(id, (held.get(id) ?? 0) + 1);
  }
  return Math.max(...held.values());
}
