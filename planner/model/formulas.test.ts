import { describe, expect, it } from 'vitest';
import { isFullRun } from '../../tools/long-share.ts';
import { failureOf, readVectors } from './formulas.ts';
import vectors from './vectors.json' with { type: 'json' };

/** Each of these samples for seconds, and the first vector has the same formula. */
const slowVariants = /^P-warsConsistency-[2-9]$/;

describe('formulas agree with an independent program', () => {
  const chosen = readVectors(vectors).filter(({ id }) => isFullRun || !slowVariants.test(id));
  it.each(chosen.map((vector) => [vector.id, vector] as const))('%s', { timeout: 60_000 }, (_, vector) => {
    expect(failureOf(vector)).toBeUndefined();
  });

  it('tells a wrong value, a missing field and an unknown formula', () => {
    const good = { id: '', fn: 'nines', input: { unavailability: 0.001 }, tolerance: { rel: 1e-9, abs: 0 } };
    expect(failureOf({ ...good, expected: { nines: 3 } })).toBeUndefined();
    expect(failureOf({ ...good, expected: { nines: 3.1 } })).toBe('nines: got 3, expected 3.1');
    expect(failureOf({ ...good, expected: { other: 3 } })).toBe('other: got undefined, expected 3');
    expect(failureOf({ ...good, fn: 'toString', expected: {} })).toMatch(/no formula/);
    expect(() => readVectors([{ fn: 'nines' }])).toThrow(/JSON list/);
  });
});
