import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { changed, clusterOf, copysetsByPartition, flatVolumes } from './cluster-arbitrary.ts';
import type { ClassLayout, LayoutVolume, PlacementRule } from './layout.ts';
import { balanceOf, movementOf } from './layout-measures.ts';
import { planLayout } from './plan-layout.ts';

/** Many clusters, on a busy machine. */
const slowMs = 60_000;
const kinds = ['disk', 'nvme', 'hdfs'] as const;

const rules = fc.uniqueArray(fc.record({ kind: fc.constantFrom(...kinds), copies: fc.integer({ min: 1, max: 2 }) }), {
  selector: ({ kind }) => kind,
  minLength: 1,
  maxLength: 2,
});

/** The volume's kind does not change while others come and go. */
function withKind(volume: LayoutVolume): LayoutVolume {
  return { ...volume, kind: kinds[Number.parseInt(volume.id, 16) % kinds.length] as string };
}

function kindsIn(copyset: readonly string[], volumes: readonly LayoutVolume[]): string[] {
  return copyset.map((id) => volumes.find((volume) => volume.id === id)?.kind ?? 'none').sort();
}

function countOf(found: readonly string[], kind: string): number {
  return found.filter((each) => each === kind).length;
}

test(
  'every copyset follows the rule as far as there are volumes, also after changes, and all volumes have their share',
  async () => {
    await fc.assert(
      fc.property(clusterOf({ min: 3, max: 20, changes: 3 }), rules, (cluster, rule) => {
        const copies = Math.max(
          cluster.copies,
          rule.reduce((sum, term) => sum + term.copies, 0),
        );
        let volumes = cluster.volumes.map(withKind);
        let layout: ClassLayout | undefined;
        for (const change of [undefined, ...cluster.changes]) {
          if (change !== undefined) volumes = changed(volumes, { ...change, volume: withKind(change.volume) });
          const epoch = (layout?.epoch ?? 0) + 1;
          layout = planLayout({
            classId: 16,
            copies,
            rule,
            volumes,
            epoch,
            ...(layout && { previous: layout }),
          });
          const active = volumes.filter(({ weight }) => weight > 0);
          for (const copyset of layout.copysets) {
            const found = kindsIn(copyset, active);
            expect(new Set(copyset).size).toBe(Math.min(copies, active.length));
            for (const term of rule) {
              const there = active.filter(({ kind }) => kind === term.kind).length;
              expect(countOf(found, term.kind)).toBeGreaterThanOrEqual(Math.min(term.copies, there));
            }
          }
          for (const { pairs, share } of balanceOf(layout, volumes).values()) expect(pairs).toBe(share);
        }
      }),
      { numRuns: 12 },
    );
  },
  slowMs,
);

test('other volumes take the copies of a kind that is gone, and give them back', () => {
  const rule: PlacementRule = [{ kind: 'hdfs', copies: 1 }];
  const volumes = flatVolumes(4).map((volume, index) => ({ ...volume, kind: index === 0 ? 'hdfs' : 'disk' }));
  const plan = (now: readonly LayoutVolume[], epoch: number, previous?: ClassLayout) =>
    planLayout({ classId: 16, copies: 3, rule, volumes: now, epoch, ...(previous && { previous }) });
  const first = plan(volumes, 1);
  const without = plan(volumes.slice(1), 2, first);
  const again = plan(volumes, 3, without);
  const kindsOf = (layout: ClassLayout) =>
    new Set(copysetsByPartition(layout).map((set) => kindsIn(set, volumes).join()));
  expect(kindsOf(first)).toEqual(new Set(['disk,disk,hdfs']));
  expect(kindsOf(without)).toEqual(new Set(['disk,disk,disk']));
  expect(kindsOf(again)).toEqual(new Set(['disk,disk,hdfs']));
  expect(movementOf(without, again).pairs).toBe(1024);
});
