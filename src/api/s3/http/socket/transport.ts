/** A request and its response on a raw socket. All pending calls settle when the connection closes. */

import type { Socket } from 'node:net';
import { assert } from '../../../../base/assert.ts';
import { throwIfAborted } from '../../../../base/async/abort.ts';
import type { Awaitable } from '../../../../base/async/promises.ts';
import { type Clock, settlesWithin } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import type { ReadBudget } from '../../../../base/net/read-budget.ts';
import type { FileSpan } from '../../../../base/os/libc.ts';
import type { ByteSource } from '../../../../base/streams/byte-source.ts';
import type { S3Limits } from '../../limits.ts';
import { ArrivingBody } from '../arriving-body.ts';
import { ClientWait, type ReplyHead, type SideWriter, type Transport } from '../transport.ts';
import type { ParsedHead } from './request-parser.ts';
import { type FileSender, formatReplyHead, type ReplyWriter } from './writer.ts';

/** The parts of the connection that a transport uses. */
export type ConnectionContext = {
  readonly clock: Clock;
  readonly limits: S3Limits;
  readonly remoteAddress: string;
  readonly tlsVersion?: string | undefined;
  /**
   * Aborts when the connection ends during a request. All requests of a connection use the same signal, because signals
   * are expensive to create.
   */
  readonly signal: AbortSignal;
  readonly socket: Socket;
  readonly budget: ReadBudget;
  readonly writer: ReplyWriter;
  /** Sends file ranges. It is undefined if `sendfile` is not available. */
  readonly files: FileSender | undefined;
  /** Called when the transport may accept more data. */
  onReadable(): void;
  cut(reason: CopysetError): void;
};

const nothing = new Uint8Array(0);
const lastChunk = Buffer.from('0\r\n\r\n');

export class SocketTransport implements Transport {
  readonly head: ParsedHead;
  readonly remoteAddress: string;
  readonly tlsVersion: string | undefined;
  readonly clientWait: ClientWait;
  readonly sendFile: ((span: FileSpan) => Awaitable<number>) | undefined;
  readonly signal: AbortSignal;
  readonly body: ArrivingBody;
  isArriving: boolean;
  hasBegun = false;
  /** Whether the connection is closed after the response. */
  isLast = false;
  sentBytes = 0;
  readonly #connection: ConnectionContext;
  #isBroken = false;
  #proceeded = false;
  #isChunked = false;
  /** The response head, which is held back so that it can be sent together with the first bytes of the body. */
  #unsentHead = '';
  #writeEndsAtMs = Number.POSITIVE_INFINITY;
  #onArrived: (() => void) | undefined;

  constructor(head: ParsedHead, connection: ConnectionContext) {
    const { clock, limits } = connection;
    this.head = head;
    this.remoteAddress = connection.remoteAddress;
    this.tlsVersion = connection.tlsVersion;
    this.signal = connection.signal;
    this.#connection = connection;
    this.isArriving = head.hasBody;
    this.clientWait = new ClientWait(clock, limits);
    this.body = new ArrivingBody(this);
    if (!head.hasBody) this.body.end();
    const { files } = connection;
    this.sendFile = files && ((span) => this.#sendFile(files, span));
  }

  get socket(): Socket {
    return this.#connection.socket;
  }

  get budget(): ReadBudget {
    return this.#connection.budget;
  }

  get allowsInterim(): boolean {
    return this.head.minorVersion > 0;
  }

  get awaitsContinue(): boolean {
    return this.head.expectsContinue && !this.#proceeded;
  }

  /** Whether an error in the request body can still be reported with an error response. */
  get canRefuse(): boolean {
    return this.isArriving && !this.hasBegun && !this.#isBroken;
  }

  get receivedBytes(): number {
    return this.body.receivedBytes;
  }

  /** Whether the client receives the response too slowly. */
  isOverdue(nowMs: number): boolean {
    return nowMs > this.#writeEndsAtMs;
  }

  /** Called when the body is complete. */
  arrived(): void {
    this.isArriving = false;
    this.body.end();
    this.#onArrived?.();
  }

  /** Ends the body with an error. */
  failBody(reason: CopysetError): void {
    this.#isBroken = true;
    this.body.fail(reason);
    this.#onArrived?.();
  }

  interrupt(reason: CopysetError): void {
    if (this.hasBegun) this.cut();
    else this.body.fail(reason);
  }

  readBody(): ByteSource {
    if (!this.head.hasBody) this.proceed();
    return this.body;
  }

  proceed(): void {
    if (this.awaitsContinue) this.#sendContinue();
    this.#proceeded = true;
  }

  resume(): void {
    this.#connection.onReadable();
  }

  begin(head: ReplyHead): void {
    const { keepAliveTimeoutMs } = this.#connection.limits;
    const hasLength = head.status === 204 || head.status === 304 || head.headers['content-length'] !== undefined;
    this.#isChunked = !hasLength && this.head.minorVersion > 0;
    this.isLast = head.headers.connection === 'close' || !this.head.keepsAlive || !(hasLength || this.#isChunked);
    const framing = { isChunked: this.#isChunked, isLast: this.isLast, keepAliveTimeoutMs };
    this.#unsentHead = formatReplyHead(head, framing);
    this.hasBegun = true;
  }

  send(bytes: Uint8Array): Promise<void> | undefined {
    if (bytes.byteLength === 0) return undefined;
    throwIfAborted(this.signal);
    this.sentBytes += bytes.byteLength;
    const pending = this.#isChunked ? this.#writeChunk(bytes) : this.#write('', bytes);
    return pending && this.#awaitWrite(pending, bytes.byteLength);
  }

  sideWriter(): SideWriter | undefined {
    const send = (bytes: Uint8Array) => {
      this.sentBytes += bytes.byteLength;
      this.#write('', bytes)?.catch(() => undefined);
    };
    return this.allowsInterim ? { send, sendContinue: () => this.#sendContinue() } : undefined;
  }

  #sendFile(files: FileSender, span: FileSpan): Awaitable<number> {
    throwIfAborted(this.signal);
    assert(!this.#isChunked, 'a file is sent only with a Content-Length');
    const head = this.#unsentHead;
    this.#unsentHead = '';
    const sending = files.send(head, span, (pending, bytes) => this.#awaitWrite(pending, bytes));
    return sending instanceof Promise ? sending.then((sent) => this.#countSent(sent)) : this.#countSent(sending);
  }

  #countSent(bytes: number): number {
    this.sentBytes += bytes;
    return bytes;
  }

  end(): Promise<void> | undefined {
    throwIfAborted(this.signal);
    const pending = this.#write('', this.#isChunked ? lastChunk : nothing);
    return pending === undefined && !this.isArriving ? undefined : this.#end(pending);
  }

  async #end(pending: Promise<void> | undefined): Promise<void> {
    if (pending !== undefined) await this.#awaitWrite(pending, 0);
    if (this.isArriving) await this.#linger();
  }

  cut(): void {
    this.#connection.cut(new CopysetError('request.aborted', 'the response cannot be sent completely'));
  }

  #sendContinue(): void {
    this.#connection.writer.write('HTTP/1.1 100 Continue\r\n\r\n', nothing)?.catch(() => undefined);
  }

  #write(prefix: string, bytes: Uint8Array): Promise<void> | undefined {
    const head = this.#unsentHead + prefix;
    this.#unsentHead = '';
    return head === '' && bytes.byteLength === 0 ? undefined : this.#connection.writer.write(head, bytes);
  }

  #writeChunk(bytes: Uint8Array): Promise<void> | undefined {
    const framed = Buffer.concat([bytes, Buffer.from('\r\n')]);
    return this.#write(`${bytes.byteLength.toString(16)}\r\n`, framed);
  }

  /** Waits for a pending write. Rejects if the connection closes first, for example because the client is too slow. */
  async #awaitWrite(pending: Promise<void>, bytes: number): Promise<void> {
    this.#writeEndsAtMs = this.#connection.clock.monotonicMs() + this.clientWait.timeoutMs(bytes);
    try {
      await this.clientWait.during(pending);
    } catch (error) {
      throwIfAborted(this.signal);
      throw error;
    } finally {
      this.#writeEndsAtMs = Number.POSITIVE_INFINITY;
    }
  }

  /**
   * Discards the rest of the request for a short time, so that the client can receive the response before the
   * connection closes.
   */
  async #linger(): Promise<void> {
    if (this.awaitsContinue || this.#isBroken) return;
    const { clock, limits } = this.#connection;
    const { promise: arrived, resolve } = Promise.withResolvers<void>();
    this.#onArrived = resolve;
    this.body.discard();
    await settlesWithin(arrived, limits.lingerMs, { clock });
  }
}
