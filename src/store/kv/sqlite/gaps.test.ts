import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Gaps } from './gaps.ts';

const byte = fc.integer({ min: 0, max: 20 });
const keyOf = (number: number | undefined) => (number === undefined ? undefined : Uint8Array.of(number));

test('a range that has been searched is known to be empty, until a key is inserted there', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), byte, byte), { size: 'large' }), (steps) => {
      const [gaps, keys] = [new Gaps(), new Set<number>()];
      for (const [isInsert, from, length] of steps) {
        const [key, to] = [Uint8Array.of(from), from + length + 1];
        const sorted = [...keys].sort((left, right) => left - right);
        const [after, before] = [sorted.findLast((each) => each < from), sorted.find((each) => each >= from)];
        const isEmpty = before === undefined || before >= to;
        if (!isEmpty) expect(gaps.lacksRange(key, keyOf(to))).toBe(false);
        if (keys.has(from)) expect(gaps.lacks(key)).toBe(false);
        if (isInsert) {
          keys.add(from);
          gaps.noteInsert(key);
        } else if (isEmpty) {
          gaps.add({ after: keyOf(after), before: keyOf(before) });
          expect([gaps.lacks(key), gaps.lacksRange(key, keyOf(to))]).toEqual([true, true]);
        }
      }
    }),
  );
});
