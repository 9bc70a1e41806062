/** Tests with clients that send the next request before they have received a response. */
import { describe, expect, test } from 'vitest';
import type { Ask, StartS3Api, TestS3Api } from '../../../../../test/support/s3-api.ts';
import { seededRandom } from '../../../../base/random.ts';

const putHello: Ask = { method: 'PUT', target: '/bucket/key', body: 'hello' };

const headText = (s3Api: TestS3Api, ask: Ask) =>
  [`${ask.method} ${ask.target} HTTP/1.1`, ...s3Api.sign(ask).headers.map(([n, v]) => `${n}: ${v}`), '', ''].join(
    '\r\n',
  );

export const pipeliningConformance = (startTestS3Api: StartS3Api) =>
  describe('pipelined requests', () => {
    test('run and are answered one after the other', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      const get: Ask = { method: 'GET', target: '/bucket/key' };
      connection.send(`${headText(s3Api, putHello)}hello${headText(s3Api, get)}${headText(s3Api, get)}`);
      expect((await connection.receive()).status).toBe(200);
      expect((await connection.receive()).body.toString()).toBe('hello');
      expect((await connection.receive()).body.toString()).toBe('hello');
    });

    test('may be 16, each with a head of 32 KiB and 128 headers', async () => {
      await using s3Api = await startTestS3Api();
      const get: Ask = { method: 'GET', target: '/bucket' };
      const padding = 'x-a: b\r\n'.repeat(127 - s3Api.sign(get).headers.length);
      const head = `${headText(s3Api, get).slice(0, -2)}${padding}x-b: `.padEnd(32 * 1024 - 4, 'b');
      const connection = await s3Api.connect();
      connection.send(`${head}\r\n\r\n`.repeat(16));
      for (let at = 0; at < 16; at++) expect((await connection.receive()).status).toBe(200);
    });

    test('may have large bodies that arrive partly while another request runs', async () => {
      await using s3Api = await startTestS3Api();
      const connection = await s3Api.connect();
      const bodies = [30, 100, 200, 300, 3000].map((size, at) => seededRandom(at).bytes(size * 1024));
      for (const [at, body] of bodies.entries()) {
        const target = `/bucket/${at}`;
        const { headers } = s3Api.sign({ ...putHello, target, body, payload: 'UNSIGNED-PAYLOAD' });
        connection.sendHead('PUT', target, headers);
        connection.send(body);
      }
      for (const _ of bodies) expect((await connection.receive()).status).toBe(200);
      for (const [at, body] of bodies.entries()) {
        expect((await s3Api.get(`/bucket/${at}`)).body.equals(body)).toBe(true);
      }
    });

    test('do not run after a response that closes the connection (RFC 9112, 9.6)', async () => {
      await using s3Api = await startTestS3Api();
      await s3Api.put('/bucket/key', 'hello');
      const connection = await s3Api.connect();
      connection.send(headText(s3Api, { ...putHello, target: '/missing/key' }));
      expect((await connection.receive()).headers.get('connection')).toBe('close');
      connection.send(`hello${headText(s3Api, { method: 'DELETE', target: '/bucket/key' })}`);
      await connection.closed();
      expect((await s3Api.get('/bucket/key')).text).toBe('hello');
    });

    test('fail at once if the client ends before their body is complete', async () => {
      await using s3Api = await startTestS3Api();
      const all = await s3Api.storage.context.memory.acquire(s3Api.storage.context.memory.capacity);
      const connection = await s3Api.connect();
      connection.send(`${headText(s3Api, putHello)}hello${headText(s3Api, putHello)}he`);
      connection.halfClose();
      // This round trip lets the server notice the half-close while the first request still waits for memory.
      await s3Api.get('/');
      all.release();
      expect((await connection.receive()).status).toBe(200);
      expect((await connection.receive()).status).toBe(400);
    });

    test('use little memory, however many they are, and do not affect other clients', async () => {
      await using s3Api = await startTestS3Api();
      const all = await s3Api.storage.context.memory.acquire(s3Api.storage.context.memory.capacity);
      const connection = await s3Api.connect();
      const requests = 50;
      connection.send(`${headText(s3Api, putHello)}hello`.repeat(requests));
      all.release();
      for (let at = 0; at < requests; at++) expect((await connection.receive()).status).toBe(200);
      expect((await s3Api.get('/')).status).toBe(200);
    });
  });
