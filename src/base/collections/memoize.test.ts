import { expect, test } from 'vitest';
import { memoize } from './memoize.ts';

test('calls the function once per object, and again after an error', () => {
  const made: number[] = [];
  const of = memoize(({ value }: { readonly value: number }) => {
    made.push(value);
    if (made.length === 1) throw new RangeError('the first time');
    return { value };
  });
  const [one, other] = [{ value: 1 }, { value: 1 }];
  expect(() => of(one)).toThrow(RangeError);
  const first = of(one);
  expect(of(one)).toBe(first);
  expect(of(other)).not.toBe(first);
  expect(made).toEqual([1, 1, 1]);
});
