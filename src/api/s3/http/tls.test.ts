import type { IncomingMessage } from 'node:http';
import { type RequestOptions, request } from 'node:https';
import { Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { describe, expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';
import { renewedCertificate, testCertificate } from '../../../../test/support/test-certificate.ts';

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

async function apiWithKey(tls: typeof testCertificate & { readonly clientCa?: string }): Promise<TestS3Api> {
  const s3Api = await startTestS3Api({ tls });
  await s3Api.storage.store.put('bucket', 'key', { headers: { metadata: {} }, body: bodyOf(Buffer.from('hello')) });
  return s3Api;
}

describe('the S3 API with TLS', () => {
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
});

test('policies see the version of TLS', async () => {
  await using s3Api = await apiWithKey(testCertificate);
  const Condition = { NumericLessThan: { 's3:TlsVersion': 1.3 } };
  const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/*', Condition };
  await s3Api.storage.store.changeBucket('bucket', { policy: JSON.stringify({ Statement }) });
  expect((await get(s3Api)).status).toBe(200);
  expect((await get(s3Api, { ...trusted, maxVersion: 'TLSv1.2' })).status).toBe(403);
});
