import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { hex, utf8 } from '../../base/bytes.ts';
import {
  checksumBytes,
  checksumKinds,
  combineChecksums,
  compositeChecksum,
  isCombinable,
  startChecksum,
} from './checksum.ts';

async function checksum(kind: (typeof checksumKinds)[number], ...pieces: readonly Uint8Array[]): Promise<Uint8Array> {
  const hasher = await startChecksum(kind);
  for (const piece of pieces) hasher.update(piece);
  return new Uint8Array(hasher.digest());
}

/** Check values from the catalogue of parametrised CRC algorithms, openssl and xxhsum. */
test.each([
  ['crc32', 'cbf43926'],
  ['crc32c', 'e3069283'],
  ['crc64nvme', 'ae8b14860a799888'],
  ['sha1', 'f7c3bc1d808e04732adf679965ccc34ca7ae3441'],
  ['sha256', '15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225'],
  ['md5', '25f9e794323b453885f5181f1b624d0b'],
  [
    'sha512',
    'd9e6762dd1c8eaf6d61b3c6192fc408d4d6d5f1176d0c29169bc24e71c3f274a' +
      'd27fcd5811b313d681f7e55ec02d73d499c95455b6b5bb503acf574fba8ffe85',
  ],
  ['xxhash64', '8cb841db40e6ae83'],
  ['xxhash3', '72dcb18b67a17dff'],
  ['xxhash128', '33119477ede5dcd5e9716427681d5860'],
] as const)('%s of 123456789', async (kind, expected) => {
  expect(hex(await checksum(kind, utf8('1234'), utf8('56789')))).toBe(expected);
  expect(checksumBytes[kind]).toBe(expected.length / 2);
});

describe.each(checksumKinds.filter(isCombinable))('%s', (kind) => {
  test('of the whole follows from those of the parts', async () => {
    const piece = fc.oneof(fc.uint8Array({ maxLength: 40 }), fc.constant(new Uint8Array(70_001).fill(7)));
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 5 }), async (pieces) => {
        const checked = await Promise.all(
          pieces.map(async (bytes) => ({ digest: await checksum(kind, bytes), bytes: bytes.byteLength })),
        );
        expect(hex(combineChecksums(kind, checked))).toBe(hex(await checksum(kind, ...pieces)));
      }),
      { numRuns: 60 },
    );
  });
});

test('hashes cannot be combined; a composite checksum hashes them again', async () => {
  expect(() => combineChecksums('sha256', [])).toThrow('sha256 cannot be combined');
  const digests = [await checksum('sha256', utf8('a')), await checksum('sha256', utf8('b'))];
  expect(hex(await compositeChecksum('sha256', digests))).toBe(hex(await checksum('sha256', ...digests)));
});
