/**
 * Node reads 2 MiB from a socket in one iteration of the event loop, unless the connection's budget stops it. No
 * machine handles half as much of these inputs within that budget, and a slow one only reads less.
 */
import { createCipheriv, createHmac } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { listen, stopListening } from '../../../src/base/net/http-listener.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { type Ask, startTestS3Api, type TestS3Api } from '../../support/s3-api.ts';
import { testCertificate } from '../../support/test-certificate.ts';

const bulkBytes = 32 * MiB;
const statistics = '/proc/thread-self/io';
const limits = { lingerMs: 600_000 };

const readBytes = () => Number(/rchar: (\d+)/.exec(readFileSync(statistics, 'latin1'))?.[1]);
const tinyChunks = {
  bulk: Buffer.from(`${bulkBytes.toString(16)}\r\n${'x'.repeat(bulkBytes)}\r\n`),
  flood: Buffer.alloc(2 * MiB, '1\r\nx\r\n'),
};
const unsignedHead = (framing: string) => `PUT /bucket/a HTTP/1.1\r\nhost: a\r\n${framing}\r\n\r\n`;

function signedHead(s3Api: TestS3Api, ask: Pick<Ask, 'headers' | 'payload'>): string {
  const { headers } = s3Api.sign({ method: 'PUT', target: '/bucket/a', ...ask });
  return ['PUT /bucket/a HTTP/1.1', ...headers.map(([name, value]) => `${name}: ${value}`), '', ''].join('\r\n');
}

function open(port: number): Socket {
  const socket = connect(port, '127.0.0.1').on('error', () => undefined);
  onTestFinished(() => void socket.destroy());
  return socket;
}

/** Sends the flood, and checks how much of it this thread reads in each iteration. */
async function expectShortIterations(socket: Socket, { bulk, flood }: { bulk: Buffer; flood: Buffer }): Promise<void> {
  // Cheap bytes come first, because the kernel's buffers begin too small to hold a flood.
  const goal = readBytes() + bulk.length;
  await new Promise((resolve) => socket.write(bulk, resolve));
  while (readBytes() < goal) await nextIteration();
  socket.write(flood);
  const first = readBytes();
  for (let before = first; before - first < MiB;) {
    await nextIteration();
    const after = readBytes();
    expect(after - before).toBeLessThan(768 * KiB);
    expect(socket.destroyed).toBe(false);
    before = after;
  }
}

/** Writes the records of a TLS 1.3 client, because Node neither updates its keys nor sends many tiny records fast. */
class Records {
  #secret: Buffer;
  #keys: { readonly key: Buffer; readonly iv: Buffer };
  #count = 0;

  constructor(secret: Buffer) {
    this.#secret = secret;
    this.#keys = this.#deriveKeys();
  }

  data(text: string): Buffer {
    return this.#seal(Buffer.from(`${text}\x17`));
  }

  keyUpdate(): Buffer {
    const record = this.#seal(Buffer.of(24, 0, 0, 1, 0, 0x16));
    this.#secret = this.#derive('traffic upd', 32);
    this.#keys = this.#deriveKeys();
    this.#count = 0;
    return record;
  }

  #deriveKeys() {
    return { key: this.#derive('key', 16), iv: this.#derive('iv', 12) };
  }

  #derive(label: string, bytes: number): Buffer {
    const info = Buffer.concat([Buffer.of(0, bytes, 6 + label.length), Buffer.from(`tls13 ${label}\0\x01`)]);
    return createHmac('sha256', this.#secret).update(info).digest().subarray(0, bytes);
  }

  #seal(content: Buffer): Buffer {
    const head = Buffer.of(0x17, 3, 3, 0, 0);
    head.writeUInt16BE(content.length + 16, 3);
    const nonce = Buffer.from(this.#keys.iv);
    nonce.writeInt32BE(nonce.readInt32BE(8) ^ this.#count++, 8);
    const cipher = createCipheriv('aes-128-gcm', this.#keys.key, nonce).setAAD(head);
    return Buffer.concat([head, cipher.update(content), cipher.final(), cipher.getAuthTag()]);
  }
}

/** Returns the socket below TLS, after a refused request whose body has yet to arrive. */
async function openRefusedTls(port: number): Promise<{ socket: Socket; records: Records }> {
  const socket = open(port);
  const [inner, outer] = duplexPair();
  socket.pipe(outer).pipe(socket);
  const ciphers = 'TLS_AES_128_GCM_SHA256';
  const secure = connectTls({ socket: inner, ciphers, ca: testCertificate.cert, servername: 'localhost' });
  let secret = '';
  secure.on('keylog', (line) => {
    secret = /^CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)/.exec(line.toString())?.[1] ?? secret;
  });
  await once(secure, 'secureConnect');
  await once(secure, 'session');
  const records = new Records(Buffer.from(secret, 'hex'));
  socket.write(records.data(unsignedHead(`content-length: ${2 * bulkBytes}`)));
  await once(secure, 'data');
  return { socket, records };
}

describe.runIf(existsSync(statistics))('one iteration reads little', () => {
  describe('in the HTTP server', () => {
    test('of the tiny chunks of a refused request', async () => {
      await using s3Api = await startTestS3Api({ limits });
      const socket = open(s3Api.server.address.port);
      socket.write(unsignedHead('transfer-encoding: chunked'));
      await once(socket, 'data');
      await expectShortIterations(socket, tinyChunks);
    });

    test.each([
      { framing: 'HTTP', payload: 'UNSIGNED-PAYLOAD', headers: [['transfer-encoding', 'chunked']] },
      {
        framing: 'aws-chunked',
        payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
        headers: [
          ['content-length', String(3 * bulkBytes)],
          ['x-amz-decoded-content-length', String(2 * bulkBytes)],
          ['x-amz-trailer', 'x-amz-checksum-crc32'],
        ],
      },
    ] as const)('of an upload in tiny chunks of $framing', async ({ payload, headers }) => {
      await using s3Api = await startTestS3Api({ limits });
      const socket = open(s3Api.server.address.port);
      socket.write(signedHead(s3Api, { payload, headers: [...headers, ['expect', '100-continue']] }));
      expect(String(await once(socket, 'data'))).toContain('100 Continue');
      await expectShortIterations(socket, tinyChunks);
    });

    test.each([
      { kind: 'records of one byte', next: (records: Records) => records.data('x') },
      { kind: 'updates of keys', next: (records: Records) => records.keyUpdate() },
    ])('of TLS $kind', async ({ next }) => {
      await using s3Api = await startTestS3Api({ limits, tls: testCertificate });
      const { socket, records } = await openRefusedTls(s3Api.server.address.port);
      const repeat = (length: number, make: () => Buffer) => Buffer.concat(Array.from({ length }, make));
      const bulk = repeat(bulkBytes / (16 * KiB), () => records.data('x'.repeat(16 * KiB)));
      await expectShortIterations(socket, { bulk, flood: repeat(48_000, () => next(records)) });
    });
  });

  test('of tiny chunks on the ports for operators', async () => {
    const server = await listen(async (_, response) => void response.end(), { host: '127.0.0.1', port: 0 });
    onTestFinished(() => stopListening(server));
    const socket = open((server.address() as AddressInfo).port);
    socket.write(unsignedHead('transfer-encoding: chunked'));
    await once(socket, 'data');
    await expectShortIterations(socket, tinyChunks);
  });
});
