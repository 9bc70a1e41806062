import { test } from 'vitest';
import { compareDecisions } from '../../../test/support/compare-policies.ts';
import { sized } from '../../../test/support/size.ts';

test('random policies and requests get the decision of an independent evaluator', () => {
  compareDecisions(1, sized({ sample: 1_000, full: 20_000 }));
});
