import { expect, test } from 'vitest';
import { afterTurn } from '../base/clock.ts';
import { effectOf, parseKeyPolicy } from './policy.ts';
import { StepBudget } from './step-budget.ts';

const allow = { Effect: 'Allow', Action: 's3:GetObject', Resource: '*' };
const many = <T>(make: (at: number) => T) => Array.from({ length: 100 }, (_, at) => make(at));

/** Returns the steps that one evaluation takes. Every condition key has the value `a`. */
function stepsFor(Statement: object): number {
  const steps = new StepBudget();
  const context = Object.assign(() => 'a', { steps });
  const request = { action: 's3:GetObject', resource: { bucket: 'b', key: 'k' }, principal: undefined } as const;
  effectOf(parseKeyPolicy(JSON.stringify({ Statement })), { ...request, context });
  return steps.spent;
}

test.each([
  [
    'Null conditions',
    { ...allow, Condition: { Null: Object.fromEntries(many((at) => [`s3:RequestObjectTag/${at}`, false])) } },
  ],
  ['statements about other actions', many(() => ({ ...allow, Action: 's3:PutObject' }))],
  ['values of a condition', { ...allow, Condition: { NumericEquals: { 's3:max-keys': many(String) } } }],
])('%s are charged', (_, statement) => {
  expect(stepsFor(statement)).toBeGreaterThan(stepsFor(allow) + 1000);
});

test('a result is remembered only for the same test and value', () => {
  const [steps, one, other] = [new StepBudget(), {}, {}];
  expect(steps.remembered(one, 'a', () => true)).toBe(true);
  expect(steps.remembered(one, 'a', () => false)).toBe(true);
  expect(steps.remembered(other, 'a', () => false)).toBe(false);
  expect(steps.remembered(one, 'b', () => false)).toBe(false);
});

test('a request lets others have a turn after a million steps', async () => {
  const steps = new StepBudget();
  expect(steps.pause()).toBeUndefined();
  steps.spend(1_000_000);
  const order: string[] = [];
  afterTurn(() => order.push('other'));
  await steps.pause();
  expect([order, steps.pause()]).toEqual([['other'], undefined]);
});
