import { expect, test } from 'vitest';
import { findMissing } from '../../../test/support/compare-copies.ts';
import { block, PlacedFragments } from '../../../test/support/placed-fragments.ts';
import { enqueueRepairs } from '../catalog/repair-queue.ts';
import { inClasses, mayFail } from '../replica/core/may-fail.ts';
import { readHoldings } from '../replica/holdings.ts';

test.each([
  ['b1 c2 d3 e4 f5', 1],
  ['a0 c2 d3 e4 f5', 1],
  ['a0 b1 c2 d3 e4 f5', 2],
])('if disks return from an old copy during a move, a block with %s survives %i more', async (places, spare) => {
  const site = await PlacedFragments.start();
  const { storage } = site;
  await site.store(places);
  await site.plan('gbcdef');
  await enqueueRepairs(storage.kv, await findMissing(storage.repair), 0);
  expect(mayFail(inClasses(await readHoldings(storage, {}), [block.classId]))).toBe(spare);
});
