/** Tests valid and invalid requests, and how the server stops. */

import { describe, expect, test } from 'vitest';
import { bodyOf } from '../../../../../test/support/bodies.ts';
import type { RawConnection, RawResponse } from '../../../../../test/support/raw-http.ts';
import { type Ask, errorCode, type StartS3Api, type TestS3Api, testKey } from '../../../../../test/support/s3-api.ts';
import { systemClock } from '../../../../base/clock.ts';
import { seededRandom } from '../../../../base/random.ts';
import { MiB } from '../../../../base/units.ts';
import type { MemoryVolume } from '../../../../store/volume/memory/memory-volume.ts';

function codeOf(response: RawResponse): string | undefined {
  return errorCode({ text: response.body.toString() });
}

/** Sends the head of a signed request on a new connection. */
async function sendHead(s3Api: TestS3Api, ask: Ask): Promise<RawConnection> {
  const connection = await s3Api.connect();
  connection.sendHead(ask.method, ask.target, s3Api.sign(ask).headers);
  return connection;
}

const putHello: Ask = { method: 'PUT', target: '/bucket/key', body: 'hello' };

const authorization = (startTestS3Api: StartS3Api) =>
  describe('authorization', () => {
    test.each([
      ['GET', '/'],
      ['GET', '/bucket/key'],
      ['PUT', '/bucket/key'],
      ['DELETE', '/bucket'],
      ['POST', '/bucket?delete'],
      ['GET', '/bucket?acl'],
    ])('refuses %s %s without a signature', async (method, target) => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      connection.sendHead(method, target, [
        ['host', 'x'],
        ['content-length', '0'],
      ]);
      expect(codeOf(await connection.receive())).toBe('AccessDenied');
      await s3Api.recorded(1);
      expect(s3Api.records).toMatchObject([{ method, status: 403, accessKeyId: undefined, code: 'AccessDenied' }]);
    });

    test('logs refused requests with the unverified key, action, address and reason', async () => {
      await using s3Api = await startTestS3Api();
      const { headers } = s3Api.sign(putHello);
      const forged = headers.map(([name, value]): [string, string] => [
        name,
        name === 'authorization' ? value.replace(/Signature=\w/, 'Signature=g') : value,
      ]);
      const connection = await s3Api.connect();
      connection.sendHead('PUT', '/bucket/key', forged);
      const refused = await connection.receive();
      const code = codeOf(refused);
      await s3Api.recorded(1);
      expect(s3Api.records).toMatchObject([
        {
          accessKeyId: testKey.accessKeyId,
          action: 's3:PutObject',
          path: '/bucket/key',
          remoteAddress: '127.0.0.1',
          code,
        },
      ]);
      expect(s3Api.records[0]?.firstByteMs).toBeGreaterThan(0);
      expect(refused.status).toBe(s3Api.records[0]?.status);
    });

    test('comes before 100 Continue', async () => {
      await using s3Api = await startTestS3Api();
      const ask = { ...putHello, headers: [['expect', '100-continue']] } as const;
      const good = await sendHead(s3Api, ask);
      good.send('hello');
      expect(await good.receive()).toMatchObject({ status: 200, interim: [100] });

      const bad = await s3Api.connect();
      const forged = s3Api
        .sign(ask)
        .headers.map(
          ([name, value]) =>
            [name, name === 'authorization' ? `${value.slice(0, -64)}${'0'.repeat(64)}` : value] as const,
        );
      bad.sendHead('PUT', '/bucket/forged', forged);
      const refused = await bad.receive();
      expect([refused.status, refused.interim, refused.headers.get('connection')]).toEqual([403, [], 'close']);
      await bad.closed();
      expect(await s3Api.keys()).toEqual(['key']);
    });

    test('refuses a body without waiting for it, and the client can read the response', async () => {
      await using s3Api = await startTestS3Api({ limits: { lingerMs: 50 } });
      const connection = await sendHead(s3Api, {
        ...putHello,
        target: '/nowhere/key',
        body: Buffer.alloc(8 * MiB),
      });
      connection.send(Buffer.alloc(MiB));
      expect(codeOf(await connection.receive())).toBe('NoSuchBucket');
      await connection.closed();
    });

    test('every response has the request id that is logged', async () => {
      await using s3Api = await startTestS3Api();
      const [good, bad] = [
        await s3Api.ask({ method: 'GET', target: '/' }),
        await s3Api.ask({ method: 'GET', target: '/none' }),
      ];
      await s3Api.recorded(2);
      for (const [at, reply] of [good, bad].entries()) {
        expect(reply.headers.get('x-amz-request-id')).toMatch(/^[0-9A-F]{16}$/);
        expect(reply.headers.get('x-amz-request-id')).toBe(s3Api.records[at]?.requestId);
        expect(reply.headers.get('x-amz-id-2')).toBeTruthy();
      }
      expect(bad.text).toContain(`<RequestId>${s3Api.records[1]?.requestId}</RequestId>`);
      expect(JSON.stringify(s3Api.records)).not.toContain(testKey.secretAccessKey);
    });

    test('large and small bodies can alternate on one connection', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      const bodies = [3, 0, 2, 5, 0, 1].map((size, at) => seededRandom(at).bytes(size * 700_000 + 10));
      for (const [at, body] of bodies.entries()) {
        connection.sendHead('PUT', `/bucket/${at}`, s3Api.sign({ ...putHello, target: `/bucket/${at}`, body }).headers);
        connection.send(body);
        expect((await connection.receive()).status).toBe(200);
      }
      for (const [at, body] of bodies.entries()) {
        connection.sendHead('GET', `/bucket/${at}`, s3Api.sign({ method: 'GET', target: `/bucket/${at}` }).headers);
        expect((await connection.receive()).body.equals(body)).toBe(true);
      }
    });

    test('many requests go over one connection', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      for (let round = 0; round < 5; round++) {
        connection.sendHead('PUT', '/bucket/key', s3Api.sign({ ...putHello, body: `round ${round}` }).headers);
        connection.send(`round ${round}`);
        expect((await connection.receive()).status).toBe(200);
        connection.sendHead('GET', '/bucket/key', s3Api.sign({ method: 'GET', target: '/bucket/key' }).headers);
        expect((await connection.receive()).body.toString()).toBe(`round ${round}`);
      }
    });
  });

const invalidHttp = (startTestS3Api: StartS3Api) =>
  describe('invalid HTTP', () => {
    const get = 'GET /bucket/key HTTP/1.1\r\nHost: x\r\n';
    test.each([
      ['garbage', 'hello\r\n\r\n', 400],
      ['a bare line feed', 'GET /bucket/key HTTP/1.1\nHost: x\n\n', 400],
      ['no host', 'GET /bucket/key HTTP/1.1\r\n\r\n', 400],
      ['a folded header', `${get}X-A: b\r\n c\r\n\r\n`, 400],
      ['a blank before the colon', `${get}Content-Length : 5\r\n\r\n`, 400],
      ['two lengths', `${get}Content-Length: 5\r\nContent-Length: 6\r\n\r\n`, 400],
      ['a length and chunks', `${get}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n`, 400],
      ['an unknown coding', `${get}Transfer-Encoding: chunked, x\r\n\r\n`, 400],
      ['a negative length', `${get}Content-Length: -5\r\n\r\n`, 400],
      ['a NUL in a header', `${get}X-A: \0\r\n\r\n`, 400],
      ['a head beyond the limit', `${get}X-A: ${'x'.repeat(40_000)}\r\n\r\n`, 431],
      ['a target beyond the limit', `GET /${'x'.repeat(40_000)} HTTP/1.1\r\nHost: x\r\n\r\n`, 431],
      ['more headers than allowed', `${get}${'X-A: b\r\n'.repeat(200)}\r\n`, 431],
      ['another protocol', '\x16\x03\x01\x02\x00\x01\x00', 400],
    ])('%s is refused, and the next request served', async (_, bytes, status) => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      connection.send(Buffer.from(bytes, 'latin1'));
      expect((await connection.receive()).status).toBe(status);
      connection.end();
      expect((await s3Api.ask({ method: 'GET', target: '/' })).status).toBe(200);
    });

    test('does not disturb a response that is being sent', async () => {
      await using s3Api = await startTestS3Api();
      await s3Api.ask({ ...putHello, body: Buffer.alloc(4 * MiB, 'a') });
      const connection = await sendHead(s3Api, { method: 'GET', target: '/bucket/key' });
      connection.send('garbage\r\n\r\n');
      const received = await connection.receive().catch(() => undefined);
      if (received !== undefined) expect(received.body.equals(Buffer.alloc(4 * MiB, 'a'))).toBe(true);
      await connection.closed();
      expect((await s3Api.ask({ method: 'GET', target: '/' })).status).toBe(200);
    });
  });

const clientsThatStop = (startTestS3Api: StartS3Api) =>
  describe('clients that stop sending or receiving', () => {
    test('in the middle of a head get an error response', async () => {
      await using s3Api = await startTestS3Api({ limits: { headTimeoutMs: 100 } });
      const connection = await s3Api.connect();
      connection.send('GET / HTTP/1.1\r\nHost: x\r\n');
      expect((await connection.receive()).status).toBe(408);
      await connection.closed();
    });

    test('in the middle of a body are disconnected, and nothing is stored', async () => {
      await using s3Api = await startTestS3Api({ limits: { idleTimeoutMs: 100, lingerMs: 10 } });
      const connection = await sendHead(s3Api, putHello);
      connection.send('hel');
      await connection.closed();
      await s3Api.recorded(1);
      expect(s3Api.records.at(-1)).toMatchObject({
        operation: 'PutObject',
        error: { code: 'request.aborted' },
        receivedBytes: 3,
      });
      expect(await s3Api.keys()).toEqual([]);
    });

    test('in the middle of a body by disconnecting store nothing', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await sendHead(s3Api, putHello);
      connection.send('hel');
      while (s3Api.records.length === 0) {
        await systemClock.sleep(10);
        connection.end();
      }
      expect(s3Api.records).toMatchObject([{ operation: 'PutObject', error: { code: 'request.aborted' } }]);
      expect(await s3Api.keys()).toEqual([]);
    });

    test('in the middle of a response are disconnected, and all memory is released', async () => {
      await using s3Api = await startTestS3Api({ limits: { idleTimeoutMs: 200 } });
      await s3Api.storage.store.put('bucket', 'key', {
        body: bodyOf(Buffer.alloc(40 * MiB, 'abc')),
        headers: { metadata: {} },
      });
      const connection = await sendHead(s3Api, { method: 'GET', target: '/bucket/key' });
      connection.pause();
      await s3Api.recorded(1);
      expect(s3Api.records).toMatchObject([{ operation: 'GetObject', error: { code: 'request.aborted' } }]);
      connection.end();
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(0);
    });

    test('for a while stay connected if the server is the slow side', async () => {
      await using s3Api = await startTestS3Api({ limits: { idleTimeoutMs: 100 } });
      const { memory } = s3Api.storage.context;
      const all = await memory.acquire(memory.capacity);
      const connection = await sendHead(s3Api, putHello);
      connection.send('hello');
      await systemClock.sleep(500);
      all.release();
      expect((await connection.receive()).status).toBe(200);
    });
  });

const damagedBlocks = (startTestS3Api: StartS3Api) =>
  describe('an object with a damaged block', () => {
    async function damage(s3Api: TestS3Api, isDamaged: (bytes: number) => boolean): Promise<void> {
      for (const { volume } of s3Api.storage.registry.all()) {
        const memory = volume as MemoryVolume;
        for (const { address, ...entry } of await memory.list({ limit: 100 })) {
          if (isDamaged(entry.storedBytes)) memory.corrupt(address, (stored) => stored.map((byte) => byte ^ 1));
        }
      }
    }

    test('returns an error if it is the first block', async () => {
      await using s3Api = await startTestS3Api();
      await s3Api.ask({ ...putHello, body: 'hello' });
      await damage(s3Api, () => true);
      const { status, text } = await s3Api.ask({ method: 'GET', target: '/bucket/key' });
      expect([status, errorCode({ text })]).toEqual([503, 'ServiceUnavailable']);
    });

    test('closes the connection before the end of the body if it is a later one', async () => {
      await using s3Api = await startTestS3Api();
      await s3Api.ask({ ...putHello, body: seededRandom(1).bytes(MiB + 5) });
      await damage(s3Api, (bytes) => bytes < MiB);
      const connection = await sendHead(s3Api, { method: 'GET', target: '/bucket/key' });
      await expect(connection.receive()).rejects.toThrow('the connection ended');
      await s3Api.recorded(2);
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(0);
    });
  });

/** Waits until a transfer uses memory. Until then, the server may mistake the connection for an idle one. */
async function transferStarted({ storage }: TestS3Api): Promise<void> {
  while (storage.context.memory.inUse === 0) await systemClock.sleep(5);
}

const stopping = (startTestS3Api: StartS3Api) =>
  describe('stopping', () => {
    test('drain completes running requests and accepts no new ones', async () => {
      const s3Api = await startTestS3Api();
      const busy = await sendHead(s3Api, putHello);
      busy.send('hel');
      const idle = await s3Api.connect();
      await transferStarted(s3Api);
      await systemClock.sleep(50);
      const drained = s3Api.server.drain(5_000);
      await idle.closed();
      await expect(s3Api.connect()).rejects.toThrow('ECONNREFUSED');
      busy.send('lo');
      const response = await busy.receive();
      expect([response.status, response.headers.get('connection')]).toEqual([200, 'close']);
      await drained;
      expect(await s3Api.keys()).toEqual(['key']);
    });

    test('drain closes a connection whose response had started before', async () => {
      const s3Api = await startTestS3Api();
      const body = seededRandom(1).bytes(12 * MiB);
      await s3Api.ask({ ...putHello, body });
      const busy = await sendHead(s3Api, { method: 'GET', target: '/bucket/key' });
      busy.sip();
      await transferStarted(s3Api);
      await systemClock.sleep(50);
      const drained = s3Api.server.drain(50_000);
      busy.resume();
      expect((await busy.receive()).body.equals(body)).toBe(true);
      await drained;
      await busy.closed();
      expect(s3Api.records.length).toBe(2);
    });

    test('drain closes remaining connections at the deadline', async () => {
      const s3Api = await startTestS3Api();
      const busy = await sendHead(s3Api, putHello);
      busy.send('hel');
      await transferStarted(s3Api);
      await s3Api.server.drain(100);
      await busy.closed();
      expect(s3Api.records).toMatchObject([
        { error: { code: expect.stringMatching(/closed|request.aborted/) as unknown } },
      ]);
      expect(await s3Api.keys()).toEqual([]);
    });

    test('a port in use is an error that names the port', async () => {
      await using s3Api = await startTestS3Api();
      const { port } = s3Api.server.address;
      await expect(startTestS3Api({ port })).rejects.toThrow(`127.0.0.1:${port}`);
    });
  });

export function requestConformance(startTestS3Api: StartS3Api): void {
  authorization(startTestS3Api);
  invalidHttp(startTestS3Api);
  clientsThatStop(startTestS3Api);
  damagedBlocks(startTestS3Api);
  stopping(startTestS3Api);
}
