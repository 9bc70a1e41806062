import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { anywhere, folderAt, keyAt, keysPerFolder, keysPerPrefix, prefixAt } from '../../../bench/catalog/keys.ts';
import { run } from '../../api/s3/stock-clients/python-tool.ts';

const program = fileURLToPath(new URL('../../../bench/catalog/main.ts', import.meta.url));

test('keys are in the order of their numbers, in numbered folders and prefixes', () => {
  const numbers = [0, 99, 100, 999, 1000, 1234, 99_999, 100_000, 9_999_999];
  const keys = numbers.map(keyAt);
  expect(keys.toSorted()).toEqual(keys);
  for (const number of numbers) {
    expect(keyAt(number)).toContain(folderAt(Math.floor(number / keysPerFolder)));
    expect(keyAt(number).startsWith(prefixAt(Math.floor(number / keysPerPrefix)))).toBe(true);
    expect(keyAt(number).startsWith(prefixAt(Math.floor(number / keysPerPrefix) + 1))).toBe(false);
  }
});

test('evenly spread numbers are within bounds and different', () => {
  const places = anywhere(100, 1000);
  expect(Math.min(...places)).toBeGreaterThanOrEqual(0);
  expect(Math.max(...places)).toBeLessThan(1000);
  expect(new Set(places).size).toBe(100);
});

test('an invalid number of keys is an error of one line', async () => {
  const bench = (...args: readonly string[]) => run(process.execPath, [program, ...args]);
  const wrong = 'bench: --keys must be multiples of 1000, at least 2000\n';
  expect(await bench('--keys', '1500')).toMatchObject({ code: 2, err: wrong });
  expect(await bench('--keys', '2000,1000')).toMatchObject({ code: 2, err: wrong });
  expect(await bench('--keys', 'many')).toMatchObject({ code: 2, err: expect.stringContaining('a positive integer') });
});
