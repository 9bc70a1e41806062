/** The work that the main thread passes back to the thread of a call. */
import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { sha256Hex } from '../../../test/support/s3-signer.ts';
import { assignRequestTo, currentTeam, runRequest } from '../../base/async/current-team.ts';
import type { Forward, ForwardedRequest } from '../../store/object/forwarded-request.ts';
import type { ObjectStore } from '../../store/object/store.ts';
import { receiveAll, type ServerMessage } from './messages.ts';
import { serveStore } from './serve-store.ts';
import { connectStore, maxWindows } from './thread-store.ts';

async function connect(more: Partial<ObjectStore> = {}) {
  const storage = await startMemoryStorage({ volumes: 3 });
  const { port1, port2 } = new MessageChannel();
  onTestFinished(() => port1.close());
  const server = serveStore({ ...storage.store, ...more }, port2);
  const received: string[] = [];
  receiveAll<ServerMessage>(port1, ({ kind }) => received.push(kind));
  return { server, received, memory: storage.context.memory, store: connectStore(port1).store };
}

test('the calling thread checks the declared hash of a multipart upload', async () => {
  const { store, server, received, memory } = await connect();
  await store.createBucket('models');
  const [right, wrong] = [Buffer.alloc(300_000, 1), Buffer.alloc(300_000, 2)];
  const headers = { metadata: { 'hub-hash': sha256Hex(right) } };
  const upload = { bucket: 'models', key: 'key', id: await store.createUpload('models', 'key', { headers }) };
  const completeWith = async (content: Buffer) => {
    const { number, etag } = await store.putPart(upload, 1, bodyOf(content));
    return await store.completeUpload(upload, { parts: [{ number, etag }] });
  };
  await expect(completeWith(wrong)).rejects.toMatchObject({ code: 'request.digest_mismatch' });
  await completeWith(right);
  expect(received).toContain('lent');
  expect([server.running, memory.inUse]).toEqual([0, 0]);
});

test('a forwarded request gets the team that the other site has found', async () => {
  const forward: Forward = async (_request, body, options) => {
    options?.onTeam?.('vision');
    return { status: 200, headers: {}, body };
  };
  const { store } = await connect({ forward });
  await runRequest(async () => {
    await store.forward?.({} as ForwardedRequest, bodyOf(Buffer.of()).buffers, { onTeam: assignRequestTo });
    expect(currentTeam()).toBe('vision');
  });
});

test('only a few forwarded replies are read ahead of their clients at a time', async () => {
  let ended = 0;
  async function* reply() {
    for (const byte of [1, 2, 3]) yield* bodyOf(Buffer.of(byte)).buffers;
    ended += 1;
  }
  const { store } = await connect({ forward: async () => ({ status: 200, headers: {}, body: reply() }) });
  const readFirstPiece = async () => {
    const { body } = await (store.forward as Forward)({} as ForwardedRequest, bodyOf(Buffer.of()).buffers);
    await body[Symbol.asyncIterator]().next();
    return body;
  };
  for (const round of ['first', 'second']) {
    ended = 0;
    const stalled = await Promise.all(Array.from({ length: 2 * maxWindows }, readFirstPiece));
    expect(ended, round).toBe(maxWindows);
    for (const body of stalled) expect(await Array.fromAsync(body, ({ bytes }) => bytes[0])).toEqual([2, 3]);
  }
});
