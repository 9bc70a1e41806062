/**
 * Blocks in every version of the stored form must stay readable. The tests build them by hand from
 * docs/formats/stored-form.md, if possible with a different checksum implementation than the program.
 */
import { crc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { createCRC32 } from 'hash-wasm';
import { describe, expect, test } from 'vitest';
import { sha256Name } from '../../../test/support/sha256-names.ts';
import { concatBytes, equalBytes } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { type Crc, sha256 } from '../../base/hash/hash.ts';
import { seededRandom } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { digestOf, nameBlock } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { MemoryVolume } from './memory/memory-volume.ts';
import { readBlockChunks, readBlockRange, readWholeBlock } from './read-block.ts';
import {
  chunkBytes,
  decodeHeader,
  findChunkDamage,
  findDamage,
  sealAt,
  sealBlock,
  toStoredForm,
} from './stored-form.ts';

/** The expected bytes come from other implementations than the product's. */
const castagnoli = await createCRC32(0x82f63b78);
const crc32c: Crc = (bytes) => Number.parseInt(castagnoli.init().update(bytes).digest('hex'), 16);
const volumeId = '0123456789abcdef' as VolumeId;
const payload = seededRandom(5).bytes(2 * chunkBytes + 300);
const payloadBytes = payload.byteLength;
const chunkBounds = [0, chunkBytes, 2 * chunkBytes, payloadBytes];

const versions = [
  { version: 1, address: { name: sha256Name(payload), classId: 3, fragment: 0 } },
  { version: 2, address: { name: nameBlock([payload]), classId: 3, fragment: 0 } },
  { version: 3, address: { name: sha256Name(payload), classId: 3, fragment: 0 } },
  { version: 4, address: { name: nameBlock([payload]), classId: 3, fragment: 0 } },
] as const;

type Version = { readonly version: number; readonly address: BlockAddress };

/** Builds the stored form with a table of this checksum, which may be the wrong one for the version. */
function formOf({ version, address }: Version, crc: Crc): Uint8Array {
  const header = Buffer.alloc(128);
  header.write('CSB1', 'latin1');
  header.writeUInt16LE(version, 4);
  header.write(`${address.name}00030${address.fragment}${volumeId}`, 8, 'hex');
  header.writeUInt32LE(payloadBytes, 52);
  header.writeUInt32LE(payloadBytes, 60);
  header.writeUInt32LE(65_536, 68);
  header.writeUInt32LE(crc32c(header.subarray(0, 124)), 124);
  const chunks = chunkBounds.slice(1).map((to, at) => payload.subarray(chunkBounds[at], to));
  const table = new Uint8Array(Uint32Array.from(chunks, (chunk) => crc(chunk)).buffer);
  return concatBytes(header, payload, table, sha256(header, Buffer.from(digestOf(address.name), 'hex'), table));
}

async function volumeWith(address: BlockAddress, stored: Uint8Array): Promise<MemoryVolume> {
  const volume = new MemoryVolume({ id: volumeId, clock: systemClock });
  const block = sealAt(address, [payload]);
  await volume.put(block);
  volume.corrupt(block.address, () => stored);
  return volume;
}

describe.each(versions)('a block of version $version', (version) => {
  const { address } = version;
  const expected = { address, volumeId };
  const isCastagnoli = version.version < 3 || undefined;
  const stored = formOf(version, isCastagnoli ? crc32c : crc32);

  test('is intact', () => {
    expect(decodeHeader(stored)).toEqual({ address, volumeId, payloadBytes, isCastagnoli });
    expect(findChunkDamage(stored, expected)).toBeUndefined();
    expect(findDamage(stored, expected)).toBeUndefined();
  });

  test('can be read completely and in ranges', async () => {
    const volume = await volumeWith(address, stored);
    expect(equalBytes(await readWholeBlock(volume, address), payload)).toBe(true);
    expect(equalBytes(await readBlockChunks(volume, address), payload)).toBe(true);
    const end = fc.nat(payloadBytes);
    await fc.assert(
      fc.property(end, end, async (one, other) => {
        const range = { from: Math.min(one, other), to: Math.max(one, other) };
        const read = await readBlockRange(volume, address, range, { payloadBytes });
        expect(equalBytes(read, payload.subarray(range.from, range.to))).toBe(true);
      }),
      { numRuns: 20 },
    );
  });

  test('detects every flipped bit of payload and table', async () => {
    await fc.assert(
      fc.property(fc.nat((payloadBytes + 12) * 8 - 1), async (bit) => {
        const flipped = stored.slice();
        const at = 128 + (bit >> 3);
        flipped[at] = (flipped[at] as number) ^ (1 << (bit & 7));
        expect(findChunkDamage(flipped, expected)).toContain('its chunks and their checksums');
        const read = readBlockRange(
          await volumeWith(address, flipped),
          address,
          { from: 0, to: payloadBytes },
          { payloadBytes },
        );
        await expect(read).rejects.toMatchObject({ code: 'block.damaged' });
      }),
      { numRuns: 20 },
    );
  });

  test('is damaged if its table uses another checksum, even with a correct digest', async () => {
    const mixed = formOf(version, isCastagnoli ? crc32 : crc32c);
    expect(findDamage(mixed, expected)).toContain('its chunks and their checksums');
    const volume = await volumeWith(address, mixed);
    const readers = [readWholeBlock, readBlockChunks];
    const reads = readers.map((read) => read(volume, address));
    reads.push(readBlockRange(volume, address, { from: 70, to: 80 }, { payloadBytes }));
    for (const read of reads) await expect(read).rejects.toMatchObject({ code: 'block.damaged' });
  });
});

test('new blocks are of version 4, byte for byte', () => {
  const written = concatBytes(...toStoredForm(sealBlock([payload], 3), volumeId));
  expect(equalBytes(written, formOf(versions[3], crc32))).toBe(true);
});

test.each([
  versions[2],
  { version: 5, address: { ...versions[0].address, fragment: 1 } },
  { version: 6, address: { ...versions[1].address, fragment: 1 } },
])('repair writes version $version as earlier releases did', (version) => {
  const written = concatBytes(...toStoredForm(sealAt(version.address, [payload]), volumeId));
  expect(equalBytes(written, formOf(version, crc32))).toBe(true);
  expect(findDamage(written, { address: version.address, volumeId })).toBeUndefined();
});
