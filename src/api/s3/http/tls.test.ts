import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { type RequestOptions, request } from 'node:https';
import { Socket } from 'node:net';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { connect, type PeerCertificate, type TLSSocket } from 'node:tls';
import { describe, expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { connectFaultyClient } from '../../../../test/support/invalid-tls.ts';
import { startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';
import { renewedCertificate, testCertificate } from '../../../../test/support/test-certificate.ts';
import type { Certificate } from './http-server.ts';

const trusted = { ca: [testCertificate.cert, renewedCertificate.cert], servername: 'localhost', agent: false };

type Answer = { readonly status: number; readonly text: string; readonly certificate: PeerCertificate };

async function get(s3Api: TestS3Api, options: RequestOptions = trusted): Promise<Answer> {
  const { promise, resolve, reject } = Promise.withResolvers<Answer>();
  const { port } = s3Api.server.address;
  const { headers } = s3Api.sign({ method: 'GET', target: '/bucket/key' });
  const target = { host: '127.0.0.1', port, path: '/bucket/key', headers: Object.fromEntries(headers) };
  request({ ...target, ...options }, (response) => resolve(answerOf(response)))
    .on('error', reject)
    .end();
  return await promise;
}

async function answerOf(response: IncomingMessage): Promise<Answer> {
  const certificate = (response.socket as TLSSocket).getPeerCertificate();
  const chunks = await response.toArray();
  return { status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString(), certificate };
}

async function apiWithKey(tls: Certificate): Promise<TestS3Api> {
  const s3Api = await startTestS3Api({ tls });
  await s3Api.storage.store.put('bucket', 'key', { headers: { metadata: {} }, body: bodyOf(Buffer.from('hello')) });
  return s3Api;
}

/** Makes one request, and waits until the server has closed its side. The client's side stays open. */
async function awaitServersEnd(s3Api: TestS3Api, connection: string): Promise<TLSSocket> {
  const options = { ...s3Api.server.address, ...trusted, allowHalfOpen: true };
  const socket = connect(options);
  socket.write(`GET / HTTP/1.1\r\nhost: a\r\nconnection: ${connection}\r\n\r\n`);
  await once(socket.resume(), 'end');
  return socket.on('error', () => undefined);
}

/** A client that has read the server's end notices a reset only when it writes again. */
async function isReset(socket: TLSSocket): Promise<boolean> {
  const write = () => new Promise((resolve) => socket.write('\r\n', resolve));
  await write();
  await sleep(50);
  return Boolean(await write());
}

describe('the HTTP server with TLS', () => {
  test('prefers AES-128, which is the cheapest cipher', async () => {
    await using s3Api = await startTestS3Api({ tls: testCertificate });
    for (const certificate of [undefined, renewedCertificate]) {
      if (certificate !== undefined) s3Api.server.setCertificate?.(certificate);
      const socket = connect({ ...s3Api.server.address, ...trusted });
      await once(socket, 'secureConnect');
      expect(socket.getCipher().name).toBe('TLS_AES_128_GCM_SHA256');
      socket.destroy();
    }
  });

  test('serves HTTPS, and a renewed certificate to new connections', async () => {
    await using s3Api = await apiWithKey(testCertificate);
    expect(await get(s3Api)).toMatchObject({
      status: 200,
      text: 'hello',
      certificate: { subject: { CN: 'localhost' } },
    });
    s3Api.server.setCertificate?.(renewedCertificate);
    await expect.poll(async () => (await get(s3Api)).certificate.subject.CN).toBe('renewed');
  });

  test('asks for client certificates if an authority is configured', async () => {
    await using s3Api = await apiWithKey({ ...testCertificate, clientCa: testCertificate.cert });
    await expect(get(s3Api)).rejects.toThrow();
    await expect(get(s3Api, { ...trusted, ...renewedCertificate })).rejects.toThrow();
    expect((await get(s3Api, { ...trusted, ...testCertificate })).status).toBe(200);
  });

  test('closes connections that do not speak TLS, and goes on', async () => {
    await using s3Api = await apiWithKey(testCertificate);
    const socket = new Socket();
    const closed = new Promise((resolve) => socket.once('close', resolve));
    socket.on('error', () => undefined).resume();
    socket.connect(s3Api.server.address.port, '127.0.0.1', () => socket.write('GET / HTTP/1.1\r\nhost: a\r\n\r\n'));
    await closed;
    expect((await get(s3Api)).status).toBe(200);
  });

  test('closes a connection that sends an invalid record while its request waits', async () => {
    const [started, rules] = [Promise.withResolvers<void>(), Promise.withResolvers<undefined>()];
    const corsOf = () => {
      started.resolve();
      return rules.promise;
    };
    await using s3Api = await startTestS3Api({ tls: testCertificate, corsOf });
    using _release = { [Symbol.dispose]: () => rules.resolve(undefined) };
    const head = 'GET /bucket/key HTTP/1.1\r\nhost: a\r\norigin: http://a\r\n\r\n';
    const client = connectFaultyClient(s3Api.server.address.port, head);
    await started.promise;
    client.sendInvalidRecord();
    await expect.poll(() => client.socket.closed).toBe(true);
  });

  test('closes a connection that renegotiates', async () => {
    await using s3Api = await apiWithKey(testCertificate);
    const socket = connect({ ...trusted, host: '127.0.0.1', port: s3Api.server.address.port, maxVersion: 'TLSv1.2' });
    const closed = new Promise((resolve) => socket.on('error', () => undefined).once('close', resolve));
    await once(socket.resume(), 'secureConnect');
    await nextIteration();
    await Promise.race([closed, new Promise((resolve) => socket.renegotiate({}, resolve))]);
    expect(socket.closed).toBe(true);
  });

  test('tells policies that the transport is secure', async () => {
    await using s3Api = await apiWithKey(testCertificate);
    const policy = {
      Version: '2012-10-17',
      Statement: {
        Effect: 'Allow',
        Principal: '*',
        Action: 's3:GetObject',
        Resource: 'arn:aws:s3:::bucket/*',
        Condition: { Bool: { 'aws:SecureTransport': 'true' } },
      },
    };
    await s3Api.storage.store.changeBucket('bucket', { policy: JSON.stringify(policy) });
    expect((await get(s3Api, { ...trusted, headers: { host: 'test' } })).status).toBe(200);
  });

  test('policies see the version of TLS', async () => {
    await using s3Api = await apiWithKey(testCertificate);
    const Condition = { NumericLessThan: { 's3:TlsVersion': 1.3 } };
    const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/*', Condition };
    await s3Api.storage.store.changeBucket('bucket', { policy: JSON.stringify({ Statement }) });
    expect((await get(s3Api)).status).toBe(200);
    expect((await get(s3Api, { ...trusted, maxVersion: 'TLSv1.2' })).status).toBe(403);
  });

  test.each(['close', 'keep-alive'])('does not reset a connection that it ends after "%s"', async (connection) => {
    const limits = { lingerMs: 600_000, keepAliveTimeoutMs: 50 };
    await using s3Api = await startTestS3Api({ tls: testCertificate, limits });
    const socket = await awaitServersEnd(s3Api, connection);
    expect(await isReset(socket)).toBe(false);
    socket.destroy();
  });

  test('runs no request that arrives after it has ended the connection', async () => {
    const limits = { lingerMs: 500, keepAliveTimeoutMs: 50 };
    await using s3Api = await startTestS3Api({ tls: testCertificate, limits });
    const socket = await awaitServersEnd(s3Api, 'keep-alive');
    socket.write('GET / HTTP/1.1\r\nhost: a\r\n\r\n');
    await expect.poll(() => isReset(socket)).toBe(true);
    expect(s3Api.records).toHaveLength(1);
  });

  test('waits only for a moment until the client closes its side too', async () => {
    await using s3Api = await startTestS3Api({ tls: testCertificate, limits: { lingerMs: 100 } });
    const socket = await awaitServersEnd(s3Api, 'close');
    await expect.poll(() => isReset(socket)).toBe(true);
  });

  test('closes a connection whose handshake takes too long', async () => {
    await using s3Api = await startTestS3Api({ tls: testCertificate, limits: { headTimeoutMs: 100 } });
    const socket = new Socket().on('error', () => undefined).resume();
    socket.connect(s3Api.server.address.port, '127.0.0.1');
    await expect.poll(() => socket.closed).toBe(true);
  });
});
