import { isAbsolute, relative, resolve } from 'node:path';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { isCopysetError } from '../../../base/errors.ts';
import { pathBelow } from './target-directory.ts';

test('a key becomes a path in the directory, or is rejected', () => {
  expect(pathBelow('/to', 'a/b')).toBe('/to/a/b');
  expect(pathBelow('to', '😀/...')).toBe('to/😀/...');
  expect(pathBelow('to', 'C:\\a')).toBe('to/C:\\a');
  for (const key of ['', '/', '..', '../a', 'a/..', 'a/../b', '/a', 'a/', 'a//b', '.', './a', 'a\0'])
    expect(() => pathBelow('/to', key), key).toThrow('cannot be stored as a file in /to');
  expect(() => pathBelow('/to', 'é'.repeat(128))).toThrow('longer than 255 bytes');
});

test('no key leads outside the directory, and no two keys to the same path', async () => {
  const part = fc.oneof(fc.constantFrom('..', '.', '', 'a', '/', '\\', '...', ' ', '%2e%2e', '~'), fc.string());
  const key = fc.array(part, { maxLength: 6 }).map((parts) => parts.join('/'));
  const paths = new Map<string, string>();
  await fc.assert(
    fc.property(key, (text) => {
      try {
        const path = resolve(pathBelow('/root/to', text));
        const below = relative('/root/to', path);
        expect(below === '' || below.startsWith('../') || below === '..' || isAbsolute(below)).toBe(false);
        expect(paths.get(path) ?? text).toBe(text);
        paths.set(path, text);
      } catch (error) {
        expect(isCopysetError(error, 'request.invalid'), String(error)).toBe(true);
      }
    }),
  );
});
