import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { present } from '../../../../base/assert.ts';
import { hex } from '../../../../base/bytes.ts';
import { seededRandom } from '../../../../base/random.ts';
import { decodeUnit, encodeUnit, unitBytes } from './codec.ts';

const bytesOf = (digits: string) => Buffer.from(digits.replaceAll(' ', ''), 'hex');
const goldenBase = bytesOf('10 20 30 40 50 60 70');
/** A frame with one raw block (RFC 8878). The window descriptor 50 means 1 MiB, and 58 means 2 MiB. */
const goldenFrame = (window: string) => bytesOf(`28b52ffd 00 ${window} 410000 01 05 02 06 03 07 04 00`);

test('the example in docs/formats/differences.md is decoded', async () => {
  expect(hex(await decodeUnit(goldenFrame('50'), goldenBase))).toBe('11223344556677');
});

test('a frame contains the padded XOR in four planes', async () => {
  const frame = await encodeUnit(Buffer.alloc(398, '11223344', 'hex'), Buffer.alloc(398, '102030c0', 'hex'));
  const planes = ['01'.repeat(100), '02'.repeat(100), '03'.repeat(99), '00', '84'.repeat(99), '00'];
  expect(hex(zstdDecompressSync(present(frame, 'a frame')))).toBe(planes.join(''));
});

test.each([1000, 1001, 1002, 1003])('a unit of %i bytes is rebuilt from a base at an odd address', async (bytes) => {
  const base = seededRandom(1)
    .bytes(bytes + 1)
    .subarray(1);
  const content = base.map((byte, at) => (at % 37 === 0 || at === bytes - 1 ? ~byte : byte));
  expect(hex(await decodeUnit(present(await encodeUnit(content, base), 'a frame'), base))).toBe(hex(content));
});

test('a unit that shrinks by less than a tenth has no frame', async () => {
  const base = new Uint8Array(10_000);
  const withZeros = (count: number) => seededRandom(1).bytes(10_000).fill(0, 0, count);
  expect(await encodeUnit(withZeros(700), base)).toBeUndefined();
  expect(await encodeUnit(withZeros(2000), base)).toBeDefined();
});

test.each([
  ['is no zstd', bytesOf('0123456789'), 'cannot be decompressed'],
  ['is cut off', goldenFrame('50').subarray(0, -1), 'a difference'],
  ['gives too few bytes', zstdCompressSync(Buffer.alloc(7)), '7 of 8 bytes'],
  ['expands beyond its unit', zstdCompressSync(Buffer.alloc(unitBytes)), 'cannot be decompressed'],
  ['asks for a large window', goldenFrame('58'), 'too much memory'],
])('a frame that %s is refused', async (_, frame, reason) => {
  const error = { code: 'format.damaged', message: expect.stringContaining(reason) };
  await expect(decodeUnit(frame, goldenBase)).rejects.toMatchObject(error);
});
