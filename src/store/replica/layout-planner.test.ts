import { expect, test } from 'vitest';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type LayoutVolume, withoutMoving } from '../layout/layout.ts';
import { planLayout } from '../layout/plan-layout.ts';
import { LayoutPlanner } from './layout-planner.ts';

function inputFor(nodes: number) {
  const volumes = Array.from({ length: 8 * nodes }, (_, at): LayoutVolume => {
    const id = String(at).padStart(16, '0') as VolumeId;
    return { id, weight: 1, domain: ['site', 'zone', 'rack', `node${Math.floor(at / 8)}`, id] };
  });
  return { classId: 3, copies: 3, volumes };
}

test('a large plan lets other work run, and equals one that is computed directly', async () => {
  const input = { ...inputFor(6), epoch: 1 };
  let hasRun = false;
  setImmediate(() => {
    hasRun = true;
  });
  expect(await new LayoutPlanner().plan([input])).toEqual([planLayout(input)]);
  expect(hasRun).toBe(true);
});

test('a plan is reused after moves have finished, but not for other volumes', async () => {
  const moving = planLayout({ ...inputFor(4), epoch: 2, previous: planLayout({ ...inputFor(3), epoch: 1 }) });
  const settled = withoutMoving(moving, new Set(moving.moving.keys()));
  const planner = new LayoutPlanner();
  const [first] = await planner.plan([{ ...inputFor(3), epoch: 3, previous: moving }]);
  const [second] = await planner.plan([{ ...inputFor(3), epoch: 4, previous: settled }]);
  expect(second?.copysets).toBe(first?.copysets);
  expect(second?.epoch).toBe(4);
  expect(new Set(second?.moving.values().map(({ length }) => length))).toEqual(new Set([3]));
  const other = { ...inputFor(2), epoch: 4, previous: settled };
  expect(await planner.plan([other])).toEqual([planLayout(other)]);
});
