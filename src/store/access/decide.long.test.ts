import { test } from 'vitest';
import { compareDecisions } from '../../../test/support/compare-policies.ts';
import { shareOf } from '../../../tools/long-share.ts';

test('20,000 random policies and requests get the decision of an independent evaluator', () => {
  compareDecisions(2, shareOf(20_000));
});
