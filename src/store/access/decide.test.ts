import { test } from 'vitest';
import { compareDecisions } from '../../../test/support/compare-policies.ts';

test('random policies and requests get the decision of an independent evaluator', () => {
  compareDecisions(1, 1_000);
});
