import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { concatBytes, equalBytes, hex, utf8 } from '../../base/bytes.ts';
import { blake3 } from '../../base/hash/blake3.ts';
import { crc32c, sha256 } from '../../base/hash/hash.ts';
import { seededRandom } from '../../base/random.ts';
import { nameBlock } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import {
  chunkBytes,
  chunkSpan,
  chunksMatch,
  decodeHeader,
  encodeHeader,
  findDamage,
  sealBlock,
  sealNamed,
  storedBytesOf,
  storedHeaderBytes,
  toStoredForm,
} from './stored-form.ts';

const volumeId = '0123456789abcdef' as VolumeId;
const otherVolumeId = '0123456789abcdee' as VolumeId;

function store(payload: Uint8Array) {
  const block = sealBlock([payload], 3);
  return {
    block,
    stored: concatBytes(...toStoredForm(block, volumeId)),
    expected: { address: block.address, volumeId },
  };
}

const sizes = [0, 1, 100, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes + 7];

describe('the stored form', () => {
  test('of "abc" is these bytes, for ever', () => {
    const name = '6437b3ac38465133ffb63b75273a8db548c558465d79db03fd359c6cd5bd9d851e';
    const { stored } = store(utf8('abc'));
    const lengths = '0300000000000000 0300000000000000 00000100';
    const header = `435342310400 00 00 ${name} 0003 00 0123456789abcdef ${lengths}`;
    expect(hex(stored.subarray(0, 124))).toBe(header.replaceAll(' ', '').padEnd(248, '0'));
    expect(Buffer.from(stored).readUInt32LE(124)).toBe(crc32c(stored.subarray(0, 124)));
    expect(hex(stored.subarray(128, 135))).toBe('616263c2412435');
    expect(stored.subarray(135)).toEqual(
      sha256(stored.subarray(0, 128), blake3([utf8('abc')]), stored.subarray(131, 135)),
    );
    expect(stored.byteLength).toBe(167);
  });

  test.each(sizes)('of %d bytes is intact and has the calculated length', (bytes) => {
    const { stored, expected } = store(seededRandom(bytes).bytes(bytes));
    expect(findDamage(stored, expected)).toBeUndefined();
    expect(stored.byteLength).toBe(storedBytesOf(bytes));
  });

  test('is the same for any division of the payload', async () => {
    const payload = seededRandom(1).bytes(2 * chunkBytes + 500);
    await fc.assert(
      fc.property(fc.array(fc.nat(payload.byteLength), { maxLength: 4 }), (cuts) => {
        const bounds = [0, ...cuts.sort((left, right) => left - right), payload.byteLength];
        const pieces = bounds.slice(1).map((to, at) => payload.subarray(bounds[at], to));
        const block = sealBlock(pieces, 3);
        expect(equalBytes(concatBytes(...toStoredForm(block, volumeId)), store(payload).stored)).toBe(true);
      }),
      { numRuns: 30 },
    );
  });

  test('detects every flipped bit', () => {
    const { stored, expected } = store(seededRandom(2).bytes(300));
    for (let bit = 0; bit < stored.byteLength * 8; bit++) {
      const flipped = stored.slice();
      flipped[bit >> 3] = (flipped[bit >> 3] as number) ^ (1 << (bit & 7));
      expect(findDamage(flipped, expected), `bit ${bit}`).toBeDefined();
    }
  });

  test('detects every missing or added byte', () => {
    const { stored, expected } = store(seededRandom(3).bytes(70));
    for (let bytes = 0; bytes < stored.byteLength; bytes++) {
      expect(findDamage(stored.subarray(0, bytes), expected)).toBeDefined();
    }
    expect(findDamage(concatBytes(stored, new Uint8Array(1)), expected)).toBeDefined();
  });

  test('detects a copy of another block, class, fragment or volume', () => {
    const { stored, expected } = store(utf8('one'));
    const elsewhere = [
      { ...expected, volumeId: otherVolumeId },
      { ...expected, address: { ...expected.address, classId: 2 } },
      { ...expected, address: { ...expected.address, fragment: 1 } },
      { ...expected, address: { ...expected.address, name: nameBlock([utf8('two')]) } },
    ];
    expect(elsewhere.map((place) => findDamage(stored, place))).toEqual([
      'it was written for another volume',
      'another block lies in its place',
      'another block lies in its place',
      'another block lies in its place',
    ]);
  });

  test('detects data with a wrong name and correct checksums', () => {
    const liar = sealNamed(sealBlock([utf8('true')], 3).address.name, [utf8('lies')], 3);
    const { address } = liar;
    expect(findDamage(concatBytes(...toStoredForm(liar, volumeId)), { address, volumeId })).toBe(
      'its bytes do not hash to its name',
    );
  });
});

describe('the header of the stored form', () => {
  /** A header with `bytes` at `at`, its checksum set right. */
  function headerWith(at: number, bytes: readonly number[]): Uint8Array {
    const header = Buffer.from(encodeHeader({ address: sealBlock([], 3).address, volumeId, payloadBytes: 0 }));
    header.set(bytes, at);
    header.writeUInt32LE(crc32c(header.subarray(0, 124)), 124);
    return header;
  }

  test('can be decoded', () => {
    const header = { address: sealBlock([], 3).address, volumeId, payloadBytes: 2 ** 40 };
    expect(decodeHeader(encodeHeader(header))).toEqual(header);
  });

  test('of a fragment has the size of its block', () => {
    const address = { ...sealBlock([], 0x8420).address, fragment: 6 };
    const header = { address, volumeId, payloadBytes: 2 ** 38, blockBytes: 2 ** 40 } as const;
    expect(decodeHeader(encodeHeader(header))).toEqual(header);
  });

  test.each([
    ['a format', 4, [7, 0]],
    ['the format of a fragment', 4, [6, 0]],
    ['an earlier format', 4, [3, 0]],
    ['another hash', 40, [0x80]],
    ['no format', 4, [0, 0]],
    ['an encoding', 6, [1]],
    ['a key', 7, [4]],
    ['a chunk size', 68, [0, 0, 2, 0]],
  ])('with %s of a newer program is refused, not called damaged', (_, at, bytes) => {
    expect(() => decodeHeader(headerWith(at, bytes))).toThrow(
      expect.objectContaining({ code: 'format.unknown_version' }),
    );
  });

  test('is invalid without its magic number', () => {
    expect(decodeHeader(headerWith(0, [0x44]))).toBeUndefined();
    expect(decodeHeader(new Uint8Array(storedHeaderBytes))).toBeUndefined();
    expect(decodeHeader(new Uint8Array(0))).toBeUndefined();
  });
});

describe('the chunks of a range', () => {
  const payload = seededRandom(4).bytes(3 * chunkBytes + 7);
  const { stored } = store(payload);
  const end = fc.nat(payload.byteLength);

  test('cover it, match their checksums, and are no more than needed', async () => {
    await fc.assert(
      fc.property(end, end, (one, other) => {
        const [from, to] = [Math.min(one, other), Math.max(one, other)];
        const span = chunkSpan(payload.byteLength, from, to);
        const data = stored.subarray(span.data.from, span.data.to);
        expect(chunksMatch(data, stored.subarray(span.table.from, span.table.to))).toBe(true);
        expect(data.byteLength).toBeLessThan(to - from + 2 * chunkBytes);
        const start = from - span.firstChunk * chunkBytes;
        expect(equalBytes(data.subarray(start, start + to - from), payload.subarray(from, to))).toBe(true);
      }),
    );
  });

  test('do not match when one byte differs, or when one checksum is missing', () => {
    const span = chunkSpan(payload.byteLength, 0, payload.byteLength);
    const data = stored.slice(span.data.from, span.data.to);
    const table = stored.subarray(span.table.from, span.table.to);
    expect(chunksMatch(data, table.subarray(4))).toBe(false);
    data[chunkBytes] = (data[chunkBytes] as number) ^ 1;
    expect(chunksMatch(data, table)).toBe(false);
  });

  test.each([
    [-1, 1],
    [2, 1],
    [0, payload.byteLength + 1],
  ])('of [%d, %d) are a mistake of the caller', (from, to) => {
    expect(() => chunkSpan(payload.byteLength, from, to)).toThrow(expect.objectContaining({ code: 'bug' }));
  });
});
