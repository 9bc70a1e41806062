/** Tests with clients that are slow, stay silent, send malformed requests or close the connection. */
import { describe, expect, test } from 'vitest';
import { bodyOf } from '../../../../../test/support/bodies.ts';
import type { RawConnection } from '../../../../../test/support/raw-http.ts';
import { type Ask, errorCode, type StartS3Api, type TestS3Api } from '../../../../../test/support/s3-api.ts';
import { systemClock } from '../../../../base/clock.ts';

const put: Ask = { method: 'PUT', target: '/bucket/key', body: 'hello' };
const get: Ask = { method: 'GET', target: '/bucket/key' };

async function begin(s3Api: TestS3Api, ask: Ask): Promise<RawConnection> {
  const connection = await s3Api.connect();
  connection.sendHead(ask.method, ask.target, s3Api.sign(ask).headers);
  return connection;
}

async function codeOf(connection: RawConnection): Promise<string | undefined> {
  return errorCode({ text: (await connection.receive()).body.toString() });
}

const halfClosingClients = (startTestS3Api: StartS3Api) =>
  describe('a client that half closes', () => {
    test('after a complete request gets its response', async () => {
      await using s3Api = await startTestS3Api();
      await s3Api.put('/bucket/key', Buffer.alloc(3 * 2 ** 20, 'a'));
      const connection = await begin(s3Api, get);
      connection.halfClose();
      expect((await connection.receive()).body.byteLength).toBe(3 * 2 ** 20);
      await connection.closed();
    });

    test('between requests, or before the first, is disconnected', async () => {
      await using s3Api = await startTestS3Api();
      const silent = await s3Api.connect();
      const done = await begin(s3Api, get);
      await done.receive();
      for (const connection of [silent, done]) {
        connection.halfClose();
        await connection.closed();
      }
      expect(s3Api.records).toHaveLength(1);
    });

    test('after several requests gets all responses', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await begin(s3Api, put);
      connection.send('hello');
      for (let at = 0; at < 3; at++) connection.sendHead('GET', '/bucket/key', s3Api.sign(get).headers);
      connection.halfClose();
      expect((await connection.receive()).status).toBe(200);
      for (let at = 0; at < 3; at++) expect((await connection.receive()).body.toString()).toBe('hello');
      await connection.closed();
    });

    test('in the middle of a body gets IncompleteBody', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await begin(s3Api, put);
      connection.send('hel');
      connection.halfClose();
      expect(await codeOf(connection)).toBe('IncompleteBody');
      await connection.closed();
      await s3Api.recorded(1);
      expect(s3Api.records).toMatchObject([
        { operation: 'PutObject', code: 'IncompleteBody', error: { code: 'request.aborted' } },
      ]);
      expect(await s3Api.keys()).toEqual([]);
    });

    test('in the middle of a head gets an error response', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      connection.send('GET / HTTP/1.1\r\nHost: x\r\n');
      connection.halfClose();
      expect(await codeOf(connection)).toBe('InvalidRequest');
      await connection.closed();
    });
  });

const slowClients = (startTestS3Api: StartS3Api) =>
  describe('a client that is slow', () => {
    const limits = { idleTimeoutMs: 200, minBytesPerSecond: 1000, lingerMs: 100 };

    test('and stops sending its body gets RequestTimeout', async () => {
      await using s3Api = await startTestS3Api({ limits });
      const connection = await begin(s3Api, put);
      connection.send('hel');
      const { status, body } = await connection.receive();
      expect([status, errorCode({ text: body.toString() })]).toEqual([408, 'RequestTimeout']);
      await connection.closed();
      expect(await s3Api.keys()).toEqual([]);
    });

    test('and sends only a byte now and then gets RequestTimeout', async () => {
      await using s3Api = await startTestS3Api({ limits });
      const connection = await begin(s3Api, { ...put, body: 'x'.repeat(10_000) });
      const answered = codeOf(connection);
      while (s3Api.records.length === 0) {
        connection.send('x');
        await systemClock.sleep(20);
      }
      expect(await answered).toBe('RequestTimeout');
      expect(await s3Api.keys()).toEqual([]);
    });

    test('but above the minimum transfer rate is served, however long it takes', async () => {
      // The timeout is much longer than a pause, because a busy machine makes the pauses longer.
      await using s3Api = await startTestS3Api({ limits: { ...limits, idleTimeoutMs: 1_000 } });
      const connection = await begin(s3Api, { ...put, body: 'x'.repeat(15_000) });
      for (let at = 0; at < 30; at++) {
        connection.send('x'.repeat(500));
        await systemClock.sleep(40);
      }
      expect((await connection.receive()).status).toBe(200);
    });

    test('to receive a response is disconnected, and all memory is released', async () => {
      await using s3Api = await startTestS3Api({ limits: { idleTimeoutMs: 400, minBytesPerSecond: 2 ** 26 } });
      // The object is stored directly, because an upload on a busy machine might not reach the minimum rate.
      const body = bodyOf(Buffer.alloc(24 * 2 ** 20, 'a'));
      await s3Api.storage.store.put('bucket', 'key', { body, headers: { metadata: {} } });
      const connection = await begin(s3Api, get);
      while (s3Api.records.length < 1) {
        connection.sip();
        await systemClock.sleep(100);
      }
      expect(s3Api.records[0]).toMatchObject({
        operation: 'GetObject',
        error: { code: 'timeout' },
      });
      connection.end();
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(0);
    });
  });

const chunkedBodies = (startTestS3Api: StartS3Api) =>
  describe('a body in chunks of HTTP', () => {
    const chunked: Ask = { ...put, headers: [['transfer-encoding', 'chunked']] };

    test('is accepted', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await begin(s3Api, chunked);
      connection.send('3\r\nhel\r\n2;name=value\r\nlo\r\n0\r\n\r\n');
      expect((await connection.receive()).status).toBe(200);
    });

    test.each([
      ['a size that is none', 'zz\r\nhello\r\n0\r\n\r\n'],
      ['a negative size', '-5\r\nhello\r\n0\r\n\r\n'],
      ['a size beyond all numbers', 'fffffffffffffffff\r\nhello\r\n0\r\n\r\n'],
      ['extensions without end', `5;${'x'.repeat(40_000)}\r\nhello\r\n0\r\n\r\n`],
      ['a chunk longer than its size', '3\r\nhello\r\n0\r\n\r\n'],
      ['a bare line feed behind the size', '5\nhello\r\n0\r\n\r\n'],
    ])('is refused with %s, and the next request served', async (_, body) => {
      await using s3Api = await startTestS3Api();
      const connection = await begin(s3Api, chunked);
      connection.send(body);
      expect(await codeOf(connection)).toBe('InvalidRequest');
      await connection.closed();
      expect(await s3Api.keys()).toEqual([]);
      expect((await s3Api.get('/')).status).toBe(200);
    });

    test('that is larger than the limit is refused', async () => {
      await using s3Api = await startTestS3Api({ limits: { maxBodyBytes: 1000, lingerMs: 100 } });
      const connection = await begin(s3Api, { ...chunked, payload: 'UNSIGNED-PAYLOAD' });
      connection.send(`1000\r\n${'x'.repeat(0x1000)}\r\n`);
      expect(await codeOf(connection)).toBe('EntityTooLarge');
      await connection.closed();
    });
  });

const invalidHttpAfterValidRequests = (startTestS3Api: StartS3Api) =>
  describe('invalid HTTP after valid requests', () => {
    test('is answered after them, and recorded', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await begin(s3Api, put);
      connection.send('hello');
      connection.sendHead('GET', '/bucket/key', s3Api.sign(get).headers);
      connection.send('garbage\r\n\r\n');
      expect((await connection.receive()).status).toBe(200);
      expect((await connection.receive()).body.toString()).toBe('hello');
      const last = await connection.receive();
      expect(errorCode({ text: last.body.toString() })).toBe('InvalidRequest');
      await connection.closed();
      await s3Api.recorded(3);
      expect(last.headers.get('x-amz-request-id')).toBe(s3Api.records[2]?.requestId);
      expect(s3Api.records[2]).toMatchObject({
        code: 'InvalidRequest',
        remoteAddress: '127.0.0.1',
        operation: undefined,
      });
    });
  });

const refusedRequests = (startTestS3Api: StartS3Api) =>
  test.each([
    ['a tunnel', 'CONNECT example.com:443 HTTP/1.1\r\nHost: x\r\n\r\n', 'NotImplemented'],
    ['an expectation', 'GET / HTTP/1.1\r\nHost: x\r\nExpect: miracles\r\n\r\n', 'InvalidRequest'],
    ['two expectations', 'GET / HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nExpect: x\r\n\r\n', 'InvalidRequest'],
    ['an upgrade', 'GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n', 'AccessDenied'],
    ['the target *', 'OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n', 'InvalidURI'],
  ])('%s is refused with an S3 error', async (_, bytes, code) => {
    await using s3Api = await startTestS3Api();
    const connection = await s3Api.connect();
    connection.send(bytes);
    expect(await codeOf(connection)).toBe(code);
    connection.end();
  });

export function clientConformance(startTestS3Api: StartS3Api): void {
  halfClosingClients(startTestS3Api);
  slowClients(startTestS3Api);
  chunkedBodies(startTestS3Api);
  invalidHttpAfterValidRequests(startTestS3Api);
  refusedRequests(startTestS3Api);
}
