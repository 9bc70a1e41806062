import { expect, test } from 'vitest';
import { allCodes, codedClassId, codeFits, codeOfClass, parseCode, suggestCode } from './erasure-code.ts';

test('a class id contains its code', () => {
  expect(codedClassId(parseCode('12+4'), 15)).toBe(0x8c4f);
  for (const code of allCodes) expect(codeOfClass(codedClassId(code, 15))).toEqual(code);
  expect(codeOfClass(16)).toBeUndefined();
});

test.each(['4+1', '2+3', '13+4', '6+5', '4', ''])('"%s" is no code', (text) => {
  expect(() => parseCode(text)).toThrow('is not an erasure code');
});

test.each([
  [1, 6, '4+2'],
  [3, 2, '3+3'],
  [3, 3, '5+4'],
  [4, 2, '5+3'],
  [11, 1, '4+2'],
  [12, 1, '8+3'],
])('%i nodes with %i disks each should use %s', (nodes, disks, code) => {
  expect(suggestCode(new Array(nodes).fill(disks))).toEqual(parseCode(code));
});

test('a code is suggested whenever one fits', () => {
  for (let digits = 0; digits < 5 ** 5; digits++) {
    const nodes = Array.from(digits.toString(5), Number);
    expect(suggestCode(nodes) !== undefined, String(nodes)).toBe(allCodes.some((code) => codeFits(code, nodes)));
  }
});
