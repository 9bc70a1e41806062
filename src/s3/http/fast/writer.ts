/** Writes responses to a raw socket, with as few system calls as possible. */
import { readSync, writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { assert } from '../../../base/assert.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import { type FileSpan, type Libc, linuxErrors } from '../../../base/libc.ts';
import { http } from '../../../base/node-http.ts';
import type { ReplyHead } from '../transport.ts';

type Framing = {
  /** Whether the body is chunked because its length is unknown. */
  readonly isChunked: boolean;
  readonly isLast: boolean;
  readonly keepAliveTimeoutMs: number;
};

/** Characters that RFC 9110, section 5.5, does not allow in a header value. */
const unsafe = /[^\t\x20-\x7e\x80-\xff]/;

/** Formats the status line and headers. Rejects characters that could split a response into two. */
export function formatReplyHead({ status, headers }: ReplyHead, framing: Framing): string {
  let text = `HTTP/1.1 ${status} ${http.STATUS_CODES[status] ?? ''}\r\n`;
  for (const name in headers) {
    const value = headers[name] as string;
    if (unsafe.test(value)) throw new CopysetError('bug', `the header ${name} contains an invalid character`);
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
/** Space for the head; a larger one is written separately. */
const headBytes = 16 * 1024;

const nothing = new Uint8Array(0);

/** A buffer that all connections of a server use in turn. */
export class WriteBuffer {
  #bytes = Buffer.allocUnsafeSlow(smallBytes + headBytes);

  /** Joins head and body; undefined if they are too large for the buffer. */
  join(head: string, body: Uint8Array): Buffer | undefined {
    const total = head.length + body.byteLength;
    if (total > this.#bytes.byteLength) return undefined;
    this.#bytes.write(head, 0, 'latin1');
    this.#bytes.set(body, head.length);
    return this.#bytes.subarray(0, total);
  }

  /** Replaces the buffer, because the kernel still needs the old one. */
  leave(): void {
    this.#bytes = Buffer.allocUnsafeSlow(smallBytes + headBytes);
  }
}

/**
 * Joins a head and a small body in one buffer. Usually the kernel accepts everything immediately and no promise is
 * needed.
 */
export class Writer {
  readonly #socket: Socket;
  readonly #buffer: WriteBuffer;
  readonly #handle: SocketHandle | undefined;

  /** With `handle`, small responses bypass the stream of the socket. */
  constructor(socket: Socket, buffer: WriteBuffer, handle?: SocketHandle) {
    this.#handle = handle;
    this.#socket = socket;
    this.#buffer = buffer;
  }

  /** Undefined if the kernel has accepted everything. The promise settles when it has, or when the socket closes. */
  write(head: string, body: Uint8Array): Promise<void> | undefined {
    const joined = body.byteLength <= smallBytes ? this.#buffer.join(head, body) : undefined;
    if (joined === undefined) return this.#writeBoth(Buffer.from(head, 'latin1'), body);
    const sent = this.#writeDirectly(joined);
    if (sent > 0 && sent === joined.byteLength) return undefined;
    const pending = this.#write(joined.subarray(sent));
    if (pending !== undefined) this.#buffer.leave();
    return pending;
  }

  /** Returns the number of bytes that the kernel accepted. */
  #writeDirectly(bytes: Buffer): number {
    if (this.#handle === undefined || !this.#socket.writable || this.#socket.writableLength > 0) return 0;
    try {
      return writeSync(this.#handle.fd, bytes);
    } catch {
      return 0; // the socket is full or broken; its stream waits or reports the error
    }
  }

  #writeBoth(head: Buffer, body: Uint8Array): Promise<void> | undefined {
    if (head.byteLength === 0) return this.#write(body);
    this.#socket.cork();
    this.#socket.write(head);
    this.#socket.write(body);
    this.#socket.uncork();
    return this.#settled();
  }

  #write(bytes: Uint8Array): Promise<void> | undefined {
    this.#socket.write(bytes);
    return this.#settled();
  }

  /** The callback of an empty write tells when all earlier writes are complete. */
  #settled(): Promise<void> | undefined {
    if (this.#socket.writableLength === 0 && !this.#socket.destroyed) return undefined;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#socket.write(nothing, (cause) => {
      if (cause) reject(new CopysetError('request.aborted', 'the client disconnected', { cause }));
      else resolve();
    });
    return promise;
  }
}

/** Waits for a pending write. `bytes` is the amount that the client may have to receive first. */
type Taken = (pending: Promise<void>, bytes: number) => Promise<void>;

/** Maximum size of one call. Before it, the range is checked to be in the page cache. */
const callBytes = 2 ** 20;
/** After this many bytes, other connections get a turn. */
const turnBytes = 8 * 2 ** 20;
/** From this size on, the socket is corked, so that only full segments are sent. This costs two more calls. */
const corkBytes = 2 ** 20;
/** Size of the ordinary write if the socket is full. */
const probeBytes = 16 * 1024;

type Sending = { readonly span: FileSpan; readonly taken: Taken; readonly isCorked: boolean };

type FileSenderParts = {
  readonly libc: Libc;
  readonly socket: Socket;
  readonly handle: SocketHandle;
  readonly writer: Writer;
};

/**
 * Sends files with `sendfile`, so that their data does not pass through this process. The system calls never block. If
 * the socket is full, the next few bytes are sent with an ordinary write, whose callback tells when there is space
 * again.
 */
export class FileSender {
  readonly #parts: FileSenderParts;

  constructor(parts: FileSenderParts) {
    this.#parts = parts;
  }

  /**
   * Sends the head and then the file range, after all earlier writes. Returns the number of bytes sent from the file.
   * It is smaller than requested if the next bytes are not in the page cache, because reading them would block. Returns
   * without a promise if one call sends everything.
   */
  send(head: string, span: FileSpan, taken: Taken): Awaitable<number> {
    const sending = { span, taken, isCorked: span.bytes >= corkBytes };
    if (this.#parts.socket.writableLength > 0) return this.#sendBehind(head, sending);
    const rest = this.#begin(head, sending);
    if (rest.byteLength > 0) return this.#sendAll(rest, sending, 0);
    const done = this.#sendOnce(span);
    if (done < span.bytes) return this.#sendAll(rest, sending, done);
    this.#end(sending);
    return done;
  }

  async #sendBehind(head: string, sending: Sending): Promise<number> {
    await this.#written(nothing, sending.taken);
    return await this.#sendAll(this.#begin(head, sending), sending, 0);
  }

  /** Returns the part of the head that was not sent. */
  #begin(head: string, { isCorked }: Sending): Uint8Array {
    const { libc } = this.#parts;
    if (isCorked) libc.cork(this.#descriptor(), true);
    if (head === '') return nothing;
    const bytes = Buffer.from(head, 'latin1');
    const sent = libc.sendMore(this.#descriptor(), bytes);
    if (sent < 0 && sent !== linuxErrors.again) throw failed('send', sent);
    return bytes.subarray(Math.max(sent, 0));
  }

  #end({ isCorked }: Sending): void {
    if (isCorked) this.#parts.libc.cork(this.#descriptor(), false);
  }

  #sendOnce(span: FileSpan): number {
    const first = span.bytes <= callBytes ? span : { ...span, bytes: callBytes };
    return this.#parts.libc.isResident(first) ? (this.#sendfile(first) ?? 0) : 0;
  }

  /** `before` is the number of bytes of the file that have been sent. */
  async #sendAll(head: Uint8Array, sending: Sending, before: number): Promise<number> {
    const { span, taken } = sending;
    await this.#written(head, taken);
    let done = before;
    let sinceWait = before;
    while (done < span.bytes) {
      const rest = { ...span, position: span.position + done, bytes: Math.min(span.bytes - done, callBytes) };
      if (!this.#parts.libc.isResident(rest)) break;
      const sent = this.#sendfile(rest);
      done += sent ?? (await this.#sendSome(rest, (pending, bytes) => taken(pending, sinceWait + bytes)));
      sinceWait = sent === undefined ? 0 : sinceWait + sent;
      if (sinceWait >= turnBytes) sinceWait = await this.#yield();
    }
    this.#end(sending);
    return done;
  }

  /** Undefined if the socket is full. */
  #sendfile(rest: FileSpan): number | undefined {
    const { libc } = this.#parts;
    const sent = libc.sendfile(this.#descriptor(), rest);
    if (sent > 0) return sent;
    if (sent === linuxErrors.again) return undefined;
    if (sent === 0) throw endedEarly();
    throw failed('sendfile', sent);
  }

  /** Resolves when the socket has space again. */
  async #sendSome({ fd, position, bytes }: FileSpan, taken: Taken): Promise<number> {
    const some = Buffer.allocUnsafe(Math.min(bytes, probeBytes));
    const read = readSync(fd, some, 0, some.byteLength, position);
    if (read === 0) throw endedEarly();
    await this.#written(some.subarray(0, read), taken);
    return read;
  }

  /** Resolves when the queue of the socket is empty. */
  async #written(bytes: Uint8Array, taken: Taken): Promise<void> {
    const { writer, socket } = this.#parts;
    if (bytes.byteLength === 0 && socket.writableLength === 0) return;
    const pending = writer.write('', bytes);
    if (pending !== undefined) await taken(pending, bytes.byteLength);
  }

  /** Restarts the socket's idle timeout, because the socket does not notice these writes. */
  async #yield(): Promise<0> {
    const { socket } = this.#parts;
    socket.setTimeout(socket.timeout ?? 0);
    await nextTurn();
    return 0;
  }

  /** A closed descriptor may already belong to another file, so it is never used. */
  #descriptor(): number {
    const { socket, handle } = this.#parts;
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

/** The native handle of a net.Socket. */
export type SocketHandle = { readonly fd: number };

/**
 * Takes the handle from a socket that was accepted with `pauseOnConnect`, which cannot be used any more, for a socket
 * of our own: only one that is created with `onread` reads into memory that we provide. `_handle` and the option
 * `handle` are undocumented; connection.test.ts tests everything that is used of them.
 */
export function takeHandle(accepted: Socket): SocketHandle {
  const holder = accepted as unknown as { _handle: SocketHandle | null };
  const handle = holder._handle;
  assert(handle !== null, 'a socket has a handle when it is accepted');
  holder._handle = null;
  accepted.destroy();
  return handle;
}
