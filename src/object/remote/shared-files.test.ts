import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MessageChannel } from 'node:worker_threads';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { newFileVolume, readExtent } from '../../../test/support/file-volumes.ts';
import { type MemorySite, startMemorySite } from '../../../test/support/memory-site.ts';
import { CopysetError } from '../../base/errors.ts';
import { libc } from '../../base/libc.ts';
import { seededRandom } from '../../base/random.ts';
import type { FileRange, Piece } from '../store.ts';
import { connectStore, type RemoteStore } from './remote-store.ts';
import { type StoreServer, serveStore } from './serve-store.ts';

const blockBytes = 2 ** 20;
const content = seededRandom(7).bytes(3 * blockBytes + 100_000);

describe.runIf(libc !== undefined)('shared file ranges', () => {
  let root: string;
  let site: MemorySite;
  let server: StoreServer;
  let remote: RemoteStore;
  let hangUp: () => void;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'copyset-share-'));
    site = await startMemorySite({
      volumes: 1,
      openVolume: (volumeId) => newFileVolume(join(root, volumeId), volumeId),
      bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes },
    });
    const { port1, port2 } = new MessageChannel();
    server = serveStore(site.store, port2);
    remote = connectStore(port1);
    hangUp = () => port1.close();
    await site.store.createBucket('bucket');
    await site.store.put('bucket', 'key', { body: bodyOf(content), headers: { metadata: {} } });
    await readAll(await site.store.get('bucket', 'key')); // opens the segment
    for await (const piece of (await site.store.get('bucket', 'key')).pieces) piece.release(); // verifies it
  });
  afterEach(async () => {
    hangUp();
    await site.members.all()[0]?.volume?.close();
    await rm(root, { recursive: true });
  });

  const pieces = async () => (await remote.store.get('bucket', 'key')).pieces;
  const everythingIsBack = () =>
    expect.poll(() => [server.running, server.shares, site.context.memory.inUse]).toEqual([0, 0, 0]);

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
    await site.members.all()[0]?.volume?.close();
  });
});
