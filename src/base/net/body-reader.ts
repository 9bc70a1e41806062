/**
 * Reads response bodies directly into their destination buffers. undici allocates and copies every 64 KiB, which
 * costs more CPU time than all other work for a large object.
 *
 * This reader handles only successful responses that have a Content-Length. For everything else `read` returns
 * undefined, and the caller repeats the request with undici, which reports errors.
 */

import { connect, type Socket } from 'node:net';
import type { CallOptions } from '../async/abort.ts';
import { copyInto } from '../bytes.ts';
import { give } from '../memory/block-memory.ts';
import { descriptorOf } from '../node-internals/socket-handle.ts';
import { findLibc } from '../os/libc.ts';
import { isHeaderName, isHeaderValue } from './header-syntax.ts';

export type BodyRequest = CallOptions & {
  readonly host: string;
  readonly port: number;
  readonly target: string;
  readonly headers: readonly (readonly [string, string])[];
  /** The first byte of the requested range; undefined for the whole object. */
  readonly from: number | undefined;
  /** Returns the memory for a body of this size; undefined if it is too large. A failed read gives it back. */
  readonly take: (bytes: number) => Uint8Array | undefined;
};

const maxHeadBytes = 16 * 1024;
const headEnd = '\r\n\r\n';

export class BodyReader {
  readonly #stallTimeoutMs: number;
  readonly #idle = new Set<Connection>();

  constructor(stallTimeoutMs: number) {
    this.#stallTimeoutMs = stallTimeoutMs;
  }

  async read(request: BodyRequest): Promise<Uint8Array | undefined> {
    const { host, port, signal } = request;
    if (signal?.aborted || !isWellFormed(request)) return undefined;
    const connection = this.#takeIdle(host, port) ?? new Connection(host, port, this.#stallTimeoutMs);
    const end = () => connection.end();
    signal?.addEventListener('abort', end);
    const body = await connection.read(request);
    signal?.removeEventListener('abort', end);
    if (connection.isOpen) this.#idle.add(connection);
    return body;
  }

  close(): void {
    for (const connection of this.#idle) connection.end();
  }

  #takeIdle(host: string, port: number): Connection | undefined {
    for (const connection of this.#idle) {
      if (connection.isOpen && (connection.host !== host || connection.port !== port)) continue;
      this.#idle.delete(connection);
      if (connection.isOpen) return connection;
    }
    return undefined;
  }
}

/** A line break in a request would make it two requests. */
function isWellFormed({ target, headers }: BodyRequest): boolean {
  return /^[!-~]+$/.test(target) && headers.every(([name, value]) => isHeaderName(name) && isHeaderValue(value));
}

/** An HTTP connection that carries one request at a time. */
class Connection {
  readonly host: string;
  readonly port: number;
  readonly #socket: Socket;
  readonly #head = Buffer.allocUnsafeSlow(maxHeadBytes);
  /** The buffer for the response body. Undefined while the status line and headers are being read. */
  #body: Uint8Array | undefined;
  /** The number of bytes received so far into `#body`, or into `#head` while there is no body yet. */
  #filled = 0;
  #request: BodyRequest | undefined;
  #isLast = false;
  #settle: (body: Uint8Array | undefined) => void = () => undefined;

  constructor(host: string, port: number, stallTimeoutMs: number) {
    this.host = host;
    this.port = port;
    const onread = { buffer: () => this.#freeSpace(), callback: (bytes: number) => this.#receive(bytes) };
    this.#socket = connect({ host, port, noDelay: true, onread });
    this.#socket.setTimeout(stallTimeoutMs, () => this.end());
    // Errors need no handling here, because a `close` event follows each one.
    this.#socket.on('error', () => undefined);
    this.#socket.on('end', () => this.end());
    this.#socket.on('close', () => {
      if (this.#body !== undefined) give(this.#body);
      this.#settle(undefined);
    });
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  end(): void {
    this.#socket.destroy();
  }

  read(request: BodyRequest): Promise<Uint8Array | undefined> {
    const { promise, resolve } = Promise.withResolvers<Uint8Array | undefined>();
    this.#settle = resolve;
    this.#request = request;
    const lines = request.headers.map(([name, value]) => `${name}: ${value}`);
    this.#socket.ref().write([`GET ${request.target} HTTP/1.1`, ...lines, '\r\n'].join('\r\n'), 'latin1');
    return promise;
  }

  /**
   * Returns the memory for the next bytes. Node 26.15 asks whether its `buffer` is detached, and that question throws
   * if threads share the memory. So the view names another buffer, which does not change where the kernel writes.
   */
  #freeSpace(): Uint8Array {
    const view = (this.#body ?? this.#head).subarray(this.#filled);
    return Object.defineProperty(view, 'buffer', { value: this.#head.buffer });
  }

  /** Returns whether to continue reading. */
  #receive(bytes: number): boolean {
    this.#filled += bytes;
    const isInHead = this.#body === undefined;
    if (isInHead && !this.#readHead()) this.end();
    else if (this.#body !== undefined && this.#filled === this.#body.byteLength) this.#finish(this.#body);
    else if (isInHead) this.#acknowledge();
    return this.isOpen;
  }

  /**
   * Sends a TCP acknowledgment at once, which Linux would otherwise delay by 40 ms. Some servers, such as Ceph's S3
   * gateway, send the body of a small response only after its headers were acknowledged.
   */
  #acknowledge(): void {
    const fd = descriptorOf(this.#socket);
    if (fd >= 0) findLibc()?.acknowledge(fd);
  }

  /** Parses the headers once they are complete. Returns false if this reader cannot handle the response. */
  #readHead(): boolean {
    const endsAt = this.#head.subarray(0, this.#filled).indexOf(headEnd, 0, 'latin1');
    if (endsAt === -1) return this.#filled < maxHeadBytes;
    const { bodyBytes, isLast } = readHeaders(this.#head.toString('latin1', 0, endsAt), this.#request);
    const rest = this.#head.subarray(endsAt + headEnd.length, this.#filled);
    if (bodyBytes === undefined || rest.byteLength > bodyBytes) return false;
    this.#body = this.#request?.take(bodyBytes);
    if (this.#body !== undefined) copyInto(this.#body, rest);
    this.#filled = rest.byteLength;
    this.#isLast = isLast;
    return this.#body !== undefined;
  }

  #finish(body: Uint8Array): void {
    this.#body = undefined;
    this.#filled = 0;
    this.#request = undefined;
    this.#socket.unref();
    this.#settle(body);
    if (this.#isLast) this.end();
  }
}

/** `bodyBytes` is undefined unless the response is successful and contains exactly the requested data. */
function readHeaders(
  head: string,
  request: BodyRequest | undefined,
): { readonly bodyBytes: number | undefined; readonly isLast: boolean } {
  const [status, ...lines] = head.toLowerCase().split('\r\n');
  const headers = new Map(
    lines.map((line) => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 1).trim()]),
  );
  const isExpected =
    request?.from === undefined
      ? status?.startsWith('http/1.1 200')
      : status?.startsWith('http/1.1 206') && headers.get('content-range')?.startsWith(`bytes ${request.from}-`);
  const bytes = headers.get('content-length');
  const isReadable = isExpected && !headers.has('transfer-encoding') && /^\d{1,15}$/.test(bytes ?? '');
  return { bodyBytes: isReadable ? Number(bytes) : undefined, isLast: headers.get('connection') === 'close' };
}
