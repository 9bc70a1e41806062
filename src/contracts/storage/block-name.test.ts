import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes, utf8 } from '../../base/bytes.ts';
import {
  type BlockName,
  decodeBlockName,
  digestOf,
  encodeBlockName,
  hasName,
  nameBlock,
  parseBlockName,
  partitionCount,
  partitionOf,
} from './block-name.ts';

const name = fc.uint8Array({ maxLength: 100 }).map((bytes) => nameBlock([bytes]));

const digest = '6437b3ac38465133ffb63b75273a8db548c558465d79db03fd359c6cd5bd9d85';

test('the name of "abc" is its BLAKE3 hash and the algorithm byte 0x1e', () => {
  expect(nameBlock([utf8('abc')])).toBe(`${digest}1e`);
  expect(digestOf(nameBlock([utf8('a'), utf8('bc')]))).toBe(digest);
});

test('a name is checked by its own algorithm, and refused if that is unknown', () => {
  const bySha256 = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad12';
  for (const known of [`${digest}1e`, bySha256] as BlockName[]) {
    expect(hasName([utf8('a'), utf8('bc')], known)).toBe(true);
    expect(hasName([utf8('abd')], known)).toBe(false);
  }
  expect(hasName([utf8('abc')], `${digest}12` as BlockName)).toBe(false);
  expect(() => hasName([utf8('abc')], `${digest}80` as BlockName)).toThrow('does not know');
});

test('names can be decoded again; text and bytes sort alike', async () => {
  await fc.assert(
    fc.property(name, name, (left, right) => {
      expect(decodeBlockName(encodeBlockName(left))).toBe(left);
      const byText = left < right ? -1 : left > right ? 1 : 0;
      expect(Math.sign(compareBytes(encodeBlockName(left), encodeBlockName(right)))).toBe(byText);
    }),
  );
});

test('the partition is the first ten bits, so names sort by partition', async () => {
  await fc.assert(
    fc.property(name, name, (left, right) => {
      const [high = 0, low = 0] = encodeBlockName(left);
      expect(partitionOf(left)).toBe((high << 2) | (low >> 6));
      expect(partitionOf(left)).toBeLessThan(partitionCount);
      if (left < right) expect(partitionOf(left)).toBeLessThanOrEqual(partitionOf(right));
    }),
  );
});

test('only 66 lower-case hex digits are a valid name', () => {
  const text: string = nameBlock([]);
  expect(parseBlockName(text)).toBe(text);
  for (const wrong of ['', text.slice(1), `${text}0`, text.toUpperCase(), `${text}\n`]) {
    expect(parseBlockName(wrong)).toBeUndefined();
  }
});
