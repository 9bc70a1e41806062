/** One connection of the HTTP server. */

import type { Socket } from 'node:net';
import { copyOf } from '../../../../base/bytes.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { ReadBudget } from '../../../../base/net/read-budget.ts';
import type { Receiver } from '../../../../base/node-internals/socket-handle.ts';
import type { RequestId } from '../../../../contracts/storage/ids.ts';
import { bodyFailure, headFailure, type ParserError, refuse, sendFinalError, tunnelFailure } from '../client-errors.ts';
import { closeInOrder } from '../close-in-order.ts';
import { Exchange } from '../exchange.ts';
import type { HttpConnection } from '../http-server.ts';
import type { ExchangeContext } from '../running-request.ts';
import { tooSlow } from '../transport.ts';
import type { ClientSocket } from './client-socket.ts';
import { type Llhttp, type ParsedHead, RequestParser } from './request-parser.ts';
import { type ConnectionContext, SocketTransport } from './transport.ts';

/** The state that all connections of the server have in common. */
export type SharedState = {
  readonly context: ExchangeContext;
  readonly llhttp: Llhttp;
  /** All connections read into this buffer, and process or copy the bytes before the next read. */
  readonly readBuffer: Uint8Array;
  /** Delays a request briefly, so that requests that arrive together start together. */
  readonly gatherRequests: () => Promise<void>;
  readonly onClose: (connection: SocketConnection) => void;
};

/** A connection stops reading once it has buffered this many bytes of pipelined requests. */
const maxHeldBytes = 64 * 1024;
/** Each buffered piece counts as at least this many bytes, because its Buffer object needs memory too. */
const minHeldPieceBytes = 128;

/**
 * One client connection. Its requests run one after the other. Pipelined requests are buffered unparsed, and the
 * connection stops reading when that buffer is full. A client can therefore pipeline any number of requests, and input
 * that is not valid HTTP is answered after the requests before it.
 *
 *   head -> (body) -> response -> head ... -> closed
 */
export class SocketConnection implements HttpConnection {
  readonly #shared: SharedState;
  readonly #socket: Socket;
  readonly #parser: RequestParser;
  readonly #budget: ReadBudget;
  readonly #connection: ConnectionContext;
  #current: SocketTransport | undefined;
  #exchange: Exchange | undefined;
  #last: Promise<void> = Promise.resolve();
  readonly #closed = Promise.withResolvers<void>();
  readonly #gone = new AbortController();
  /** These are copies in memory of their own, because even one byte would keep a whole pool of `Buffer` alive. */
  #held: Uint8Array[] = [];
  #heldBytes = 0;
  #isPaused = false;
  #hasEnded = false;
  #isOver = false;
  /** Whether an error was sent in place of the response. `sendFinalError` then closes the socket. */
  #isEvicted = false;
  #requests = 0;
  /** The start of the current head timeout or keep-alive timeout. */
  sinceMs: number;

  constructor(shared: SharedState, open: (receiver: Receiver) => ClientSocket) {
    const { clock, limits } = shared.context;
    this.#shared = shared;
    this.#parser = new RequestParser(shared.llhttp, limits.maxHeadBytes);
    this.#budget = new ReadBudget(clock);
    this.sinceMs = clock.monotonicMs();
    const { socket, writer, files, tlsVersion } = open({
      buffer: shared.readBuffer,
      onBytes: (bytes) => this.#onRead(bytes),
    });
    this.#socket = socket;
    this.#budget.limit(socket);
    this.#budget.onRenewed = () => this.#onReadable();
    this.#connection = {
      clock,
      limits,
      remoteAddress: this.#socket.remoteAddress ?? '', // The address is undefined if the socket is already closed.
      signal: this.#gone.signal,
      socket,
      budget: this.#budget,
      writer,
      files,
      tlsVersion,
      onReadable: () => this.#onReadable(),
      cut: (reason) => (this.#isEvicted ? undefined : this.cut(reason)),
    };
    this.#listen(limits.idleTimeoutMs);
  }

  get address(): string {
    return this.#connection.remoteAddress;
  }

  get team(): string | undefined {
    return this.#exchange?.team;
  }

  get isBusy(): boolean {
    return this.#current !== undefined;
  }

  get unanswered(): SocketTransport | undefined {
    return this.#current?.hasBegun === false ? this.#current : undefined;
  }

  get finished(): Promise<void> {
    return this.#closed.promise.then(() => this.#last);
  }

  cut(reason: CopysetError): void {
    this.#isOver = true;
    this.#abort(reason);
    this.#socket.destroy();
  }

  evict(reason: CopysetError, requestId: RequestId): void {
    if (this.#current?.hasBegun === true) this.cut(reason);
    else if (!this.#socket.writableEnded) {
      this.#isOver = true;
      this.#isEvicted = true;
      sendFinalError(this.#socket, reason, { ...this.#shared.context, requestId });
      this.#abort(reason);
    }
  }

  /** Called regularly. Closes the connection if the client exceeds the head, keep-alive or write timeout. */
  check(nowMs: number): void {
    const { headTimeoutMs, keepAliveTimeoutMs } = this.#shared.context.limits;
    if (this.#isOver) return;
    if (this.#current?.isOverdue(nowMs)) {
      this.cut(new CopysetError('timeout', 'the client received the response too slowly'));
    }
    if (this.#current !== undefined) return;
    const sinceMs = nowMs - this.sinceMs;
    const isBetween = this.#requests > 0 && !this.#parser.isInHead;
    if (isBetween && sinceMs > keepAliveTimeoutMs) this.#close();
    if (!isBetween && sinceMs > headTimeoutMs) this.#refuse(headFailure({ code: 'ERR_HTTP_REQUEST_TIMEOUT' }));
  }

  #listen(idleTimeoutMs: number): void {
    const socket = this.#socket;
    socket.setTimeout(idleTimeoutMs);
    socket.on('timeout', () => this.#onIdle(idleTimeoutMs));
    socket.on('error', () => undefined); // A 'close' event follows every error.
    socket.on('end', () => this.#onEnd());
    socket.on('close', () => this.#onClose());
  }

  /** Cancels the operation. The object API defines what happens to a write that is cancelled. */
  #abort(reason: CopysetError): void {
    if (this.#current === undefined) return;
    this.#gone.abort(reason);
    this.#current.failBody(reason);
  }

  #onClose(): void {
    this.#isOver = true;
    this.#abort(new CopysetError('request.aborted', 'the client disconnected during its request'));
    this.#parser.close();
    this.#held = [];
    this.#shared.onClose(this);
    this.#closed.resolve();
  }

  /**
   * Called when no byte was sent or received for `idleTimeoutMs`. The timeout restarts if the server caused the delay.
   * It also restarts after a recent request or response, because the socket does not notice writes that bypass it.
   */
  #onIdle(idleTimeoutMs: number): void {
    const current = this.#current;
    const isServerSlow = current !== undefined && !current.clientWait.isLongerThan(idleTimeoutMs / 2);
    const wasActive = this.#shared.context.clock.monotonicMs() - this.sinceMs < idleTimeoutMs / 2;
    if (isServerSlow || wasActive) this.#socket.setTimeout(idleTimeoutMs);
    else if (current?.canRefuse) current.interrupt(tooSlow(`No data was received for ${idleTimeoutMs} ms`));
    else this.#socket.destroy();
  }

  /** The client has closed its sending side. It still gets all responses. */
  #onEnd(): void {
    this.#hasEnded = true;
    if (this.#held.length > 0) return;
    if (this.#current === undefined) this.#endInput();
    else if (this.#current.isArriving) this.#current.failBody(bodyFailure(this.#parser.finish() ?? {}));
  }

  #endInput(): void {
    if (this.#isOver) return;
    const failure = this.#parser.finish();
    if (failure === undefined) this.#close();
    else this.#refuse(headFailure(failure));
  }

  /** Processes the bytes that the socket has read. Returns whether to continue reading. */
  #onRead(bytes: Uint8Array): boolean {
    this.#budget.noteInput();
    const taken = this.#take(bytes);
    if (taken < bytes.byteLength) this.#hold(copyOf(bytes.subarray(taken)));
    // TLS delivers records after a pause. If one of them ends the reason for it, only `resume` starts the socket again.
    this.#resumeReading();
    this.#isPaused = this.#mustPause();
    return !this.#isPaused;
  }

  #mustPause(): boolean {
    return this.#heldBytes >= maxHeldBytes || this.#current?.body.isFull === true;
  }

  #onReadable(): void {
    if (this.#held.length > 0 && this.#wantsInput && !this.#isOver) this.#takeHeld();
    else this.#resumeReading();
  }

  #resumeReading(): void {
    if (!this.#isPaused || this.#mustPause()) return;
    this.#isPaused = false;
    this.#socket.resume();
  }

  get #wantsInput(): boolean {
    return this.#budget.renewal === undefined && this.#current?.isArriving !== false;
  }

  /** Returns the number of bytes that were parsed or dropped. The caller must hold the rest. */
  #take(bytes: Uint8Array): number {
    let at = 0;
    let mayContinue = this.#held.length === 0;
    while (at < bytes.byteLength && mayContinue && !this.#isOver && this.#wantsInput) {
      const rest = at === 0 ? bytes : bytes.subarray(at);
      const current = this.#current;
      at += current === undefined ? this.#takeHead(rest) : this.#takeBody(rest, current);
      mayContinue = current?.body.isFull !== true;
      this.#budget.noteInput();
    }
    return this.#isOver ? bytes.byteLength : at;
  }

  /** Buffers pipelined requests until the current request has been answered, and chunks until they are wanted. */
  #hold(bytes: Uint8Array): void {
    this.#held.push(bytes);
    this.#heldBytes += Math.max(bytes.byteLength, minHeldPieceBytes);
  }

  /** Parses a request head, and starts the request once the head is complete. Returns the number of bytes taken. */
  #takeHead(bytes: Uint8Array): number {
    if (!this.#parser.isInHead) this.sinceMs = this.#shared.context.clock.monotonicMs();
    const { taken, failure, head } = this.#parser.takeHead(bytes);
    if (failure !== undefined) this.#refuse(headFailure(failure));
    else if (head?.method === 'CONNECT') this.#refuse(tunnelFailure());
    else if (head !== undefined) this.#start(head);
    return taken;
  }

  #takeBody(bytes: Uint8Array, current: SocketTransport): number {
    const { taken, failure } = this.#parser.takeBody(bytes, current.body);
    if (failure !== undefined) this.#breakBody(failure, current);
    else if (this.#parser.isComplete) current.arrived();
    return taken;
  }

  /** Fails a malformed body. The start of the next request is unknown, so the response closes the connection. */
  #breakBody(failure: ParserError, current: SocketTransport): void {
    this.#isOver = true;
    current.failBody(bodyFailure(failure));
  }

  #start(head: ParsedHead): void {
    const transport = new SocketTransport(head, this.#connection);
    const exchange = new Exchange(this.#shared.context, transport);
    this.#current = transport;
    this.#exchange = exchange;
    this.#requests += 1;
    this.#last = this.#run(exchange, transport);
  }

  async #run(exchange: Exchange, transport: SocketTransport): Promise<void> {
    await this.#shared.gatherRequests();
    await exchange.run();
    this.#onReplied(transport);
  }

  #onReplied({ isLast, isArriving }: SocketTransport): void {
    this.#current = undefined;
    this.#exchange = undefined;
    this.sinceMs = this.#shared.context.clock.monotonicMs();
    const isStopping = this.#shared.context.isDraining();
    if (isLast || isArriving || isStopping || this.#isOver) this.#close();
    else if (this.#held.length > 0) this.#takeHeld();
    else this.#continueInput();
  }

  #takeHeld(): void {
    const held = this.#held;
    this.#held = [];
    this.#heldBytes = 0;
    this.#budget.spend(() => {
      for (const bytes of held) {
        const taken = this.#take(bytes);
        if (taken < bytes.byteLength) this.#hold(taken === 0 ? bytes : copyOf(bytes.subarray(taken)));
      }
    });
    this.#continueInput();
  }

  #continueInput(): void {
    if (this.#hasEnded) this.#onEnd();
    this.#resumeReading();
  }

  #refuse(error: CopysetError): void {
    this.#isOver = true;
    refuse(this.#socket, error, this.#shared.context);
  }

  /** Closes the socket after all pending writes. */
  #close(): void {
    this.#isOver = true;
    if (this.#isEvicted) return;
    if (this.#connection.tlsVersion === undefined) this.#socket.destroySoon();
    else closeInOrder(this.#socket, this.#connection);
  }
}
