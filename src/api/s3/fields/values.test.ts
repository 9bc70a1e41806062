import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { isoTime, isoTimes } from './values.ts';

test('formatting many times gives the same results as formatting each one', async () => {
  const nearby = fc.nat(300_000_000).map((ms) => Date.UTC(2024, 1, 28) + ms);
  const any = fc.integer({ min: -8.64e15, max: 8.64e15 });
  await fc.assert(
    fc.property(fc.array(fc.oneof(nearby, any), { minLength: 1, maxLength: 20 }), (times) => {
      expect(times.map(isoTimes())).toEqual(times.map(isoTime));
    }),
    { numRuns: 500 },
  );
});
