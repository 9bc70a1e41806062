/**
 * Blocks in every version of the stored form must stay readable. The tests build them by hand from
 * docs/formats/stored-form.md, if possible with a different checksum implementation than the program.
 */
import { crc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { nameBlock } from '../../base/block-name.ts';
import { concatBytes, equalBytes } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { blake3, type Crc, sha256, wasmCrc32c } from '../../base/hash.ts';
import type { VolumeId } from '../../base/ids.ts';
import { seededRandom } from '../../base/random.ts';
import { MemoryVolume } from './memory/memory-volume.ts';
import { readBlockChunks, readBlockRange, readWholeBlock } from './read-block.ts';
import { chunkBytes, decodeHeader, findChunkDamage, findDamage, sealBlock, toStoredForm } from './stored-form.ts';

const crc32c = await wasmCrc32c();
const volumeId = '0123456789abcdef' as VolumeId;
const payload = seededRandom(5).bytes(2 * chunkBytes + 300);
const payloadBytes = payload.byteLength;
const chunkBounds = [0, chunkBytes, 2 * chunkBytes, payloadBytes];

/** The address has class 3, and is that of a whole copy. */
const address = { name: nameBlock([payload]), classId: 3, fragment: 0 };

/** Builds the stored form with a table of this checksum, which is wrong unless it is CRC-32. */
function formOf(crc: Crc): Uint8Array {
  const header = Buffer.alloc(128);
  header.write('CSB1', 'latin1');
  header.writeUInt16LE(4, 4);
  header.write(`${address.name}000300${volumeId}`, 8, 'hex');
  header.writeUInt32LE(payloadBytes, 52);
  header.writeUInt32LE(payloadBytes, 60);
  header.writeUInt32LE(65_536, 68);
  header.writeUInt32LE(crc32c(header.subarray(0, 124)), 124);
  const chunks = chunkBounds.slice(1).map((to, at) => payload.subarray(chunkBounds[at], to));
  const table = new Uint8Array(Uint32Array.from(chunks, (chunk) => crc(chunk)).buffer);
  return concatBytes(header, payload, table, sha256(header, blake3([payload]), table));
}

async function volumeWith(stored: Uint8Array): Promise<MemoryVolume> {
  const volume = new MemoryVolume({ id: volumeId, clock: systemClock });
  const block = sealBlock([payload], 3);
  await volume.put(block);
  volume.corrupt(block.address, () => stored);
  return volume;
}

describe('a block of version 4', () => {
  const expected = { address, volumeId };
  const stored = formOf(crc32);

  test('is intact', () => {
    expect(decodeHeader(stored)).toEqual({ address, volumeId, payloadBytes });
    expect(findChunkDamage(stored, expected)).toBeUndefined();
    expect(findDamage(stored, expected)).toBeUndefined();
  });

  test('can be read completely and in ranges', async () => {
    const volume = await volumeWith(stored);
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
          await volumeWith(flipped),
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
    const mixed = formOf(crc32c);
    expect(findDamage(mixed, expected)).toContain('its chunks and their checksums');
    const volume = await volumeWith(mixed);
    const readers = [readWholeBlock, readBlockChunks];
    const reads = readers.map((read) => read(volume, address));
    reads.push(readBlockRange(volume, address, { from: 70, to: 80 }, { payloadBytes }));
    for (const read of reads) await expect(read).rejects.toMatchObject({ code: 'block.damaged' });
  });
});

test('new blocks are of version 4, byte for byte', () => {
  const written = concatBytes(...toStoredForm(sealBlock([payload], 3), volumeId));
  expect(equalBytes(written, formOf(crc32))).toBe(true);
});
