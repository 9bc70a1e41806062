/** Writes responses to a raw socket, with as few system calls as possible. */

import { readSync, writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Awaitable } from '../../../../base/async/promises.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { isHeaderName, isHeaderValue } from '../../../../base/net/header-syntax.ts';
import { http } from '../../../../base/net/node-http.ts';
import type { SocketHandle } from '../../../../base/node-internals/socket-handle.ts';
import { type FileSpan, type Libc, linuxErrors } from '../../../../base/os/libc.ts';
import { writeAndWait } from '../../../../base/streams/write-and-wait.ts';
import type { ReplyHead } from '../transport.ts';

type Framing = {
  /** Whether the body is chunked because its length is unknown. */
  readonly isChunked: boolean;
  readonly isLast: boolean;
  readonly keepAliveTimeoutMs: number;
};

/** Formats the status line and headers. Rejects characters that could split a response into two. */
export function formatReplyHead({ status, headers }: ReplyHead, framing: Framing): string {
  let text = `HTTP/1.1 ${status} ${http.STATUS_CODES[status] ?? ''}\r\n`;
  for (const name in headers) {
    const value = headers[name] as string;
    if (!isHeaderName(name) || !isHeaderValue(value))
      throw new CopysetError('bug', `the header ${JSON.stringify(name)} contains an invalid character`);
    if (name !== 'connection') text += `${name}: ${value}\r\n`;
  }
  if (framing.isChunked) text += 'transfer-encoding: chunked\r\n';
  return `${text}${persistence(framing)}\r\n`;
}

function persistence({ isLast, keepAliveTimeoutMs }: Framing): string {
  if (isLast) return 'connection: close\r\n';
  return `connection: keep-alive\r\nkeep-alive: timeout=${Math.floor(keepAliveTimeoutMs / 1000)}\r\n`;
}

/** Bodies up to this size are copied into the same buffer as their head. */
export const smallBytes = 64 * 1024;
/** The space that the write buffer has for a response head. A head that does not fit is written separately. */
const headBytes = 16 * 1024;

const nothing = new Uint8Array(0);

/** A buffer that all connections of a server use, one at a time. */
export class WriteBuffer {
  #bytes = Buffer.allocUnsafeSlow(smallBytes + headBytes);

  /** Copies the head and the body into the buffer. Returns undefined if they do not fit. */
  join(head: string, body: Uint8Array): Buffer | undefined {
    const total = head.length + body.byteLength;
    if (total > this.#bytes.byteLength) return undefined;
    this.#bytes.write(head, 0, 'latin1');
    this.#bytes.set(body, head.length);
    return this.#bytes.subarray(0, total);
  }

  /** Allocates a new buffer. Call this when a pending write still needs the contents of the old buffer. */
  replace(): void {
    this.#bytes = Buffer.allocUnsafeSlow(smallBytes + headBytes);
  }
}

export type ReplyWriter = {
  /**
   * Writes a head and a body. Returns undefined if the kernel accepted everything immediately. Otherwise, returns a
   * promise that settles when the write is complete or the socket closes.
   */
  write(head: string, body: Uint8Array): Promise<void> | undefined;
};

/**
 * Writes to a plain socket, and joins a head and a small body into a single write. Usually the kernel accepts
 * everything immediately, so no promise is needed.
 */
export class Writer implements ReplyWriter {
  readonly #socket: Socket;
  readonly #buffer: WriteBuffer;
  readonly #handle: SocketHandle | undefined;

  /**
   * If `handle` is given, small responses are written directly to the file descriptor and bypass the socket's stream.
   */
  constructor(socket: Socket, buffer: WriteBuffer, handle?: SocketHandle) {
    this.#handle = handle;
    this.#socket = socket;
    this.#buffer = buffer;
  }

  write(head: string, body: Uint8Array): Promise<void> | undefined {
    const joined = body.byteLength <= smallBytes ? this.#buffer.join(head, body) : undefined;
    if (joined === undefined) return this.#writeBoth(Buffer.from(head, 'latin1'), body);
    const sent = this.#writeDirectly(joined);
    if (sent > 0 && sent === joined.byteLength) return undefined;
    const pending = this.#write(joined.subarray(sent));
    if (pending !== undefined) this.#buffer.replace();
    return pending;
  }

  /** Returns the number of bytes that the kernel accepted. */
  #writeDirectly(bytes: Buffer): number {
    if (this.#handle === undefined || !this.#socket.writable || this.#socket.writableLength > 0) return 0;
    try {
      return writeSync(this.#handle.fd, bytes);
    } catch {
      // The socket is full or broken. The caller then uses the stream, which waits or reports the error.
      return 0;
    }
  }

  #writeBoth(head: Buffer, body: Uint8Array): Promise<void> | undefined {
    if (head.byteLength === 0) return this.#write(body);
    this.#socket.cork();
    this.#socket.write(head);
    this.#socket.write(body);
    this.#socket.uncork();
    return this.#awaitWrites();
  }

  #write(bytes: Uint8Array): Promise<void> | undefined {
    this.#socket.write(bytes);
    return this.#awaitWrites();
  }

  /** Waits for all earlier writes by queuing an empty write behind them. Returns undefined if no write is pending. */
  #awaitWrites(): Promise<void> | undefined {
    if (this.#socket.writableLength === 0 && !this.#socket.destroyed) return undefined;
    return writeAndWait(this.#socket, nothing);
  }
}

/** A large body is written in slices, because Node holds the ciphertext of a whole write in memory. */
const tlsSliceBytes = 256 * 1024;

/** Writes to a TLS socket. Its writes never complete immediately, so it cannot use the shared `WriteBuffer`. */
export class TlsWriter implements ReplyWriter {
  readonly #socket: Socket;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  write(head: string, body: Uint8Array): Promise<void> {
    if (body.byteLength > smallBytes) return this.#writeSlices(head, body);
    const joined = Buffer.allocUnsafe(head.length + body.byteLength);
    joined.write(head, 0, 'latin1');
    joined.set(body, head.length);
    return writeAndWait(this.#socket, joined);
  }

  async #writeSlices(head: string, body: Uint8Array): Promise<void> {
    if (head !== '') await this.write(head, nothing);
    for (let at = 0; at < body.byteLength; at += tlsSliceBytes)
      await writeAndWait(this.#socket, body.subarray(at, at + tlsSliceBytes));
  }
}

/** Waits for a pending write. `bytes` is how much the client may have to read before the write can complete. */
type AwaitWrite = (pending: Promise<void>, bytes: number) => Promise<void>;

/** The maximum size of one `sendfile` call. Each call is preceded by a check that its range is in the page cache. */
const callBytes = 2 ** 20;
/**
 * After sending this many bytes without waiting, the sender yields to the event loop so that other connections run.
 */
const bytesPerIteration = 8 * 2 ** 20;
/**
 * For ranges of at least this size, the socket is corked so that it sends only full TCP segments. Corking costs two
 * more system calls.
 */
const corkBytes = 2 ** 20;
/** The number of bytes that are sent with an ordinary write when the socket is full. */
const probeBytes = 16 * 1024;

type FileTransfer = { readonly span: FileSpan; readonly awaitWrite: AwaitWrite; readonly isCorked: boolean };

type FileSenderDependencies = {
  readonly libc: Libc;
  readonly socket: Socket;
  readonly handle: SocketHandle;
  readonly writer: Writer;
};

/**
 * Sends files with `sendfile`, so that their data does not pass through this process. The system calls never block. If
 * the socket is full, the next few bytes are sent with an ordinary write, whose callback signals that the socket has
 * space again.
 */
export class FileSender {
  readonly #deps: FileSenderDependencies;

  constructor(deps: FileSenderDependencies) {
    this.#deps = deps;
  }

  /**
   * Sends the head and then the file range, after all earlier writes. Returns the number of bytes sent from the file.
   * Sending stops early at bytes that are not in the page cache, because reading them would block. The result is
   * not a promise if a single call sends everything.
   */
  send(head: string, span: FileSpan, awaitWrite: AwaitWrite): Awaitable<number> {
    const transfer = { span, awaitWrite, isCorked: span.bytes >= corkBytes };
    if (this.#deps.socket.writableLength > 0) return this.#sendBehind(head, transfer);
    const rest = this.#begin(head, transfer);
    if (rest.byteLength > 0) return this.#sendAll(rest, transfer, 0);
    const done = this.#sendOnce(span);
    if (done < span.bytes) return this.#sendAll(rest, transfer, done);
    this.#end(transfer);
    return done;
  }

  async #sendBehind(head: string, transfer: FileTransfer): Promise<number> {
    await this.#writeAndDrain(nothing, transfer.awaitWrite);
    return await this.#sendAll(this.#begin(head, transfer), transfer, 0);
  }

  /** Corks the socket if necessary and sends the head. Returns the part of the head that the kernel did not accept. */
  #begin(head: string, { isCorked }: FileTransfer): Uint8Array {
    const { libc } = this.#deps;
    if (isCorked) libc.cork(this.#descriptor(), true);
    if (head === '') return nothing;
    const bytes = Buffer.from(head, 'latin1');
    const sent = libc.sendMore(this.#descriptor(), bytes);
    if (sent < 0 && sent !== linuxErrors.again) throw failed('send', sent);
    return bytes.subarray(Math.max(sent, 0));
  }

  #end({ isCorked }: FileTransfer): void {
    if (isCorked) this.#deps.libc.cork(this.#descriptor(), false);
  }

  #sendOnce(span: FileSpan): number {
    const first = span.bytes <= callBytes ? span : { ...span, bytes: callBytes };
    return this.#deps.libc.isResident(first) ? (this.#sendfile(first) ?? 0) : 0;
  }

  /** Sends the rest of the head and of the file range. `before` is the number of file bytes that were already sent. */
  async #sendAll(head: Uint8Array, transfer: FileTransfer, before: number): Promise<number> {
    const { span, awaitWrite } = transfer;
    await this.#writeAndDrain(head, awaitWrite);
    let done = before;
    let sinceWait = before;
    while (done < span.bytes) {
      const rest = { ...span, position: span.position + done, bytes: Math.min(span.bytes - done, callBytes) };
      if (!this.#deps.libc.isResident(rest)) break;
      const sent = this.#sendfile(rest);
      done += sent ?? (await this.#sendSome(rest, (pending, bytes) => awaitWrite(pending, sinceWait + bytes)));
      sinceWait = sent === undefined ? 0 : sinceWait + sent;
      if (sinceWait >= bytesPerIteration) sinceWait = await this.#yield();
    }
    this.#end(transfer);
    return done;
  }

  /** Calls `sendfile` once. Returns the number of bytes sent, or undefined if the socket is full. */
  #sendfile(rest: FileSpan): number | undefined {
    const { libc } = this.#deps;
    const sent = libc.sendfile(this.#descriptor(), rest);
    if (sent > 0) return sent;
    if (sent === linuxErrors.again) return undefined;
    if (sent === 0) throw endedEarly();
    throw failed('sendfile', sent);
  }

  /** Sends a few bytes of the file with an ordinary write, which completes when the socket has space again. */
  async #sendSome({ fd, position, bytes }: FileSpan, awaitWrite: AwaitWrite): Promise<number> {
    const some = Buffer.allocUnsafe(Math.min(bytes, probeBytes));
    const read = readSync(fd, some, 0, some.byteLength, position);
    if (read === 0) throw endedEarly();
    await this.#writeAndDrain(some.subarray(0, read), awaitWrite);
    return read;
  }

  /** Writes `bytes` and waits until the socket's write queue is empty. */
  async #writeAndDrain(bytes: Uint8Array, awaitWrite: AwaitWrite): Promise<void> {
    const { writer, socket } = this.#deps;
    if (bytes.byteLength === 0 && socket.writableLength === 0) return;
    const pending = writer.write('', bytes);
    if (pending !== undefined) await awaitWrite(pending, bytes.byteLength);
  }

  /** Yields to the event loop. Also restarts the idle timeout, because the socket does not notice `sendfile` calls. */
  async #yield(): Promise<0> {
    const { socket } = this.#deps;
    socket.setTimeout(socket.timeout ?? 0);
    await nextIteration();
    return 0;
  }

  /** Returns the socket's file descriptor. Throws if the socket is closed, because the number may have been reused. */
  #descriptor(): number {
    const { socket, handle } = this.#deps;
    if (socket.destroyed) throw new CopysetError('request.aborted', 'the client disconnected');
    return handle.fd;
  }
}

function failed(call: string, result: number): CopysetError {
  return new CopysetError('request.aborted', `the client disconnected (${call}: errno ${-result})`);
}

function endedEarly(): CopysetError {
  return new CopysetError('disk.io', 'the file is shorter than the range to send');
}
