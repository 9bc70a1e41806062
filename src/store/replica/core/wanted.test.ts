import { expect, test } from 'vitest';
import { type BlockName, partitionCount } from '../../../contracts/storage/block-name.ts';
import { volumeId } from '../../layout/cluster-arbitrary.ts';
import { codedLayout } from '../../layout/layout.ts';
import { settledSlots } from './spare.ts';
import { wanted } from './wanted.ts';

test('bytes 8 and 9 of the name rotate the fragments over the slots, including holes', () => {
  const row = [{ volume: undefined, earlier: [volumeId(9)] }, ...settledSlots([1, 2, 3, 4, 5].map(volumeId))];
  const layout = codedLayout(
    { classId: 0x8420, epoch: 1 },
    { kind: undefined, slots: Array(partitionCount).fill(row) },
  );
  const slots = wanted(layout, `${'00'.repeat(8)}0100${'00'.repeat(22)}1e` as BlockName);
  expect(slots.map(({ address }) => address.fragment)).toEqual([1, 2, 3, 4, 5, 6]);
  expect(slots.map(({ holders }) => holders)).toEqual([4, 5, 9, 1, 2, 3].map((number) => [volumeId(number)]));
});
