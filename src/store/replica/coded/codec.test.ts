import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { hex } from '../../../base/bytes.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import { codedClassId, parseCode } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { findDamage, sealNamed, toStoredForm } from '../../volume/stored-form.ts';
import { decodeBlock, isRight, subsets } from './codec.ts';
import { parityBytes } from './fragments.ts';
import { runInSlices } from './kernel.ts';
import { computeParity, parityMemoryBytes, sealFragments } from './parity.ts';

/** Encodes a block that arrives in uneven pieces, into memory that was used before. */
async function encoded(erasure: string, blockBytes: number) {
  const code = parseCode(erasure);
  const bytes = createHash('shake128', { outputLength: blockBytes }).update('copyset').digest();
  const pieces = [bytes.subarray(0, 7), bytes.subarray(7, 70_001), bytes.subarray(70_001)];
  const { address, table } = sealNamed(nameBlock([bytes]), pieces, codedClassId(code));
  const memory = new Uint8Array(new SharedArrayBuffer(parityMemoryBytes(address.classId, blockBytes))).fill(0xa5);
  const tables = await runInSlices(computeParity(address.classId, { payload: pieces, table }, memory), {});
  const sealed = sealFragments(address, pieces, { memory, tables });
  const fragments = sealed.map(({ payload }, index) => ({ index, blockBytes, payload: Buffer.concat(payload) }));
  return { code, bytes, name: address.name, sealed, fragments };
}

// Each digest is the SHA-256 of all parity from gf_gen_cauchy1_matrix and ec_encode_data of ISA-L 2.30.
test.each([
  ['4+2', '3a02adea6a9c62a83270a5c601044201e6de418d83941d2fdfd2727bed4f7be6'],
  ['5+4', '4635586cf999dbdf61ec31383c59b79df0b013f8b59d4becefe47e04769181dd'],
  ['8+3', 'ae738c92b330e1bbe4ef3be74c54a9592b769a5c3647aafe9a38a682decdb0c3'],
  ['12+4', '1c6856ff869a5b45c40460fe131d2e316b11586e2c4930db5c3a28344a9ec220'],
])('the parity of %s equals that of ISA-L', async (erasure, digest) => {
  const { code, bytes, fragments } = await encoded(erasure, 200_003);
  const parity = fragments.slice(code.data).map(({ payload }) => payload.subarray(0, parityBytes(code, bytes.length)));
  expect(hex(sha256(...parity))).toBe(digest);
});

test.each([
  ['4+2', 15],
  ['5+4', 126],
  ['8+3', 165],
])('every erasure pattern of %s decodes', async (erasure, patterns) => {
  for (const size of [1, 128 * KiB - 1, 128 * KiB, 200_003]) {
    const { code, bytes, name, fragments } = await encoded(erasure, size);
    const decoded = new Set<string>();
    for (const left of subsets(fragments, code.data)) {
      const pieces = (await decodeBlock(code, name, left)) ?? [];
      if (bytes.equals(Buffer.concat(pieces))) decoded.add(left.map(({ index }) => index).join());
    }
    expect(decoded.size).toBe(patterns);
  }
});

test.each([
  [1, [1, 0, 0, 0, 5, 5]],
  [128 * KiB - 1, [131_071, 0, 0, 0, 131_079, 131_079]],
  [128 * KiB, [32_768, 32_768, 32_768, 32_768, 32_784, 32_784]],
  [512 * KiB - 3, [131_072, 131_072, 131_072, 131_069, 131_104, 131_104]],
  [9 * MiB + 1, [2_359_360, 2_359_360, 2_359_360, 2_359_105, 2_359_948, 2_359_948]],
])('a block of %i bytes has the documented stored forms', async (size, payloadSizes) => {
  const { sealed } = await encoded('4+2', size);
  expect(sealed.map(({ payloadBytes }) => payloadBytes)).toEqual(payloadSizes);
  const volumeId = '0123456789abcdef' as VolumeId;
  for (const [index, fragment] of sealed.entries()) {
    const stored = Buffer.concat(toStoredForm(fragment, volumeId));
    expect([stored.readUInt16LE(4), stored[43], stored.readUInt32LE(60)]).toEqual([6, index + 1, size]);
    expect(findDamage(stored, { address: fragment.address, volumeId })).toBeUndefined();
    expect(findDamage(stored.fill(0, stored.length - 8), { address: fragment.address, volumeId })).toBeDefined();
  }
});

test('every choice of m wrong fragments is identified, and one more is never accepted', async () => {
  const { code, bytes, name, sealed, fragments } = await encoded('4+2', 128 * KiB);
  const forge = (indexes: readonly number[]) =>
    fragments.map((each) =>
      indexes.includes(each.index) ? { ...each, payload: Buffer.from(each.payload).fill(each.index, 8, 16) } : each,
    );
  for (const wrong of subsets([0, 1, 2, 3, 4, 5], 2)) {
    expect(bytes.equals(Buffer.concat((await decodeBlock(code, name, forge(wrong))) ?? []))).toBe(true);
    expect(forge(wrong).flatMap((each) => (isRight(each, sealed) ? [] : each.index))).toEqual(wrong);
  }
  expect(await decodeBlock(code, name, forge([0, 2, 5]))).toBeUndefined();
  expect(await decodeBlock(code, name, [...forge([0, 2, 5]), ...fragments.slice(0, 1)])).toBeDefined();
});

test('a duplicate does not count as another fragment', async () => {
  const { code, name, fragments } = await encoded('4+2', 128 * KiB);
  expect(await decodeBlock(code, name, [...fragments.slice(3), ...fragments.slice(3)])).toBeUndefined();
});

test.each([100, 200_003])('wrong parity of %i bytes is not handed out', (size) => {
  const classId = codedClassId(parseCode('4+2'));
  const memory = Buffer.alloc(parityMemoryBytes(classId, size));
  const computeInBadMemory = () => {
    for (const _ of computeParity(classId, { payload: [Buffer.alloc(size)] }, memory)) memory[99] = 1;
  };
  expect(computeInBadMemory).toThrow(expect.objectContaining({ code: 'write.not_durable' }));
});
