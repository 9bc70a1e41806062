import { expect, test } from 'vitest';
import { parseQuantity, printBytes, printTime, type Unit } from './units.ts';

test.each<[string, Unit, number]>([
  ['3PB', 'bytes', 3e15],
  ['1.5 tb', 'bytes', 1.5e12],
  ['8MiB', 'bytes', 8_388_608],
  ['2TB/day', 'rate', 2e12 / 86_400],
  ['25Gbit/s', 'rate', 3.125e9],
  ['85%', 'share', 0.85],
  ['0.2/year', 'perYear', 0.2],
  ['10min', 'time', 600],
])('reads %s', (text, unit, value) => {
  expect(parseQuantity(text, unit, 'x')).toBeCloseTo(value, 6);
});

test.each([
  ['3', 'bytes'],
  ['PB', 'bytes'],
  ['-3PB', 'bytes'],
  ['3PB/fortnight', 'rate'],
] as const)('refuses %s and says how to write it', (text, unit) => {
  expect(() => parseQuantity(text, unit, 'data')).toThrow(/^data is ".*"; write it like /);
});

test('prints two or three digits in the largest unit that fits', () => {
  expect([0, 999, 15.36e15, 3.73e15].map(printBytes)).toEqual(['0 B', '999 B', '15.4 PB', '3.73 PB']);
  const day = 86_400;
  expect([0.0069, 90, 40 * 3600, 3.86 * day, 446 * day, 365.25 * day].map(printTime)).toEqual([
    '6.9 ms',
    '90 seconds',
    '40 hours',
    '3.9 days',
    '15 months',
    '1 year',
  ]);
});

test('gigabits are not taken for gigabytes, and the sizes of `status` can be pasted', () => {
  expect(() => parseQuantity('10Gb/s', 'rate', 'link')).toThrow('25Gbit/s');
  expect(parseQuantity('2 PiB', 'bytes', 'data')).toBe(2 ** 51);
});
