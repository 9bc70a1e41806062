import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseJsonWithin } from './json.ts';

function measure(value: unknown): { readonly maxDepth: number; readonly maxValues: number } {
  if (typeof value !== 'object' || value === null) return { maxDepth: 0, maxValues: 0 };
  const inner = Object.values(value).map(measure);
  const maxValues = inner.reduce((sum, each) => sum + each.maxValues, Math.max(1, inner.length));
  return { maxDepth: 1 + Math.max(0, ...inner.map((each) => each.maxDepth)), maxValues };
}

test('accepts a text exactly up to its depth and its number of values, whatever its strings contain', async () => {
  const tricky = fc.string({ unit: fc.constantFrom('"', '\\', '[', '{', ',', ']') });
  await fc.assert(
    fc.property(tricky, fc.jsonValue(), (name, value) => {
      const text = JSON.stringify([name, value]);
      const limits = measure(JSON.parse(text));
      expect(parseJsonWithin(text, limits)).toEqual(JSON.parse(text));
      expect(() => parseJsonWithin(text, { ...limits, maxDepth: limits.maxDepth - 1 })).toThrow('nested');
      expect(() => parseJsonWithin(text, { ...limits, maxValues: limits.maxValues - 1 })).toThrow('values');
    }),
  );
});

test('limits the different orders of fields', () => {
  const parse = (text: string) => () => parseJsonWithin(text, { maxDepth: 2, maxValues: 100, maxNamePairs: 3 });
  expect(parse('[{"a":"x:","b":"y"},{"a":1,"b":2},{"a":3,"b":4}]')).not.toThrow();
  expect(parse('[{"a":1,"b":2},{"b":3,"a":4}]')).toThrow('differ too much');
});

test('long arrays are parsed in pieces, with the result or the refusal of JSON.parse', () => {
  const limits = { maxDepth: 9, maxValues: 100_000, maxPieceLength: 50_000 };
  const item = JSON.stringify({ text: '],"\\'.repeat(6000), inner: [1, [2]] });
  const items = `${item},${item},${item}`;
  for (const text of [`{"a":[7],"b":[${items}],"c":{"d":[1]},"a":[],"__proto__":[3]}`, `[1,[${items}],[5]]`])
    expect(JSON.stringify(parseJsonWithin(text, limits))).toBe(JSON.stringify(JSON.parse(text)));
  for (const end of [',]}', ',,1]}', '}}', ']', '', ']}[[1]]', ' 1]}'])
    expect(() => parseJsonWithin(`{"a":[${items}${end}`, limits)).toThrow(SyntaxError);
  expect(() => parseJsonWithin(`{"a":[[${items}]]}`, limits)).toThrow('longer');
});
