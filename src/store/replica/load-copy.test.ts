/** Downloads of data that is not in the page cache, or not verified yet, from volumes on the real disk. */
import { mkdtemp, open, readdir, readFile, rm, truncate } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { newFileVolume, sentParts } from '../../../test/support/file-volumes.ts';
import { forgetPages } from '../../../test/support/forget-pages.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { readsAtOnce } from '../../../test/support/reads-at-once.ts';
import { present } from '../../base/assert.ts';
import { seededRandom } from '../../base/random.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { scanRepairQueue } from '../catalog/repair-queue.ts';
import type { Volume } from '../volume/volume.ts';

const blockBytes = 2 * 2 ** 20;
const content = seededRandom(3).bytes(2 * blockBytes - 12_345);

describe.runIf(readsAtOnce())('a download of unverified data', () => {
  let root: string;
  let storage: MemoryStorage;
  /** The reads that copied a block into a buffer. */
  let copyingReads: number;
  let afterLoad: () => void;

  async function watchedVolume(id: VolumeId): Promise<Volume> {
    const volume = await newFileVolume(join(root, id), id);
    const pageCache = present(volume.pageCache, 'a volume in files');
    const [read, load] = [volume.read.bind(volume), present(pageCache.load?.bind(pageCache), 'it can load')];
    volume.read = (...args) => {
      copyingReads += 1;
      return read(...args);
    };
    pageCache.load = (...args) => load(...args).finally(afterLoad);
    return volume;
  }

  async function start(copies: number): Promise<void> {
    root = await mkdtemp(join(tmpdir(), 'copyset-load-'));
    const bucketDefaults = { copies, writeQuorum: copies, blockBytes };
    storage = await startMemoryStorage({ volumes: copies, openVolume: watchedVolume, bucketDefaults });
    await storage.store.createBucket('bucket');
    await storage.store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    copyingReads = 0;
    afterLoad = () => undefined;
  }

  // Closing a volume waits until all its file ranges are released.
  afterEach(async () => {
    await expect.poll(() => storage.context.memory.inUse).toBe(0);
    for (const { volume } of storage.registry.all()) await volume?.close();
    await rm(root, { recursive: true });
  });

  async function segments(): Promise<string[]> {
    const names = await readdir(root, { recursive: true });
    return names.filter((name) => name.endsWith('.seg')).map((name) => join(root, name));
  }

  async function evict(): Promise<void> {
    for (const path of await segments()) forgetPages(path);
  }

  /** Flips a bit of the content in one segment. */
  async function damage(path: string, at: number): Promise<void> {
    const position = (await readFile(path)).indexOf(content.subarray(at, at + 64));
    await using file = await open(path, 'r+');
    await file.write(Buffer.of((content[at] as number) ^ 1), 0, 1, position);
  }

  /** Checks every byte, and returns the kinds of the pieces. */
  async function download(first = 0, last = content.byteLength - 1, signal?: AbortSignal): Promise<string[]> {
    let at = first;
    const reader = await storage.store.get('bucket', 'key', { range: { kind: 'from', first, last }, signal });
    const { kinds } = await sentParts(reader, (bytes) => {
      expect(Buffer.compare(bytes, content.subarray(at, at + bytes.byteLength))).toBe(0);
      at += bytes.byteLength;
    });
    expect(at).toBe(last + 1);
    return kinds;
  }

  test.each([
    [0, content.byteLength - 1],
    [700_001, blockBytes + 900_000],
  ])('sends bytes %d to %d from the page cache, without a buffer', async (first, last) => {
    await start(1);
    await evict();
    expect(await download(first, last)).toEqual(['file', 'file']);
    expect(copyingReads).toBe(0);
  });

  const damages = [0, 600_000, blockBytes - 64, content.byteLength - 64];
  test.each(damages)('never sends a damaged byte at %d, from the disk or from the page cache', async (at) => {
    await start(1);
    await damage((await segments())[0] as string, at);
    await evict();
    await expect(download()).rejects.toMatchObject({ code: 'block.unavailable' });
    await expect(download()).rejects.toMatchObject({ code: 'block.unavailable' });
    await storage.settle();
    expect(await Array.fromAsync(scanRepairQueue(storage.kv))).toHaveLength(1);
  });

  test('uses another copy instead of a damaged one', async () => {
    await start(2);
    const [one = '', other = ''] = await segments();
    await damage(one, 1_000_000);
    await damage(other, blockBytes + 1_000_000);
    let knownDamages = 0;
    for (let round = 0; round < 4; round++) {
      if (round % 2 === 0) await evict();
      const files = (await download()).filter((kind) => kind === 'file');
      await storage.settle();
      const queued = await Array.fromAsync(scanRepairQueue(storage.kv));
      // Only the download that finds the damage sends that block from memory.
      expect(files).toHaveLength(2 - (queued.length - knownDamages));
      knownDamages = queued.length;
    }
  });

  test('uses another copy if a file is too short', async () => {
    await start(2);
    for (const path of (await segments()).slice(0, 1)) await truncate(path, 1_000_000);
    await evict();
    await download();
  });

  test('reads the data again if it leaves the page cache before it is verified', async () => {
    await start(1);
    const [path = ''] = await segments();
    await evict();
    afterLoad = () => forgetPages(path);
    await download(0, blockBytes - 1);
    expect(copyingReads).toBe(1);
  });

  test('releases everything when it is aborted', async () => {
    await start(1);
    await evict();
    const stop = new AbortController();
    afterLoad = () => stop.abort();
    await expect(download(0, undefined, stop.signal)).rejects.toMatchObject({ code: 'request.aborted' });
  });
});
