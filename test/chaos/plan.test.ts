import { expect, test } from 'vitest';
import { planCommands } from '../../planner/commands.ts';
import { commands } from '../../src/cli/all-commands.ts';
import { faults } from './faults/faults.ts';
import { carelessArguments } from './operator/careless.ts';
import { allCases, excludedCommands, operatorCommands } from './operator/commands.ts';
import { planRun } from './plan.ts';
import { idleKinds } from './report.ts';
import { shrink } from './shrink.ts';

test('every command takes part or is excluded with a reason (see operator/commands.ts)', () => {
  const known = [...Object.keys(operatorCommands), ...Object.values(excludedCommands).flat()];
  expect(known.sort()).toEqual([...commands, ...planCommands].map(({ name }) => name).sort());
});

test('a command and a variant identify a case, and careless arguments belong to known commands', () => {
  expect(new Set(allCases.map(({ name, variant }) => `${name}, ${variant}`)).size).toBe(allCases.length);
  expect(Object.keys(operatorCommands)).toEqual(expect.arrayContaining(Object.keys(carelessArguments)));
});

test('the seeds reach every fault and every careless command, with at most seven nodes', () => {
  const plans = Array.from({ length: 1000 }, (_, seed) => planRun(seed, 30, seed % 2 === 0 ? 'real' : 'simulated'));
  const used = new Set(plans.flatMap(({ steps }) => steps.map(({ name }) => name)));
  expect([...Object.keys(faults), ...Object.keys(carelessArguments)].filter((name) => !used.has(name))).toEqual([]);
  expect(Math.max(...plans.map(({ deployment }) => deployment.sites.flatMap(({ nodes }) => nodes).length))).toBe(7);
});

test('a shorter run is the beginning of a longer one', () => {
  const longer = planRun(7, 30);
  expect(planRun(7, 10)).toEqual({ ...longer, steps: longer.steps.slice(0, 10) });
});

test('shrinking keeps the steps that the failure needs, and respects its limit', async () => {
  const steps = Array.from({ length: 30 }, (_, at) => at);
  let tries = 0;
  const fails = async (some: readonly number[]) => {
    tries += 1;
    return some.includes(4) && some.includes(21);
  };
  await shrink(steps, 3, fails);
  expect(tries).toBe(3);
  expect(await shrink(steps, 100, fails)).toEqual([4, 21]);
});

test('attempts without an effect do not count as a test', () => {
  const counts = { 'fault: kill': { tried: 3, effective: 0 }, 'request: put': { tried: 3, effective: 1 } };
  expect(idleKinds(counts)).toEqual(['fault', 'command', 'check']);
});
