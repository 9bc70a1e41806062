import { describe, expect, test, vi } from 'vitest';
import { concatBytes } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { MemoryVolume } from './memory/memory-volume.ts';
import { RecentChecksums, readBlockChunks, readBlockRange, readWholeBlock } from './read-block.ts';
import { chunkBytes, sealBlock, sealNamed, storedHeaderBytes, toStoredForm } from './stored-form.ts';

const payload = seededRandom(1).bytes(4 * chunkBytes + 100);
const payloadBytes = payload.byteLength;
const block = sealBlock([payload], 3);
const { address } = block;

async function volumeWithBlock(): Promise<MemoryVolume> {
  const volume = new MemoryVolume({ id: '0123456789abcdef' as VolumeId, clock: systemClock });
  await volume.put(block);
  return volume;
}

/** Flips a bit of the payload's byte `at`. */
function damage(volume: MemoryVolume, at: number): void {
  volume.corrupt(address, (stored) => stored.with(storedHeaderBytes + at, (payload[at] as number) ^ 4));
}

const damaged = { code: 'block.damaged' };

describe.each([
  ['by its name', readWholeBlock],
  ['by its chunks', readBlockChunks],
])('a whole block, verified %s,', (_, read) => {
  test('returns the payload', async () => {
    expect(await read(await volumeWithBlock(), address)).toEqual(payload);
  });

  test('never returns damaged data', async () => {
    const volume = await volumeWithBlock();
    damage(volume, 2 * chunkBytes);
    await expect(read(volume, address)).rejects.toMatchObject(damaged);
  });

  test('rejects data of another volume or block', async () => {
    const volume = await volumeWithBlock();
    const other = sealBlock([payload.slice(1)], 3);
    volume.corrupt(address, () => concatBytes(...toStoredForm(other, volume.id)));
    await expect(read(volume, address)).rejects.toMatchObject(damaged);
  });
});

test('detects data with a wrong name and correct checksums', async () => {
  const volume = await volumeWithBlock();
  const liar = sealNamed(address.name, [payload.with(0, (payload[0] as number) ^ 1)], 3);
  volume.corrupt(address, () => concatBytes(...toStoredForm(liar, volume.id)));
  await expect(readWholeBlock(volume, address)).rejects.toMatchObject(damaged);
  expect(await readBlockChunks(volume, address)).not.toEqual(payload);
});

describe('a range of a block', () => {
  test.each([
    [0, payloadBytes],
    [chunkBytes - 1, chunkBytes + 1],
    [2 * chunkBytes, 3 * chunkBytes],
    [payloadBytes - 1, payloadBytes],
    [70, 70],
  ])('[%d, %d) is that part of the payload', async (from, to) => {
    const read = await readBlockRange(await volumeWithBlock(), address, { from, to }, { payloadBytes });
    expect(read).toEqual(payload.slice(from, to));
  });

  test('fails only if a chunk in the range is damaged', async () => {
    const volume = await volumeWithBlock();
    damage(volume, 2 * chunkBytes);
    const read = (from: number, to: number) => readBlockRange(volume, address, { from, to }, { payloadBytes });
    await expect(read(3 * chunkBytes - 1, 3 * chunkBytes)).rejects.toMatchObject(damaged);
    expect(await read(3 * chunkBytes, payloadBytes)).toEqual(payload.slice(3 * chunkBytes));
  });

  test.each([
    ['is cut', (stored: Uint8Array) => stored.slice(0, chunkBytes)],
    ['has a damaged header', (stored: Uint8Array) => stored.with(9, 1)],
    ['is empty', () => new Uint8Array(0)],
  ])('fails when the stored form %s', async (_, change) => {
    const volume = await volumeWithBlock();
    volume.corrupt(address, change);
    await expect(
      readBlockRange(volume, address, { from: payloadBytes - 9, to: payloadBytes }, { payloadBytes }),
    ).rejects.toMatchObject(damaged);
  });

  test('fails if the reference has another length', async () => {
    const options = { payloadBytes: payloadBytes - 1 };
    await expect(readBlockRange(await volumeWithBlock(), address, { from: 0, to: 9 }, options)).rejects.toMatchObject(
      damaged,
    );
  });

  test('is one read after another range of the same block', async () => {
    const volume = await volumeWithBlock();
    const options = { payloadBytes, checksums: new RecentChecksums() };
    const reads = vi.spyOn(volume, 'read');
    for (let from = 0; from < payloadBytes; from += chunkBytes) {
      const range = { from, to: Math.min(from + chunkBytes, payloadBytes) };
      expect(await readBlockRange(volume, address, range, options)).toEqual(payload.slice(range.from, range.to));
    }
    expect(reads).toHaveBeenCalledTimes(3 + 4);
    damage(volume, 0);
    await expect(readBlockRange(volume, address, { from: 0, to: 9 }, options)).rejects.toMatchObject(damaged);
  });

  test('can be read again when damaged checksums are repaired', async () => {
    const volume = await volumeWithBlock();
    volume.corrupt(address, (stored) => {
      const at = storedHeaderBytes + payloadBytes;
      return stored.with(at, (stored[at] as number) ^ 1);
    });
    const options = { payloadBytes, checksums: new RecentChecksums() };
    const read = (from: number) => readBlockRange(volume, address, { from, to: from + 9 }, options);
    expect(await read(chunkBytes)).toEqual(payload.slice(chunkBytes, chunkBytes + 9));
    await expect(read(0)).rejects.toMatchObject(damaged);
    await volume.put(block, { replace: true });
    expect(await read(0)).toEqual(payload.slice(0, 9));
  });

  test('of a missing block is missing', async () => {
    const absent = { ...address, classId: 1 };
    const volume = await volumeWithBlock();
    await expect(readWholeBlock(volume, absent)).rejects.toMatchObject({ code: 'block.missing' });
    await expect(readBlockRange(volume, absent, { from: 0, to: 9 }, { payloadBytes })).rejects.toMatchObject({
      code: 'block.missing',
    });
  });
});
