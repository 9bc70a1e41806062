/** Tests that one client cannot use up the connections or memory that other clients need. */

import { describe, expect, test } from 'vitest';
import { bodyOf } from '../../../../../test/support/bodies.ts';
import { RawConnection } from '../../../../../test/support/raw-http.ts';
import type { Ask, StartS3Api, TestS3Api } from '../../../../../test/support/s3-api.ts';
import { settlesWithin, systemClock } from '../../../../base/clock.ts';
import { seededRandom } from '../../../../base/random.ts';
import { KiB, MiB } from '../../../../base/units.ts';
import type { AccessKey } from '../../../../store/access/credentials.ts';
import { findObject } from '../../../../store/object/objects.ts';

function anotherKey(s3Api: TestS3Api, name = 'another'): Promise<AccessKey> {
  return s3Api.createKey(name, [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
}

/** Sends only the head of a request, with the root key. */
async function begin(s3Api: TestS3Api, ask: Ask): Promise<RawConnection> {
  const connection = await s3Api.connect();
  connection.sendHead(ask.method, ask.target, s3Api.sign(ask).headers);
  return connection;
}

function requestWithLength(method: string, target: string, bytes: number): Ask {
  return { method, target, headers: [['content-length', String(bytes)]], payload: 'UNSIGNED-PAYLOAD' };
}

async function times<T>(count: number, make: (at: number) => Promise<T>): Promise<T[]> {
  const made: T[] = [];
  for (let at = 0; at < count; at++) made.push(await make(at));
  return made;
}

const closedAmong = (connections: readonly RawConnection[]) => connections.filter(({ isClosed }) => isClosed).length;

function store(s3Api: TestS3Api, key: string, bytes: Uint8Array) {
  return s3Api.storage.store.put('bucket', key, { body: bodyOf(bytes), headers: { metadata: {} } });
}

const connections = (start: StartS3Api) =>
  describe('connections', () => {
    /** Opens a TCP connection and sends nothing, not even the beginning of a TLS handshake. */
    const silent = (s3Api: TestS3Api) => RawConnection.open(s3Api.server.address.port);

    test('that stay silent are closed', async () => {
      await using s3Api = await start({ limits: { headTimeoutMs: 100 } });
      await (await silent(s3Api)).closed();
    });

    test('that stay silent do not delay a stop', async () => {
      const s3Api = await start({ limits: { headTimeoutMs: 600_000, idleTimeoutMs: 600_000 } });
      const connection = await silent(s3Api);
      await s3Api.get('/');
      await s3Api.server.drain(600_000);
      await connection.closed();
    });

    test('that stay silent make room for new clients, and running requests continue', async () => {
      await using s3Api = await start({ limits: { maxConnections: 8 } });
      const upload = await begin(s3Api, requestWithLength('PUT', '/bucket/key', 5));
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(5);
      const flood = await times(30, () => silent(s3Api));
      expect((await s3Api.get('/')).status).toBe(200);
      await expect.poll(() => closedAmong(flood)).toBe(24);
      upload.send('hello');
      expect((await upload.receive()).status).toBe(200);
      expect(s3Api.records[0]).toMatchObject({ status: 503, code: 'SlowDown', remoteAddress: '127.0.0.1' });
    });

    test('are not reset while the body of a malformed request is still arriving', async () => {
      await using s3Api = await start({ limits: { lingerMs: 600_000 } });
      const connection = await s3Api.connect();
      connection.pause();
      connection.send('PUT /bucket/key HTTP/1.1\r\nno(name: a\r\n\r\n');
      await expect.poll(() => s3Api.records.length).toBe(1);
      // After a reset, one of these writes would fail, and the response would be lost.
      for (let at = 0; at < 3; at++) {
        connection.send(Buffer.alloc(64 * KiB));
        await s3Api.get('/');
      }
      expect(connection.isClosed).toBe(false);
      connection.resume();
      expect((await connection.receive()).status).toBe(400);
    });

    test('that one key keeps busy make room for another key', async () => {
      await using s3Api = await start({ limits: { maxConnections: 8 } });
      const stalled = await times(8, (at) => begin(s3Api, requestWithLength('PUT', `/bucket/${at}`, 1)));
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(8);
      expect((await s3Api.ask({ method: 'GET', target: '/', key: await anotherKey(s3Api) })).status).toBe(200);
      await expect.poll(() => closedAmong(stalled)).toBe(1);
      // nginx would count a close without a response as a failure of the node.
      expect((await stalled.find(({ isClosed }) => isClosed)?.receive())?.status).toBe(503);
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(7);
    });
  });

const announcements = (start: StartS3Api) =>
  describe('a key that announces bodies and sends nothing', () => {
    test('does not block the documents of another key, or its own small ones', async () => {
      await using s3Api = await start({ limits: { maxWaitMs: 600_000 } });
      const key = await anotherKey(s3Api);
      await times(8, () => begin(s3Api, requestWithLength('POST', '/bucket?delete', 4 * MiB)));
      const deletion = (paddingBytes: number) =>
        `<Delete><Object><Key>a</Key></Object></Delete>${' '.repeat(paddingBytes)}`;
      expect((await s3Api.post('/bucket?delete', deletion(0))).status).toBe(200);
      const large = { method: 'POST', target: '/bucket?delete', body: deletion(3 * MiB), key };
      expect((await s3Api.ask(large)).status).toBe(200);
    });

    test.each([
      { sends: 'nothing', sentBytes: 0 },
      { sends: 'all but the last byte', sentBytes: 256 * KiB - 1 },
    ])('does not block documents together with other keys, if each sends $sends', async ({ sentBytes }) => {
      await using s3Api = await start({ limits: { maxDocumentBytes: MiB, heldDocumentBytes: 2 * MiB } });
      const body = `<Delete><Object><Key>a</Key></Object></Delete>${' '.repeat(200 * KiB)}`;
      for (const key of await times(8, (at) => anotherKey(s3Api, `key-${at}`))) {
        const stalled = await times(2, () =>
          begin(s3Api, { ...requestWithLength('POST', '/bucket?delete', 256 * KiB), key }),
        );
        for (const connection of stalled) connection.send(Buffer.alloc(sentBytes, ' '));
      }
      for (let round = 0; round < 3; round++) expect((await s3Api.post('/bucket?delete', body)).status).toBe(200);
      // Silent clients hold nothing, so there was no reason to end their requests.
      if (sentBytes === 0) expect(s3Api.records.filter(({ status }) => status !== 200)).toEqual([]);
    });

    test('gets an error response when it must give its memory to another key', async () => {
      await using s3Api = await start({ limits: { maxDocumentBytes: MiB, heldDocumentBytes: MiB, lingerMs: 10 } });
      const key = await anotherKey(s3Api);
      const stalled = await begin(s3Api, { ...requestWithLength('POST', '/bucket?delete', MiB), key });
      stalled.send(Buffer.alloc(MiB - 1, ' '));
      const answer = stalled.receive();
      const body = `<Delete><Object><Key>a</Key></Object></Delete>${' '.repeat(900 * KiB)}`;
      do expect((await s3Api.post('/bucket?delete', body)).status).toBe(200);
      while (!(await settlesWithin(answer, 50, { clock: systemClock })));
      expect((await answer).body.toString()).toContain('SlowDown');
    });

    test('does not block uploads together with other keys', async () => {
      await using s3Api = await start({ memory: { memoryBytes: MiB, smallBytes: 0, maxWaitMs: 20_000 } });
      const body = Buffer.from(seededRandom(2).bytes(128 * KiB));
      const stalled = await times(8, async (at) => {
        const key = await anotherKey(s3Api, `key-${at}`);
        return begin(s3Api, { ...requestWithLength('PUT', `/bucket/${at}`, body.byteLength), key });
      });
      await expect.poll(() => s3Api.storage.context.memory.inUse).toBe(MiB);
      expect((await s3Api.put('/bucket/other', body)).status).toBe(200);
      for (const [at, upload] of stalled.entries()) {
        upload.send(body);
        expect((await upload.receive()).status).toBe(200);
        expect((await s3Api.get(`/bucket/${at}`)).body.equals(body)).toBe(true);
      }
    });

    test('is refused at once if its operation takes no body', async () => {
      await using s3Api = await start({ limits: { lingerMs: 10, idleTimeoutMs: 600_000 } });
      const connection = await begin(s3Api, requestWithLength('GET', '/bucket/key', 4 * MiB));
      expect((await connection.receive()).status).toBe(400);
    });
  });

const slowTransfers = (start: StartS3Api) =>
  describe('slow transfers', () => {
    const content = Buffer.alloc(24 * MiB, seededRandom(1).bytes(4099));

    async function startWithLargeBlocks(memoryBytes: number, smallBytes = 0) {
      const s3Api = await start({ memory: { memoryBytes, smallBytes, maxWaitMs: 600_000 } });
      await s3Api.storage.store.changeBucket('bucket', { options: { blockBytes: 4 * MiB } });
      return s3Api;
    }

    test('of one key leave memory for another key', async () => {
      await using s3Api = await startWithLargeBlocks(32 * MiB);
      const key = await anotherKey(s3Api);
      const almost = content.subarray(0, 4 * MiB - 1);
      for (const upload of await times(10, (at) => begin(s3Api, requestWithLength('PUT', `/bucket/${at}`, 4 * MiB)))) {
        upload.send(almost);
      }
      await expect.poll(() => s3Api.storage.context.memory.waiting).toBe(6);
      const body = content.subarray(0, 9 * MiB);
      expect((await s3Api.ask({ method: 'PUT', target: '/bucket/key', body, key })).status).toBe(200);
      expect((await s3Api.ask({ method: 'GET', target: '/bucket/key', key })).body.equals(body)).toBe(true);
    });

    test('give back the memory that they have not filled, and still store everything', async () => {
      await using s3Api = await startWithLargeBlocks(16 * MiB);
      const { context } = s3Api.storage;
      const body = content.subarray(0, 9 * MiB);
      const uploads = await times(6, (at) => begin(s3Api, requestWithLength('PUT', `/bucket/${at}`, body.byteLength)));
      for (const upload of uploads) upload.send(body.subarray(0, 1000));
      await expect.poll(() => context.memory.waiting).toBeGreaterThan(0);
      expect((await s3Api.put('/bucket/fast', body)).status).toBe(200);
      for (const upload of uploads) upload.send(body.subarray(1000));
      for (const [at, upload] of uploads.entries()) {
        expect((await upload.receive()).status).toBe(200);
        expect((await s3Api.get(`/bucket/${at}`)).body.equals(body)).toBe(true);
      }
      const { manifest } = (await findObject(context, { bucket: 'bucket', key: '0' }, {})).version.record;
      expect(manifest, 'short blocks are too many for the record').toBeDefined();
      await expect.poll(() => context.memory.inUse).toBe(0);
    });

    test('of downloads give back their blocks, and still send everything', async () => {
      // As in the server, the copy of a slice is a small request, so it does not compete with the client's blocks.
      await using s3Api = await startWithLargeBlocks(16 * MiB, MiB);
      const { memory } = s3Api.storage.context;
      await store(s3Api, 'key', content);
      const download = await s3Api.connect();
      download.pause();
      download.sendHead('GET', '/bucket/key', s3Api.sign({ method: 'GET', target: '/bucket/key' }).headers);
      await expect.poll(() => memory.inUse).toBeGreaterThanOrEqual(4 * MiB);
      // The client reads nothing in the meantime.
      await expect.poll(() => memory.inUse, { timeout: 10_000 }).toBeLessThan(MiB);
      expect(s3Api.records).toEqual([]);
      download.resume();
      expect((await download.receive()).body.equals(content)).toBe(true);
      await expect.poll(() => memory.inUse).toBe(0);
    });
  });

const listings = (start: StartS3Api) =>
  describe('a listing whose client has not received too many others', () => {
    const list = { method: 'GET', target: '/bucket' };

    async function startWithLargeListing(maxResponseWaitMs: number) {
      const s3Api = await start({
        limits: { heldResponseBytes: 0.75 * MiB, largestResponseBytes: MiB, maxResponseWaitMs },
      });
      for (let at = 0; at < 60; at++) await store(s3Api, `${at}${'&'.repeat(1000)}`, new Uint8Array(0));
      const notReading = await s3Api.connect();
      notReading.pause();
      return { s3Api, notReading };
    }

    test('is refused after a short wait', async () => {
      const { s3Api, notReading } = await startWithLargeListing(200);
      await using _ = s3Api;
      const key = await anotherKey(s3Api);
      // The kernel accepts some megabytes for each connection before the server has to hold a response.
      do notReading.sendHead('GET', '/bucket', s3Api.sign(list).headers);
      while ((await s3Api.ask(list)).status === 200);
      expect((await s3Api.ask({ ...list, key })).status).toBe(200);
    });

    test('is sent when the client has received them', async () => {
      const { s3Api, notReading } = await startWithLargeListing(600_000);
      await using _ = s3Api;
      let answer: ReturnType<TestS3Api['ask']>;
      do {
        notReading.sendHead('GET', '/bucket', s3Api.sign(list).headers);
        answer = s3Api.ask(list);
      } while ((await settlesWithin(answer, 300, { clock: systemClock })) && (await answer).status === 200);
      notReading.resume();
      expect((await answer).status).toBe(200);
    });
  });

export function fairnessConformance(start: StartS3Api): void {
  connections(start);
  announcements(start);
  slowTransfers(start);
  listings(start);
}
