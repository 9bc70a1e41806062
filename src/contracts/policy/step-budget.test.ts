import { expect, test } from 'vitest';
import { effectOf, parseKeyPolicy } from './policy.ts';
import { StepBudget } from './step-budget.ts';

const allow = { Effect: 'Allow', Action: 's3:GetObject', Resource: '*' };
const many = <T>(make: (at: number) => T) => Array.from({ length: 100 }, (_, at) => make(at));

/** Returns the steps that one evaluation takes. Every condition key has the given value. */
function stepsFor(Statement: object, value = 'a'): number {
  const steps = new StepBudget();
  const context = Object.assign(() => value, { steps });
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

test.each([
  ['IpAddress', '::', '::1', 200],
  ['DateEquals', '1', '2020-01-01', 50],
  ['NumericEquals', '1', '2.5', 25],
  ['Bool', 'true', 'İ'.repeat(100), 800],
  ['StringEqualsIgnoreCase', 'a', 'İ'.repeat(100), 800],
  ['StringEqualsIgnoreCase', 'İ'.repeat(20), 'a', 160],
])('each value of %s is charged for its conversions (%#)', (operator, wanted, given, steps) => {
  const Condition = { [operator]: { 's3:VersionId': many(() => wanted) } };
  expect(stepsFor({ ...allow, Condition }, given)).toBeGreaterThan(100 * steps);
});

test('a result is remembered only for the same test and value', () => {
  const [steps, one, other] = [new StepBudget(), {}, {}];
  expect(steps.remembered(one, 'a', () => true)).toBe(true);
  expect(steps.remembered(one, 'a', () => false)).toBe(true);
  expect(steps.remembered(other, 'a', () => false)).toBe(false);
  expect(steps.remembered(one, 'b', () => false)).toBe(false);
});
