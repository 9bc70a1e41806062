/** The work that the main thread passes back to the thread of a call. */
import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { sha256Hex } from '../../../test/support/s3-signer.ts';
import type { Forward, ForwardedRequest } from '../../api/s3/forwarded-request.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import { assignRequestTo, currentTeam, runForTeam, runRequest } from '../../base/teams/current-team.ts';
import type { Services } from '../services.ts';
import { receiveAll, type ServerMessage } from './messages.ts';
import { serveStore } from './serve-store.ts';
import { connectStore } from './thread-store.ts';

async function connect(more: Partial<Services> = {}) {
  const storage = await startMemoryStorage({ volumes: 3 });
  const { port1, port2 } = new MessageChannel();
  onTestFinished(() => port1.close());
  const server = serveStore({ ...storage.services, ...more }, port2);
  const received: string[] = [];
  receiveAll<ServerMessage>(port1, ({ kind }) => received.push(kind));
  return { server, received, memory: storage.context.memory, ...connectStore(port1) };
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
  const { forwarder } = await connect({ forwarder: { forward } });
  await runRequest(async () => {
    await forwarder.forward({} as ForwardedRequest, bodyOf(Buffer.of()).buffers, { onTeam: assignRequestTo });
    expect(currentTeam()).toBe('vision');
  });
});

test.each(['replies', 'uploads'])('each team has only a few forwarded %s read ahead at a time', async (kind) => {
  let ended = 0;
  async function* threeBytes() {
    for (const byte of [1, 2, 3]) yield* bodyOf(Buffer.of(byte)).buffers;
    ended += 1;
  }
  let stalled: (() => void)[] = [];
  const readWithStall = async (body: AsyncIterable<PooledBuffer>) => {
    const read: number[] = [];
    for await (const { bytes } of body)
      if (read.push(...bytes) === 1) await new Promise<void>((resume) => stalled.push(resume));
    expect(read).toEqual([1, 2, 3]);
  };
  const forward: Forward = async (_request, body) => {
    if (kind === 'uploads') await readWithStall(body);
    return { status: 200, headers: {}, body: threeBytes() };
  };
  const { forwarder } = await connect({ forwarder: { forward } });
  const send = async () => {
    const { body } = await forwarder.forward({} as ForwardedRequest, threeBytes());
    await (kind === 'replies' ? readWithStall(body) : Array.fromAsync(body));
  };
  for (const round of ['first', 'second']) {
    ended = 0;
    stalled = [];
    const requests = [...Array(40).fill('vision'), 'speech'].map((team) => runForTeam(team, send));
    await expect.poll(() => stalled.length).toBe(requests.length);
    expect(ended, round).toBe(16 + 1);
    for (const resume of stalled) resume();
    await Promise.all(requests);
  }
});
