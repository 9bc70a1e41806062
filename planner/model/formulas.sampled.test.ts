import { describe, expect, it } from 'vitest';
import { sized } from '../../test/support/size.ts';
import { failureOf, readVectors } from './formulas.ts';
import vectors from './vectors.json' with { type: 'json' };

/** Each vector of these formulas draws random numbers for about a second. */
const slowFormulas = ['warsConsistency', 'warsLatencyQuantile'];

describe('formulas agree with an independent program', () => {
  const chosen = [...Map.groupBy(readVectors(vectors), ({ fn }) => fn)].flatMap(([fn, all]) =>
    slowFormulas.includes(fn) ? all.slice(0, sized({ sample: 1, full: all.length })) : all,
  );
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
