/** An S3 client that frames its bodies as real clients do, and that can stall or reset in the middle of one. */
import { once } from 'node:events';
import { Agent, type ClientRequest, type ClientRequestArgs, type IncomingMessage, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { setTimeout as wait } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { crc32 } from 'node:zlib';
import { KiB, MiB } from '../../../src/base/units.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { type HeaderList, sha256Hex, sign, signedChunks, unsignedChunks } from '../../support/s3-signer.ts';
import { testCertificate } from '../../support/test-certificate.ts';

/** boto3 sends HTTP chunks around unsigned `aws-chunked`, and a CRC32 as the trailer. */
export const framings = ['boto3', 'signed chunks', 'signed', 'unsigned'] as const;

/** After `atBytes` of the request's body, or else of the response's, the client stalls and then perhaps resets. */
export type Mishap = {
  readonly atBytes: number;
  readonly stallMs: number;
  readonly resets: boolean;
  readonly onStrike: () => void;
};

export type Call = {
  readonly endpoint: string;
  readonly key: AccessKey;
  readonly method: string;
  readonly target: string;
  readonly headers?: HeaderList;
  readonly body?: Buffer;
  readonly framing?: (typeof framings)[number];
  readonly mishap?: Mishap | undefined;
  /** Gets every byte of a successful response as it arrives, even if the response breaks off later. */
  readonly onBytes?: (bytes: Buffer) => void;
};

export type Answer = { readonly status: number; readonly etag: string; readonly text: string };

/** The server's own time limits are shorter. */
const hungAfterMs = 120_000;
const connectionErrors = ['ECONNRESET', 'ECONNREFUSED', 'EPIPE', 'ECANCELED'];

/** The agent makes its own TLS connections, because only the TCP socket below one can send a reset. */
export class SoakClient extends Agent {
  readonly #hasTls: boolean;
  readonly #below = new WeakMap<object, Socket>();

  constructor({ hasTls }: { readonly hasTls: boolean }) {
    super({ keepAlive: true });
    this.#hasTls = hasTls;
  }

  override createConnection({ port }: ClientRequestArgs): Socket {
    const socket = connect({ host: '127.0.0.1', port: Number(port), noDelay: true });
    const top = this.#hasTls ? connectTls({ socket, ca: testCertificate.cert, servername: 'localhost' }) : socket;
    this.#below.set(top, socket);
    // A write can fail after its request has ended.
    return top.on('error', () => undefined);
  }

  /** Resolves with undefined if the connection breaks. Rejects if the server hangs, or violates HTTP or TLS. */
  async send(call: Call): Promise<Answer | undefined> {
    const { method, target: path, endpoint, mishap } = call;
    const { headers, wire } = frame(call);
    const signal = AbortSignal.timeout(hungAfterMs);
    const asking = request({ agent: this, port: new URL(endpoint).port, method, path, headers, signal });
    asking.on('error', () => undefined);
    try {
      const writing = this.#write(asking, wire, call.body && mishap);
      return (await Promise.all([this.#read(asking, call), writing]))[0];
    } catch (cause) {
      asking.destroy();
      if (!signal.aborted && connectionErrors.includes((cause as NodeJS.ErrnoException).code ?? '')) return undefined;
      throw new Error(`${method} ${endpoint}${path} ${signal.aborted ? 'hangs' : 'fails'}`, { cause });
    }
  }

  async #write(asking: ClientRequest, wire: Buffer, mishap: Mishap | undefined): Promise<void> {
    if (mishap !== undefined) {
      const error = await new Promise((resolve) => {
        asking.once('close', resolve).write(wire.subarray(0, mishap.atBytes), resolve);
      });
      if (!error) await this.#strike(asking, mishap);
    }
    for (const piece of cut(wire.subarray(mishap?.atBytes), MiB)) asking.write(piece);
    asking.end();
  }

  async #read(asking: ClientRequest, { body, mishap, onBytes }: Call): Promise<Answer> {
    const [response] = (await once(asking, 'response')) as [IncomingMessage];
    const { statusCode: status = 0, headers } = response;
    let pending = body === undefined && status < 300 ? mishap : undefined;
    let [text, receivedBytes] = ['', 0];
    const take = (bytes: Buffer) => {
      if (status < 300 && onBytes !== undefined) onBytes(bytes);
      else text += bytes.toString();
      receivedBytes += bytes.byteLength;
    };
    try {
      for await (const bytes of response) {
        take(bytes);
        if (pending === undefined || receivedBytes < pending.atBytes || response.complete) continue;
        await this.#strike(asking, pending);
        pending = undefined;
      }
    } finally {
      // The iterator drops what a broken response has buffered.
      for (const bytes of (response as unknown as { readableBuffer: (Buffer | null)[] }).readableBuffer)
        if (bytes !== null) take(bytes);
    }
    return { status, etag: headers.etag ?? '', text };
  }

  async #strike(asking: ClientRequest, { stallMs, resets, onStrike }: Mishap): Promise<void> {
    if (asking.destroyed) return;
    onStrike();
    await wait(stallMs);
    const socket = this.#below.get(asking.socket ?? asking);
    if (!resets || asking.destroyed) return;
    if (socket?.readyState === 'open') socket.resetAndDestroy();
    asking.socket?.destroy();
  }
}

function frame({ endpoint, key, method, target, headers = [], body = Buffer.alloc(0), framing = 'signed' }: Call) {
  const amzDate = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
  const signed = (payload: string, ...more: HeaderList) =>
    sign(key, { method, target, amzDate, payload, headers: [['host', new URL(endpoint).host], ...headers, ...more] });
  const withLength = (list: HeaderList, wire: Buffer) => ({
    headers: { ...Object.fromEntries(list), 'content-length': wire.byteLength },
    wire,
  });
  if (framing === 'signed') return withLength(signed(sha256Hex(body)).headers, body);
  if (framing === 'unsigned') return withLength(signed('UNSIGNED-PAYLOAD').headers, body);
  const chunked = Object.entries({
    'content-encoding': 'aws-chunked',
    'x-amz-decoded-content-length': `${body.byteLength}`,
  });
  if (framing === 'signed chunks') {
    const { headers: list, seed } = signed('STREAMING-AWS4-HMAC-SHA256-PAYLOAD', ...chunked);
    // With this odd size, chunks straddle the ends of blocks.
    return withLength(list, signedChunks(seed, cut(body, 130 * KiB + 1)));
  }
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(body));
  const trailer = ['x-amz-checksum-crc32', checksum.toString('base64')] as const;
  const { headers: list } = signed('STREAMING-UNSIGNED-PAYLOAD-TRAILER', ...chunked, ['x-amz-trailer', trailer[0]]);
  return { headers: Object.fromEntries(list), wire: unsignedChunks(cut(body, MiB), trailer) };
}

export function cut(bytes: Buffer, pieceBytes: number): Buffer[] {
  const length = Math.ceil(bytes.byteLength / pieceBytes);
  return Array.from({ length }, (_, at) => bytes.subarray(at * pieceBytes, (at + 1) * pieceBytes));
}
