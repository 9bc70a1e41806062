import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  compareBytes,
  concatBytes,
  copyInto,
  emptyBytes,
  equalBytes,
  fromHex,
  fromUtf8,
  hex,
  prefixEnd,
  shortLivedBytes,
  slicePieces,
  totalBytes,
  utf8,
  writeHex,
} from './bytes.ts';

const bytes = fc.uint8Array({ maxLength: 8 });
/** Few different bytes and many 0xff, so that common prefixes and range ends occur often. */
const edgy = fc.array(fc.constantFrom(0x00, 0x61, 0xfe, 0xff), { maxLength: 5 }).map((list) => Uint8Array.from(list));

test('text can be encoded and decoded, including a leading byte order mark', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => {
      expect(fromUtf8(utf8(text))).toBe(text);
    }),
  );
  expect(fromUtf8(utf8('\ufeffa'))).toBe('\ufeffa');
});

test.each([[[0xff]], [[0xc0, 0xaf]], [[0xed, 0xa0, 0x80]], [[0x61, 0xe2, 0x82]]])('%j is not valid UTF-8', (list) => {
  expect(fromUtf8(Uint8Array.from(list))).toBeUndefined();
});

test('hex can be encoded and decoded; an odd number of digits is rejected', async () => {
  await fc.assert(
    fc.property(bytes, (some) => {
      expect(fromHex(hex(some))).toEqual(some);
    }),
  );
  expect(fromHex('0AfF')).toEqual(Uint8Array.of(10, 255));
  for (const wrong of ['0', '0g', ' 00', '00\n']) expect(fromHex(wrong)).toBeUndefined();
});

test('byte strings sort by unsigned bytes, a prefix first', async () => {
  await fc.assert(
    fc.property(edgy, edgy, (left, right) => {
      const at = left.findIndex((byte, index) => byte !== right[index]);
      const expected = at === -1 ? left.length - right.length : (left[at] ?? -1) - (right[at] ?? -1);
      expect(Math.sign(compareBytes(left, right))).toBe(Math.sign(expected));
      expect(equalBytes(left, right)).toBe(hex(left) === hex(right));
    }),
  );
});

test('byte order differs from the order of JavaScript strings', () => {
  const [halfWidth, smile] = ['\uffee', '\u{1f600}'] as const;
  expect([halfWidth, smile].sort()).toEqual([smile, halfWidth]);
  expect(compareBytes(utf8(halfWidth), utf8(smile))).toBeLessThan(0);
});

test('prefixEnd ends the range of the keys with the prefix', async () => {
  await fc.assert(
    fc.property(edgy, edgy, (prefix, key) => {
      const end = prefixEnd(prefix);
      const inRange = compareBytes(prefix, key) <= 0 && (end === undefined || compareBytes(key, end) < 0);
      expect(inRange).toBe(hex(key).startsWith(hex(prefix)));
    }),
  );
});

test('slicePieces slices like a single string, without copying', async () => {
  await fc.assert(
    fc.property(fc.array(bytes), fc.nat({ max: 30 }), fc.nat({ max: 30 }), (pieces, from, to) => {
      const cut = slicePieces(pieces, from, to);
      expect(concatBytes(...cut)).toEqual(concatBytes(...pieces).slice(from, Math.max(from, to)));
      expect(totalBytes(cut)).toBe(concatBytes(...cut).byteLength);
    }),
  );
  const piece = Uint8Array.of(1, 2, 3);
  expect(slicePieces([piece], 1, 3)[0]?.buffer).toBe(piece.buffer);
  expect(slicePieces([emptyBytes], 0, 1)).toEqual([]);
});

test('short-lived arrays are zeroed and never overlap', () => {
  const arrays = Array.from({ length: 250 }, (_, at) => {
    const array = shortLivedBytes(at * 20);
    expect([array.byteLength, array.some(Boolean)]).toEqual([at * 20, false]);
    return array.fill(at);
  });
  expect(arrays.every((array, at) => array.every((byte) => byte === at))).toBe(true);
});

test('writeHex decodes every byte, in both cases', () => {
  const all = Uint8Array.from({ length: 256 }, (_, at) => at);
  for (const digits of [hex(all), hex(all).toUpperCase()])
    expect(writeHex(digits, new Uint8Array(258), 2).subarray(2)).toEqual(all);
});

test('copyInto copies to and from shared memory, and changes nothing else', () => {
  const shared = new Uint8Array(new SharedArrayBuffer(8), 1, 6);
  copyInto(shared, Uint8Array.of(1, 2), 3);
  copyInto(shared, new Uint8Array(0), 1);
  const target = new Uint8Array(8).fill(9);
  copyInto(target, shared, 1);
  expect([...target]).toEqual([9, 0, 0, 0, 1, 2, 0, 9]);
  expect(() => copyInto(shared, target)).toThrow(RangeError);
});
