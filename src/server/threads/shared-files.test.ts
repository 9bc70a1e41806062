import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MessageChannel } from 'node:worker_threads';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { newFileVolume, readExtent } from '../../../test/support/file-volumes.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { CopysetError } from '../../base/errors.ts';
import { libc } from '../../base/libc.ts';
import { seededRandom } from '../../base/random.ts';
import type { FileRange, Piece } from '../../store/object/store.ts';
import { type StoreServer, serveStore } from './serve-store.ts';
import { connectStore, type ThreadStore } from './thread-store.ts';

const blockBytes = 2 ** 20;
const content = seededRandom(7).bytes(3 * blockBytes + 100_000);

describe.runIf(libc !== undefined)('shared file ranges', () => {
  let root: string;
  let storage: MemoryStorage;
  let server: StoreServer;
  let remote: ThreadStore;
  let hangUp: () => void;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'copyset-share-'));
    storage = await startMemoryStorage({
      volumes: 1,
      openVolume: (volumeId) => newFileVolume(join(root, volumeId), volumeId),
      bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes },
    });
    const { port1, port2 } = new MessageChannel();
    server = serveStore(storage.store, port2);
    remote = connectStore(port1);
    hangUp = () => port1.close();
    await storage.store.createBucket('bucket');
    await storage.store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    await readAll(await storage.store.get('bucket', 'key')); // opens the segment
    for await (const piece of (await storage.store.get('bucket', 'key')).pieces) piece.release(); // verifies it
  });
  afterEach(async () => {
    hangUp();
    await storage.registry.all()[0]?.volume?.close();
    await rm(root, { recursive: true });
  });

  const pieces = async () => (await remote.store.get('bucket', 'key')).pieces;
  const everythingIsBack = () =>
    expect.poll(() => [server.running, server.shares, storage.context.memory.inUse]).toEqual([0, 0, 0]);

  async function firstOf(drawn: AsyncIterable<Piece>): Promise<FileRange> {
    const { value } = await drawn[Symbol.asyncIterator]().next();
    return value as FileRange;
  }

  test('are sent to readers of pieces, have the right content, and are released', async () => {
    const seen: Uint8Array[] = [];
    for await (const piece of await pieces()) {
      expect('span' in piece).toBe(true);
      seen.push(readExtent(piece as FileRange));
      expect(server.shares).toBeGreaterThan(0);
      piece.release();
    }
    expect(Buffer.compare(Buffer.concat(seen), content)).toBe(0);
    await everythingIsBack();
  });

  test('are not sent to readers of buffers', async () => {
    expect(Buffer.compare(await readAll(await remote.store.get('bucket', 'key')), content)).toBe(0);
    await everythingIsBack();
  });

  test('that were sent partly are continued with buffers', async () => {
    const drawn = await pieces();
    const first = await firstOf(drawn);
    const rest: Uint8Array[] = [];
    for await (const buffer of first.rest(70_000)) {
      rest.push(Buffer.from(buffer.bytes));
      buffer.release();
    }
    expect(Buffer.compare(Buffer.concat(rest), content.subarray(70_000, blockBytes))).toBe(0);
    first.release();
    await drawn[Symbol.asyncIterator]().return?.();
    await everythingIsBack();
  });

  test('release everything if the rest is not read', async () => {
    const drawn = await pieces();
    const first = await firstOf(drawn);
    for await (const buffer of first.rest(0)) {
      buffer.abandon?.();
      break;
    }
    first.release();
    await drawn[Symbol.asyncIterator]().return?.();
    await everythingIsBack();
  });

  test('have no rest after their release', async () => {
    const drawn = await pieces();
    const first = await firstOf(drawn);
    first.release();
    await expect(Array.fromAsync(first.rest(0))).rejects.toMatchObject({ code: 'closed' });
    await drawn[Symbol.asyncIterator]().return?.();
    await everythingIsBack();
  });

  test('are released when the client ends, so that the volume can close', async () => {
    await firstOf(await pieces());
    await expect.poll(() => server.shares).toBeGreaterThan(0);
    await server.close(new CopysetError('closed', 'the thread ended'));
    expect([server.running, server.shares]).toEqual([0, 0]);
    await storage.registry.all()[0]?.volume?.close();
  });
});
