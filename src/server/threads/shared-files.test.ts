import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MessageChannel } from 'node:worker_threads';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { newFileVolume, readExtent, sentParts } from '../../../test/support/file-volumes.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { CopysetError } from '../../base/errors.ts';
import { type FileSpan, libc } from '../../base/os/libc.ts';
import { seededRandom } from '../../base/random.ts';
import { buffersOf } from '../../store/object/send/read-pieces.ts';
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
    server = serveStore(storage.services, port2);
    remote = connectStore(port1);
    hangUp = () => port1.close();
    await storage.store.createBucket('bucket');
    await storage.store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    await readAll(await storage.store.get('bucket', 'key')); // opens the segment
    await sentParts(await storage.store.get('bucket', 'key')); // verifies it
  });
  afterEach(async () => {
    hangUp();
    await storage.registry.all()[0]?.volume?.close();
    await rm(root, { recursive: true });
  });

  const pieces = async () => (await remote.store.get('bucket', 'key')).pieces({ sendsFiles: true });
  const everythingIsBack = () =>
    expect.poll(() => [server.running, server.lentPieces, storage.context.memory.inUse]).toEqual([0, 0, 0]);

  test('are sent to readers of pieces, have the right content, and are released', async () => {
    const reader = await remote.store.get('bucket', 'key');
    const { bytes, kinds } = await sentParts(reader, () => expect(server.lentPieces).toBe(1));
    expect([Buffer.compare(bytes, content), ...kinds]).toEqual([0, 'file', 'file', 'file', 'file']);
    await everythingIsBack();
  });

  test('are not sent to readers of buffers', async () => {
    expect(Buffer.compare(await readAll(await remote.store.get('bucket', 'key')), content)).toBe(0);
    await everythingIsBack();
  });

  test('that were sent partly are continued with buffers', async () => {
    const parts: Uint8Array[] = [];
    const sendFile = (span: FileSpan) => {
      const sent = readExtent({ span }).subarray(0, 70_000);
      parts.push(sent);
      return sent.byteLength;
    };
    for await (const { bytes } of buffersOf(await pieces(), { sendFile })) parts.push(bytes);
    expect([parts[0]?.byteLength, Buffer.compare(Buffer.concat(parts), content)]).toEqual([70_000, 0]);
    await everythingIsBack();
  });

  test('release everything if the rest is not read', async () => {
    for await (const _ of buffersOf(await pieces(), { sendFile: () => 70_000 })) break;
    await everythingIsBack();
  });

  test('stay open until their release, even if the reader has stopped', async () => {
    const drawn = (await pieces())[Symbol.asyncIterator]();
    const { value } = await drawn.next();
    await drawn.return?.();
    await remote.store.listBuckets(); // Earlier messages have arrived now.
    expect(server.lentPieces).toBe(1);
    value.release();
    await everythingIsBack();
  });

  test('are released when the client ends, so that the volume can close', async () => {
    await (await pieces())[Symbol.asyncIterator]().next();
    await expect.poll(() => server.lentPieces).toBeGreaterThan(0);
    await server.close(new CopysetError('closed', 'the thread ended'));
    expect([server.running, server.lentPieces]).toEqual([0, 0]);
    await storage.registry.all()[0]?.volume?.close();
  });
});
