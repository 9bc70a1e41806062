import { crc32 as zlibCrc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { createBLAKE3, createCRC32 } from 'hash-wasm';
import { describe, expect, test } from 'vitest';
import { concatBytes, hex, utf8 } from '../bytes.ts';
import { blake3, startBlake3 } from './blake3.ts';
import { BodyHasher, crc32, crc32c, sha256, startHash } from './hash.ts';

const ascending = Uint8Array.from({ length: 32 }, (_, at) => at);

const ofNothing = ['nothing', new Uint8Array(0), 0] as const;

/** From RFC 3720 B.4, and the check value of the CRC catalogue. */
const crc32cVectors: readonly (readonly [string, Uint8Array, number])[] = [
  ['32 zeros', new Uint8Array(32), 0x8a9136aa],
  ['32 ones', new Uint8Array(32).fill(0xff), 0x62a8ab43],
  ['0 to 31', ascending, 0x46dd794e],
  ['31 to 0', ascending.toReversed(), 0x113fdb5c],
  ['"123456789"', utf8('123456789'), 0xe3069283],
  ofNothing,
];

/** From Python's zlib.crc32, and the check value of the CRC catalogue. */
const crc32Vectors: readonly (readonly [string, Uint8Array, number])[] = [
  ['32 zeros', new Uint8Array(32), 0x190a55ad],
  ['32 ones', new Uint8Array(32).fill(0xff), 0xff6cab0b],
  ['0 to 31', ascending, 0x91267e8a],
  ['31 to 0', ascending.toReversed(), 0x9ab0ef72],
  ['"123456789"', utf8('123456789'), 0xcbf43926],
  ofNothing,
];

const castagnoli = await createCRC32(0x82f63b78);
const otherCrc32c = (bytes: Uint8Array) => Number.parseInt(castagnoli.init().update(bytes).digest('hex'), 16);

describe.each([
  { kind: 'CRC32C', crc: crc32c, other: otherCrc32c, vectors: crc32cVectors },
  { kind: 'CRC-32', crc: crc32, other: zlibCrc32, vectors: crc32Vectors },
])('$kind', ({ crc, other, vectors }) => {
  test.each(vectors)('of %s', (_name, bytes, expected) => {
    expect(crc(bytes)).toBe(expected);
  });

  test('can be continued, and agrees with another implementation', async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array()), (pieces) => {
        const inPieces = pieces.reduce((sum, piece) => crc(piece, sum), 0);
        expect(inPieces).toBe(other(concatBytes(...pieces)));
      }),
    );
  });

  test('detects every single flipped bit', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1 }), fc.nat(), (bytes, bit) => {
        const flipped = bytes.slice();
        const at = (bit >> 3) % bytes.length;
        flipped[at] = (flipped[at] ?? 0) ^ (1 << (bit & 7));
        expect(crc(flipped)).not.toBe(crc(bytes));
      }),
    );
  });
});

/** From the official test vectors: the input bytes count from 0 to 250 and start again. */
const blake3Vectors: readonly (readonly [number, string])[] = [
  [0, 'af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262'],
  [1, '2d3adedff11b61f14c886e35afa036736dcd87a74d27b5c1510225d0f592e213'],
  [1024, '42214739f095a406f3fc83deb889744ac00df831c10daa55189b5d121c855af7'],
  [102400, 'bc3e3d41a1146b069abffad3c0d44860cf664390afce4d9661f7902e7943e085'],
];

const otherBlake3 = await createBLAKE3();

describe('BLAKE3', () => {
  test.each(blake3Vectors)('of %d bytes', (bytes, expected) => {
    expect(hex(blake3([Uint8Array.from({ length: bytes }, (_byte, at) => at % 251)]))).toBe(expected);
  });

  test('is the same for any division into pieces, and in another implementation', async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array()), (pieces) => {
        expect(hex(blake3(pieces))).toBe(
          otherBlake3
            .init()
            .update(concatBytes(...pieces))
            .digest('hex'),
        );
        const interleaved = [startBlake3(), startBlake3()];
        for (const piece of pieces) for (const hasher of interleaved) hasher.update(piece);
        for (const hasher of interleaved) expect(hex(hasher.digest())).toBe(hex(blake3(pieces)));
      }),
    );
  });
});

test('SHA-256 of pieces equals that of the whole', () => {
  expect(hex(sha256(utf8('a'), utf8('bc')))).toBe('ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad');
});

test('MD5 is available for ETags', () => {
  expect(startHash('md5').update('abc').digest('hex')).toBe('900150983cd24fb0d6963f7d28e17f72');
});

test.each([[], [10], [0, 10], [10, 20, 30], [5000, 10], [10, 5000]])(
  'hashes a body in reused pieces %#',
  (...sizes) => {
    const [hasher, expected] = [new BodyHasher('md5'), startHash('md5')];
    for (const size of sizes) {
      const piece = Buffer.alloc(size, size);
      hasher.update(piece);
      expected.update(piece);
      piece.fill(0);
    }
    expect(hasher.finish()).toBe(expected.digest('hex'));
  },
);
