import { describe, expect, test } from 'vitest';
import { encodeHeader, headerFor } from '../../../../test/support/safetensors.ts';
import { seededRandom } from '../../../base/random.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { blockEnd, sectionsOf } from './boundaries.ts';
import { HeaderWatcher } from './header-watcher.ts';
import { headerBytesOf, parseHeader } from './safetensors.ts';

const large = 256 * KiB;
type Sizes = readonly (readonly [string, number])[];

/** Returns the size of each section after the header, by the names and sizes of its tensors. */
function groupsOf(sizes: Sizes): Map<string, number> {
  const [headerBytes = 0, ...ends] = sectionsOf(parseHeader(headerFor(sizes)), large) ?? [];
  const isEnd = new Set(ends);
  const groups = new Map<string, number>();
  let [start, at, names] = [headerBytes, headerBytes, ''];
  for (const [name, bytes] of sizes) {
    at = at + bytes;
    names = `${names} ${name}:${bytes}`;
    if (!isEnd.has(at)) continue;
    groups.set(names, at - start);
    start = at;
    names = '';
  }
  return groups;
}

test('the rule stays the same, so that new files share blocks with stored ones', () => {
  const small = Array.from({ length: 24 }, (_, index) => [`lora.${index}`, 32 * KiB] as const);
  const sizes = [...groupsOf([['a', 9 * MiB], ['bias', 10], ['b', large], ...small]).values()];
  expect(sizes).toEqual([9 * MiB, 10, large, 192 * KiB, 96 * KiB, 480 * KiB]);
});

test('each section is cut into blocks from its own start', () => {
  const ends = [0];
  while (ends.length < 8) ends.push(blockEnd([7, 32, 42], 10, ends.at(-1) ?? 0));
  expect(ends).toEqual([0, 7, 17, 27, 32, 42, 52, 62]);
  expect(blockEnd([7, 32], 10, 18)).toBe(27);
});

test('10,000 small tensors do not get tiny blocks', () => {
  const sizes = [...groupsOf(Array.from({ length: 10_000 }, (_, index) => [`t.${index}`, 4_000])).values()];
  expect(Math.min(...sizes.slice(0, -1))).toBeGreaterThanOrEqual(64 * KiB);
  expect(sizes.length).toBeGreaterThan(100);
  expect(sizes.length).toBeLessThan(160);
});

test('adding, removing or resizing a tensor changes less than 1 % of a model with only small tensors', () => {
  const random = seededRandom(1);
  const sizes: Sizes = Array.from({ length: 3_000 }, (_, index) => [`h.${index}.lora`, 1 + random.integer(200 * KiB)]);
  const before = groupsOf(sizes);
  const totalBytes = sizes.reduce((sum, [, bytes]) => sum + bytes, 0);
  for (let round = 0; round < 18; round++) {
    const [at, bytes] = [random.integer(sizes.length), 1 + random.integer(2 * large)];
    const changed = [
      sizes.toSpliced(at, 0, ['new', bytes]),
      sizes.toSpliced(at, 1),
      sizes.with(at, [`h.${at}.lora`, bytes]),
    ][round % 3] as Sizes;
    const added = [...groupsOf(changed)].reduce((sum, [names, size]) => sum + (before.has(names) ? 0 : size), 0);
    expect(added).toBeLessThan(bytes + totalBytes / 100);
  }
});

describe('a header', () => {
  const tensor = (change: object = {}) => ({ dtype: 'BF16', shape: [2, 3], data_offsets: [0, 12], ...change });

  test('may list its tensors in any order, with empty tensors, scalars and types of less than a byte', () => {
    const header = encodeHeader({
      c: { dtype: 'F4', shape: [4], data_offsets: [13, 15] },
      b: { dtype: 'BOOL', shape: [], data_offsets: [12, 13] },
      empty: { dtype: 'F8_E4M3', shape: [0, 7], data_offsets: [12, 12] },
      a: tensor(),
    });
    expect(parseHeader(header)?.tensors.map(({ name }) => name)).toEqual(['a', 'b', 'c']);
    expect(parseHeader(header)?.bytes).toBe(header.byteLength + 15);
  });

  test.each(
    Object.entries({
      'a gap': { a: tensor({ data_offsets: [1, 13] }) },
      'an overlap': { a: tensor(), b: tensor() },
      'a wrong shape': { a: tensor({ shape: [2, 4] }) },
      'negative lengths': { a: tensor({ shape: [-2, -3] }) },
      'a reversed range': { a: tensor({ data_offsets: [12, 0] }) },
      'three offsets': { a: tensor({ data_offsets: [0, 12, 24] }) },
      'offsets as text': { a: tensor({ data_offsets: ['0', '12'] }) },
      'a huge tensor': { a: tensor({ shape: [2 ** 59], data_offsets: [0, 2 ** 60] }) },
      'an unknown type': { a: tensor({ dtype: 'float' }) },
      'null as a tensor': { a: null },
      'a very long shape': { a: tensor({ shape: [6, ...Array.from({ length: 3_000 }, () => 1)] }) },
    }),
  )('with %s is invalid', (_, entries) => expect(parseHeader(encodeHeader(entries))).toBeUndefined());

  test('may have any characters in its names and its metadata', () => {
    const names = ['a":{[,', '\\', '}]\\"', 'ü\n'];
    const header = headerFor(
      names.map((name) => [name, 1]),
      names.join('').repeat(1_000),
    );
    expect(parseHeader(header)?.tensors.map(({ name }) => name)).toEqual(names);
  });

  test('of more than 1 MiB is not read', () => {
    const beginning = encodeHeader({});
    for (const length of [2n ** 20n, 2n ** 64n - 1n, 0n]) {
      beginning.writeBigUInt64LE(length);
      expect(headerBytesOf(beginning)).toBeUndefined();
    }
  });

  test('gives the same result in pieces of any size, also if it is damaged', () => {
    const random = seededRandom(2);
    for (let round = 0; round < 500; round++) {
      const header = headerFor([
        ['a', MiB],
        ['b', 5],
      ]);
      if (round % 10 > 0) header[random.integer(header.byteLength)] = random.integer(256);
      const watcher = HeaderWatcher.start(large, undefined);
      const [body, pieceBytes] = [Buffer.concat([header, random.bytes(20)]), 1 + random.integer(40)];
      const found = [];
      for (let at = 0; at < body.byteLength; at += pieceBytes)
        found.push(watcher?.watch(body.subarray(at, at + pieceBytes)));
      expect(found.filter(Boolean)).toEqual([sectionsOf(parseHeader(header), large)].filter(Boolean));
    }
  });
});
