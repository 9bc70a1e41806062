import { execFileSync } from 'node:child_process';
import { mkdtemp, open, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { deleteBlock } from '../../../test/support/delete-block.ts';
import { newFileVolume, readExtent, sentParts } from '../../../test/support/file-volumes.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { listBlocks } from '../../../test/support/replicated-blocks.ts';
import { present } from '../../base/assert.ts';
import { systemClock } from '../../base/clock.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import { libc } from '../../base/os/libc.ts';
import { seededRandom } from '../../base/random.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { buffersOf } from '../object/send/read-pieces.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import { sealNamed } from '../volume/stored-form.ts';
import type { Volume } from '../volume/volume.ts';
import type { FilePiece } from './piece.ts';

const content = seededRandom(7).bytes(200_000);

async function segmentPaths(volume: string): Promise<string[]> {
  const names = await readdir(join(volume, 'segments'));
  return names.filter((name) => name.endsWith('.seg')).map((name) => join(volume, 'segments', name));
}

describe.runIf(libc !== undefined)('a copy is returned as a file range', () => {
  let root: string;
  let storage: MemoryStorage;
  let nowMs: number;
  let reads: number;

  async function countingVolume(id: VolumeId, memory: BlockMemory): Promise<Volume> {
    const volume = await newFileVolume(join(root, id), id, memory);
    const read = volume.read.bind(volume);
    volume.read = (...args) => {
      reads += 1;
      return read(...args);
    };
    const pageCache = present(volume.pageCache, 'a volume in files');
    const readNow = pageCache.readNow.bind(pageCache);
    pageCache.readNow = (...args) => {
      reads += 1;
      return readNow(...args);
    };
    return volume;
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'copyset-file-range-'));
    nowMs = 0;
    reads = 0;
    const blockMemory = new BlockMemory({ budgetBytes: 2 ** 20 });
    storage = await startMemoryStorage({
      volumes: 1,
      clock: { ...systemClock, monotonicMs: () => nowMs },
      blockMemory,
      openVolume: (id) => countingVolume(id, blockMemory),
      bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: 2 ** 20 },
    });
    await storage.store.createBucket('bucket');
    await storage.store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    await readAll(await storage.store.get('bucket', 'key')); // opens the segment: of a closed one nothing is known
  });
  afterEach(async () => {
    await volume().close();
    await rm(root, { recursive: true });
  });

  const volume = () => storage.registry.all()[0]?.volume as Volume;
  const blockOf = async () => (await listBlocks(storage))[0] as BlockAddress;

  const verifiedPiece = async () => (await storage.store.get('bucket', 'key')).whole() as FilePiece;

  /** The bytes of the one piece, if nothing was read for it. */
  async function fileRange(range?: { first: number; last: number }): Promise<Uint8Array | undefined> {
    const before = reads;
    const reader = await storage.store.get('bucket', 'key', { range: range && { kind: 'from', ...range } });
    const bytes = new Uint8Array((await sentParts(reader)).bytes);
    const { first = 0, last = content.byteLength - 1 } = range ?? {};
    expect(bytes).toEqual(content.subarray(first, last + 1));
    return reads === before ? bytes : undefined;
  }

  /** Reads and verifies the block, as for a client. */
  const read = () => fileRange();

  test('after it was read and verified, completely or in ranges', async () => {
    expect(await fileRange()).toBeUndefined();
    expect(await fileRange()).toEqual(content);
    expect(await fileRange({ first: 1000, last: 190_999 })).toEqual(content.subarray(1000, 191_000));
  });

  test('but not if it is small, and without chunks that were not read', async () => {
    expect(await fileRange({ first: 0, last: 99_999 })).toBeUndefined();
    expect(await fileRange({ first: 0, last: 99_999 })).toEqual(content.subarray(0, 100_000));
    expect(await fileRange({ first: 0, last: 150_000 })).toBeUndefined();
    expect(await fileRange({ first: 0, last: 999 })).toBeUndefined();
  });

  test('until its verification expires', async () => {
    await read();
    nowMs += 60_000;
    expect(await fileRange()).toEqual(content);
    nowMs += 1;
    expect(await fileRange()).toBeUndefined();
    expect(await fileRange()).toEqual(content);
  });

  test('not after it was replaced, until the new copy was read', async () => {
    await read();
    const address = await blockOf();
    const bytes = await readWholeBlock(volume(), address);
    await volume().put(sealNamed(address.name, [bytes], address.classId), { replace: true });
    expect(await fileRange()).toBeUndefined();
    expect(await fileRange()).toEqual(content);
  });

  test('not after a read has found damage that left the file unchanged, as a failing disk causes', async () => {
    await read();
    const pageCache = present(volume().pageCache, 'a volume in files');
    const [readNow, readLater] = [pageCache.readNow.bind(pageCache), volume().read.bind(volume())];
    pageCache.readNow = () => false;
    volume().read = async (...args) => (await readLater(...args)).map((byte) => byte ^ 1);
    await expect(readAll(await storage.store.get('bucket', 'key'))).rejects.toThrow();
    pageCache.readNow = readNow;
    volume().read = readLater;
    expect(await fileRange()).toBeUndefined();
  });

  test('not after it was evicted and loaded again without being verified, as for another node', async ({ skip }) => {
    await read();
    const [[path], address] = [await segmentPaths(join(root, volume().id)), await blockOf()];
    execFileSync('dd', [`if=${path}`, 'iflag=nocache', 'count=0', 'status=none']);
    skip(volume().pageCache?.readNow(address, 0, Buffer.alloc(100_000)) === true, 'the file system evicts nothing');
    await volume().read(address);
    expect(await fileRange()).toBeUndefined();
  });

  test('not after a write to its file, and never damaged', async () => {
    await read();
    expect(await fileRange()).toEqual(content);
    const [path] = await segmentPaths(join(root, volume().id));
    const file = await open(path as string, 'r+');
    const { size } = await file.stat();
    const all = Buffer.alloc(size);
    await file.read(all, 0, size, 0);
    const at = all.indexOf(content.subarray(100_000, 100_100));
    await file.write(Buffer.of((all[at] as number) ^ 1), 0, 1, at);
    await file.close();
    await expect(read()).rejects.toMatchObject({ code: 'block.unavailable' });
  });

  test('and its damage is not blamed on the copy that has replaced it', async () => {
    await read();
    const address = await blockOf();
    const range = { from: 0, to: content.byteLength, of: content.byteLength };
    const [fast, slow] = [1, 2].map(() => present(storage.context.blocks.fileRange(address, range), 'a file range'));
    fast?.release({ end: 0, fault: 'damaged' });
    expect(await volume().stat(address)).toHaveProperty('isDamaged');
    await volume().put(sealNamed(address.name, [content], address.classId));
    slow?.release({ end: 0, fault: 'damaged' });
    expect(await volume().stat(address)).not.toHaveProperty('isDamaged');
  });

  test('and stays readable if its block is deleted', async () => {
    await read();
    const piece = await verifiedPiece();
    const address = await blockOf();
    await deleteBlock(volume(), address);
    expect([volume().pageCache?.placeOf(address), volume().pageCache?.fileRange(address, { from: 0, to: 1 })]).toEqual([
      undefined,
      undefined,
    ]);
    expect(readExtent(piece)).toEqual(content);
    piece.release();
  });

  test('and keeps its file open until it is released', async () => {
    await read();
    const piece = await verifiedPiece();
    const address = await blockOf();
    const events: string[] = [];
    const closing = volume()
      .close()
      .then(() => events.push('closed'));
    await systemClock.sleep(50);
    expect(readExtent(piece)).toEqual(content);
    events.push('released');
    piece.release();
    await closing;
    expect(events).toEqual(['released', 'closed']);
    expect(volume().pageCache?.fileRange(address, { from: 0, to: 1 })).toBeUndefined();
  });

  test('not because it was only described, nor from the time at which a slow reader was done', async () => {
    const range = { from: 0, to: content.byteLength, of: content.byteLength };
    const address = await blockOf();
    const describeIt = () => present(storage.context.blocks.fileRange(address, range), 'a file range');
    describeIt().release();
    expect(await verifiedPiece()).toBeUndefined();
    const slow = describeIt();
    nowMs += 60_001;
    slow.release({ end: range.to });
    expect(await verifiedPiece()).toBeUndefined();
  });

  test('and is read and verified if it left the page cache before it was sent', async () => {
    await read();
    const pieces = (await storage.store.get('bucket', 'key')).pieces({ sendsFiles: true });
    const rest = await Array.fromAsync(buffersOf(pieces, { sendFile: () => 70_000 }), ({ bytes }) => {
      // The rest counts three times: as it was read, as a slice, and as ciphertext.
      expect(storage.context.memory.inUse).toBe(3 * 130_000);
      return bytes;
    });
    expect(Buffer.compare(Buffer.concat(rest), content.subarray(70_000))).toBe(0);
    expect(storage.context.memory.inUse).toBe(0);
  });
});
