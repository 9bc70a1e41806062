import { mkdtemp, open, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { newFileVolume, readExtent } from '../../../test/support/file-volumes.ts';
import { forgetPages } from '../../../test/support/forget-pages.ts';
import { readsAtOnce } from '../../../test/support/reads-at-once.ts';
import { systemClock } from '../../base/clock.ts';
import { crc32c } from '../../base/hash/hash.ts';
import { seededRandom } from '../../base/random.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { readBlockChunks } from '../volume/read-block.ts';
import { chunkBytes, encodeHeader, type SealedBlock, sealBlock, storedHeaderBytes } from '../volume/stored-form.ts';
import type { Volume } from '../volume/volume.ts';
import { describeCopy, VerifiedPlaces } from './cached-copies.ts';
import { readChunks } from './piece.ts';

const id = '0123456789abcdef' as VolumeId;
const payload = seededRandom(1).bytes(4 * chunkBytes + 100);
const of = payload.byteLength;
const damaged = expect.objectContaining({ code: 'block.damaged' });

describe.runIf(readsAtOnce())('data in the page cache', () => {
  let root: string;
  let volume: Volume;
  let block: SealedBlock;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'copyset-resident-'));
    volume = await newFileVolume(join(root, id), id);
    block = sealBlock([payload], 3);
    await volume.put(block);
    // The kernel does not promise that a page can be read without waiting as soon as it has been read once.
    await expect.poll(() => volume.read(block.address).then(() => read(0, of))).toBeDefined();
  });
  afterEach(async () => {
    await volume.close();
    await rm(root, { recursive: true });
  });

  /** Throws the damage that is reported. */
  function read(from: number, to: number): Uint8Array | undefined {
    const onBadCopy = (_id: VolumeId, _address: unknown, error: Error) => {
      throw error;
    };
    const verified = new VerifiedPlaces({ clock: systemClock, lifetimeMs: 0 });
    const wanted = { address: block.address, range: { from, to, of } };
    const piece = describeCopy({ clock: systemClock, verified, onBadCopy }, [volume], wanted, {});
    if (piece?.chunks === undefined) return undefined;
    const fault = readChunks(piece.chunks, 0, new Uint8Array(piece.chunks.span.bytes));
    const bytes = fault === undefined ? readExtent(piece) : undefined;
    piece.release({ end: 0, fault });
    return bytes;
  }

  async function segmentPath(): Promise<string> {
    const directory = join(root, id, 'segments');
    const [name] = (await readdir(directory)).filter((each) => each.endsWith('.seg'));
    return join(directory, name as string);
  }

  /** Writes behind the store's back at a place of the stored form. */
  async function overwrite(bytes: Uint8Array, at: number): Promise<void> {
    const file = await open(await segmentPath(), 'r+');
    const all = await file.readFile();
    const payloadAt = all.indexOf(payload.subarray(0, 100));
    await file.write(bytes, 0, bytes.byteLength, payloadAt - storedHeaderBytes + at);
    await file.close();
  }

  test.each([
    [0, of],
    [10, 70_000],
    [chunkBytes, 2 * chunkBytes],
    [4 * chunkBytes + 1, of],
  ])('is read from %d to %d', (from, to) => {
    expect(read(from, to)).toEqual(payload.subarray(from, to));
  });

  test.each([
    ['a chunk', storedHeaderBytes + 2 * chunkBytes],
    ['a checksum', storedHeaderBytes + of + 2 * 4],
    ['the header', 20],
  ])('is not read where %s is damaged', async (_, at) => {
    await overwrite(Buffer.of(0xff, 0x00, 0xff, 0x00), at);
    if (at === 20) expect(() => read(0, 10)).toThrow(damaged);
    else expect(read(0, 10)).toEqual(payload.subarray(0, 10));
    expect(() => read(0, of)).toThrow(damaged);
  });

  test.each([
    ['another block', { address: { ...sealBlock([payload.slice(1)], 3).address } }],
    ['another volume’s copy', { volumeId: 'fedcba9876543210' as VolumeId }],
    ['a block of another length', { payloadBytes: of - 1 }],
  ])('is not read where %s lies', async (_, other) => {
    const header = { address: block.address, volumeId: id, payloadBytes: of, ...other } as const;
    await overwrite(encodeHeader(header), 0);
    expect(() => read(0, of)).toThrow(damaged);
  });

  test('of a newer format is not reported as damaged', async () => {
    const header = Buffer.from(encodeHeader({ address: block.address, volumeId: id, payloadBytes: of }));
    header.writeUInt16LE(99, 4);
    header.writeUInt32LE(crc32c(header.subarray(0, -4)), storedHeaderBytes - 4);
    await overwrite(header, 0);
    expect(read(0, of)).toBeUndefined();
  });

  test('is not read if one page is missing, and the next read finds it', async () => {
    forgetPages(await segmentPath());
    expect(read(0, of)).toBeUndefined();
    expect(await readBlockChunks(volume, block.address)).toEqual(payload);
    await expect.poll(() => read(0, of)).toEqual(payload);
  });
});
