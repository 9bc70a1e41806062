/**
 * The configurations of `copyset balancer` in real proxies, with TLS, in front of two servers. The servers are
 * independent stores, so that the object `name` tells which of them answered.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { S3Client as PlainClient } from '../../support/client.ts';
import type { DevProcess } from '../../support/dev-process.ts';
import { bytesOf } from '../../support/load/content.ts';
import { proxyNames, RunningProxy, startUpstream, tlsClient, whyNoProxies } from './proxy.ts';

const missing = whyNoProxies();

describe.skipIf(missing)(`proxies${missing ? `, skipped: ${missing}` : ''}`, () => {
  let folder: string;
  let first: DevProcess;
  let second: DevProcess;
  const proxies: RunningProxy[] = [];
  /** These clients never repeat a request. */
  const clients: Record<string, S3Client> = {};

  async function startServer(name: string): Promise<DevProcess> {
    // A verified download needs memory, so the server can refuse it.
    const server = await startUpstream(join(folder, name), '--memory-bytes', '128MiB', '--verify-reads', 'always');
    using direct = new PlainClient(server.ready);
    await direct.put('bucket', 'name', Buffer.from(name));
    await direct.put('bucket', 'large', bytesOf({ seed: 2, bytes: 8 * MiB }));
    return server;
  }

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-proxies-'));
    [first, second] = await Promise.all([startServer('first'), startServer('second')]);
    for (const name of proxyNames) {
      const proxy = await RunningProxy.start(name, { folder, servers: [first.ready, second.ready] });
      proxies.push(proxy);
      clients[name] = tlsClient(proxy.endpoint, first.ready, 1);
    }
  }, 180_000);

  afterAll(async () => {
    for (const running of [...proxies, first, second]) await running[Symbol.asyncDispose]();
    for (const client of Object.values(clients)) client.destroy();
    await rm(folder, { recursive: true, force: true });
  });

  async function read(name: string, key: string): Promise<Uint8Array | undefined> {
    const answer = await clients[name]?.send(new GetObjectCommand({ Bucket: 'bucket', Key: key }));
    return answer?.Body?.transformToByteArray();
  }

  /** Sends some requests, and returns the names of the servers that answered. */
  async function answering(name: string): Promise<string[]> {
    const servers = new Set<string>();
    for (let at = 0; at < 8; at++) servers.add(Buffer.from((await read(name, 'name')) ?? []).toString());
    return [...servers].toSorted();
  }

  test('a server that answers SlowDown to some requests keeps getting the others', async () => {
    // These uploads use up the memory for large bodies on the first server.
    using greedy = new PlainClient(first.ready);
    const lastByteAfter = new Promise<void>(() => undefined);
    const upload = { method: 'PUT', target: '/bucket/stalled', body: Buffer.alloc(8 * MiB), lastByteAfter };
    void Promise.allSettled(Array.from({ length: 6 }, () => greedy.ask(upload)));
    // A request is refused without a long wait only if the queue of its team is full.
    const head = { method: 'PUT', target: upload.target, headers: [['content-length', String(8 * MiB)]] as const };
    await Promise.any(Array.from({ length: 1100 }, () => greedy.ask(head)));
    const getRefused = async (name: string) => {
      const download = () =>
        read(name, 'large').then(
          () => 'sent',
          (error: Error) => error.name,
        );
      // If the queue has become shorter meanwhile, a download waits 20 s for its refusal.
      await expect.poll(download, { timeout: 60_000 }).toBe('SlowDown');
      expect(await answering(name)).toEqual(['first', 'second']);
    };
    await Promise.all(proxyNames.map(getRefused));
  });

  test('no request fails after a server was killed', async () => {
    await first.end('SIGKILL');
    for (const name of proxyNames) expect(await answering(name)).toEqual(['second']);
  });

  // Only one server is left, so an object can be read back.
  test.each(proxyNames)('%s passes a large object and a key with special characters', async (name) => {
    const key = `${name}/a b+c%20ü//d`;
    const body = bytesOf({ seed: 1, bytes: 20 * MiB });
    const metadata = { with_underscore: 'kept', 'with.dot': 'kept' };
    await clients[name]?.send(new PutObjectCommand({ Bucket: 'bucket', Key: key, Body: body, Metadata: metadata }));
    expect(body.equals((await read(name, key)) ?? Buffer.alloc(0))).toBe(true);
  });
});
