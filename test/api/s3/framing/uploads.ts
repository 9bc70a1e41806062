/** Random uploads in every framing, of which some are damaged, and what node:http makes of them. */
import { createServer, type IncomingMessage } from 'node:http';
import { Duplex } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import type { Random } from '../../../../src/base/random.ts';
import { amzDate } from '../../../../src/contracts/s3/sigv4/canonical.ts';
import { testKey } from '../../../support/s3-api.ts';
import { sha256Hex, sign, signedChunks, unsignedChunks } from '../../../support/s3-signer.ts';

export type Upload = ReturnType<typeof randomUpload>;

const signedMode = 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD';
const checksumName = 'x-amz-checksum-crc32';
/** A parser that loses its place finds framing in the data. */
const lookalikes = ['\r\n', '0\r\n\r\n', '\r\n5\r\n', '\n', ';', 'f', '0', ' ', 'GET / HTTP/1.1\r\n\r\n'];

function pick<T>(random: Random, choices: readonly T[]): T {
  return choices[random.integer(choices.length)] as T;
}

/** A size of at least 1. All magnitudes are equally likely, and sizes next to a power of two are frequent. */
export function randomSize(random: Random, maxBytes: number): number {
  const power = 2 ** random.integer(32 - Math.clz32(maxBytes | 1));
  const size = random.integer(2) === 0 ? power - 1 + random.integer(3) : power + random.integer(power);
  return Math.max(1, Math.min(maxBytes, size));
}

export function split(random: Random, bytes: Buffer, maxBytes = 2 * bytes.length): Buffer[] {
  const largest = Math.min(maxBytes, Math.max(randomSize(random, maxBytes), bytes.length >> 6));
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length;) {
    const size = random.integer(2) === 0 ? largest : randomSize(random, largest);
    pieces.push(bytes.subarray(at, at + size));
    at += size;
  }
  return pieces;
}

/** Every upload has a hash, a checksum or signatures, so no server may accept other data. */
export function randomUpload(random: Random, maxBytes: number) {
  const size = random.integer(4) === 0 ? random.integer(maxBytes) : randomSize(random, maxBytes) - 1;
  const data = Buffer.alloc(size, random.bytes(4099));
  for (let count = 0; count < 8 && size > 0; count++) data.write(pick(random, lookalikes), random.integer(size));
  const modes = [sha256Hex(data), signedMode, `${signedMode}-TRAILER`, 'STREAMING-UNSIGNED-PAYLOAD-TRAILER'];
  const payload = pick(random, modes);
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(data));
  const trailer = payload.endsWith('TRAILER') ? ([checksumName, checksum.toString('base64')] as const) : undefined;
  const own: [string, string][] = [['host', 'test']];
  if (payload.startsWith('STREAMING')) own.push(['x-amz-decoded-content-length', String(size)]);
  if (trailer !== undefined) own.push(['x-amz-trailer', checksumName]);
  const request = { method: 'PUT', target: '/bucket/key', headers: own, payload, amzDate: amzDate(Date.now()) };
  const { seed, headers: signed } = sign(testKey, request);
  const hasSignedChunks = payload.startsWith(signedMode);
  let encoded: Buffer = data;
  if (hasSignedChunks) encoded = signedChunks(seed, split(random, data), trailer);
  else if (trailer !== undefined) encoded = unsignedChunks(split(random, data), trailer);
  const damaged = pick(random, ['inner', 'outer', undefined, undefined]);
  if (damaged === 'inner') encoded = damage(random, encoded);
  const isChunked = random.integer(3) > 0;
  const headers = [...signed, isChunked ? ['transfer-encoding', 'chunked'] : ['content-length', `${encoded.length}`]];
  const framed = isChunked ? httpChunks(random, encoded) : encoded;
  const head = Buffer.from(`PUT /bucket/key HTTP/1.1\r\n${headers.map((it) => `${it.join(': ')}\r\n`).join('')}\r\n`);
  const next = Buffer.from('GET /bucket/next HTTP/1.1\r\nhost: test\r\n\r\n');
  const wire = Buffer.concat([head, damaged === 'outer' ? damage(random, framed) : framed, next]);
  return { data, payload, seed, headers, isIntact: damaged === undefined, wire };
}

function httpChunks(random: Random, bytes: Buffer): Buffer {
  const chunks = split(random, bytes).flatMap((chunk) => {
    const extension = pick(random, ['', '', '', ';a=b', `;${'x'.repeat(1 + random.integer(600))}`]);
    const line = `${'0'.repeat(random.integer(3))}${chunk.length.toString(16)}${extension}\r\n`;
    return [Buffer.from(line), chunk, Buffer.from('\r\n')];
  });
  return Buffer.concat([...chunks, Buffer.from(pick(random, ['0\r\n\r\n', '0\r\nx-ignored: 1\r\n\r\n']))]);
}

/** Inserts, removes or replaces bytes, usually next to the end of a line. */
function damage(random: Random, bytes: Buffer): Buffer {
  const anywhere = random.integer(bytes.length + 1);
  const nearLineEnd = Math.max(0, bytes.indexOf('\r\n', anywhere) - 4 + random.integer(12));
  const at = random.integer(4) === 0 ? anywhere : nearLineEnd;
  const added = Buffer.from(pick(random, ['', pick(random, lookalikes), String.fromCharCode(random.integer(128))]));
  const removed = pick(random, [0, 1, 1, 2, randomSize(random, bytes.length)]);
  return Buffer.concat([bytes.subarray(0, at), added, bytes.subarray(at + removed)]);
}

/** The body is undefined if it is malformed or incomplete. */
export async function parseWithNode(wire: Buffer): Promise<{ body?: Buffer; nextTarget?: string | undefined }> {
  const requests: IncomingMessage[] = [];
  const socket = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  createServer({ requireHostHeader: false }, (request) => requests.push(request))
    .on('clientError', () => undefined)
    .emit('connection', socket);
  socket.push(wire);
  await nextIteration();
  const [first, next] = requests;
  const parsed = first?.complete ? { body: Buffer.concat(await first.toArray()), nextTarget: next?.url } : {};
  socket.destroy();
  return parsed;
}
