import { expect, test } from 'vitest';
import { decodeTextFile } from './text-file.ts';

test('a byte order mark is ignored', () => {
  expect(decodeTextFile(Buffer.from('\ufeffcafé'), 'f', { isStrict: true })).toBe('café');
});

test.each(['\ufeffsecret', 'secret'])('UTF-16 is named: %j', (text) => {
  for (const bytes of [Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()])
    expect(() => decodeTextFile(bytes, 'f')).toThrow('f is in UTF-16; save it as UTF-8');
});

test('other bytes are refused in a document, and keep their meaning in a secret', () => {
  const bytes = Buffer.from('pässword\xe2\x82', 'latin1');
  expect(() => decodeTextFile(bytes, 'f', { isStrict: true })).toThrow('another encoding');
  expect(decodeTextFile(bytes, 'f')).toBe(bytes.toString('utf8'));
});
