import { expect, test } from 'vitest';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import { flatVolumes, planned, volumeId } from './cluster-arbitrary.ts';
import type { ClassLayout, Copyset } from './layout.ts';
import { balanceOf, movementLowerBound, movementOf, scatterWidths } from './layout-measures.ts';

const [one, two, three, four] = [1, 2, 3, 4].map(volumeId) as [Copyset[0], Copyset[0], Copyset[0], Copyset[0]];

/** Even partitions on the first copyset, odd ones on the second. */
function halves(copysets: readonly [Copyset, Copyset]): ClassLayout {
  const partitions = Array.from({ length: partitionCount }, (_, partition) => partition % 2);
  return { classId: 2, copies: 2, epoch: 1, copysets, partitions, moving: new Map() };
}

test('movement counts new copies, not changed slots', () => {
  const before = halves([
    [one, two],
    [three, four],
  ]);
  const swapped = halves([
    [two, one],
    [three, two],
  ]);
  expect(movementOf(before, swapped)).toEqual({ pairs: 512, partitions: 512, into: new Map([[two, 512]]) });
});

test('the scatter width counts each volume that shares a copyset once', () => {
  const widths = (second: Copyset) => [...scatterWidths(halves([[one, two], second])).values()];
  expect(widths([two, one])).toEqual([1, 1]);
  expect(widths([one, three])).toEqual([2, 1, 1]);
});

test('balance reports actual and expected data, also for a volume being drained', () => {
  const layout = halves([
    [one, two],
    [one, three],
  ]);
  const [first, second, third] = flatVolumes(3);
  const volumes = [first, second, { ...third, weight: 0 }].flatMap((volume) =>
    volume?.id ? [volume as NonNullable<typeof first>] : [],
  );
  expect(balanceOf(layout, volumes)).toEqual(
    new Map([
      [one, { pairs: 1024, share: 1024 }],
      [two, { pairs: 512, share: 1024 }],
      [three, { pairs: 512, share: 0 }],
    ]),
  );
});

test('the lower bound counts new shares, lost data and moves forced by failure domains', () => {
  const four = planned(flatVolumes(4), 3);
  expect(movementLowerBound(four, flatVolumes(4))).toBe(0);
  expect(movementLowerBound(four, flatVolumes(5))).toBe(Math.floor((1024 * 3) / 5));
  expect(movementLowerBound(four, flatVolumes(4).slice(1))).toBe(768);
  const pairs = halves([
    [one, two],
    [three, volumeId(4)],
  ]);
  // Volume 2 lost its only partner's company: of the 512 pairs 171 are due to volume 1, which is in all their copysets.
  expect(
    movementLowerBound(
      pairs,
      flatVolumes(4).filter(({ id }) => id !== two),
    ),
  ).toBe(512 + 171);
});
