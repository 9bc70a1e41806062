/** A request and its response in the `portable` HTTP server. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { finished } from 'node:stream';
import { raceAbort } from '../../../base/async/abort.ts';
import { freeIfWhole } from '../../../base/block-memory.ts';
import type { ByteSource } from '../../../base/byte-source.ts';
import { type Clock, deadline, settlesWithin } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { httpBudgetOf, joinTinyPieces, type ReadBudget } from '../../../base/read-budget.ts';
import { writeAndWait } from '../../../base/write-and-wait.ts';
import type { S3Limits } from '../limits.ts';
import { HeaderFields, type RequestHead } from '../request.ts';
import { tlsVersionOf } from '../trusted-proxies.ts';
import { ArrivingBody } from './arriving-body.ts';
import { ClientWait, type ReplyHead, type SideWriter, type Transport } from './transport.ts';

type PortableOptions = {
  readonly clock: Clock;
  readonly limits: S3Limits;
  readonly expectsContinue: boolean;
};

export class PortableTransport implements Transport {
  readonly head: RequestHead;
  readonly remoteAddress: string;
  readonly tlsVersion: string | undefined;
  readonly socket: Socket;
  readonly allowsInterim: boolean;
  readonly clientWait: ClientWait;
  readonly budget: ReadBudget;
  /** Resolves when the response has been sent or the connection is closed. */
  readonly closed: Promise<void>;
  sentBytes = 0;
  /** Whether the response closes the connection. */
  isLast = false;
  readonly #options: PortableOptions;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #gone = new AbortController();
  readonly #body: ArrivingBody;
  #isInterrupted = false;
  #proceeded = false;
  #isBroken = false;

  constructor(request: IncomingMessage, response: ServerResponse, options: PortableOptions) {
    const { method = '', url: target = '', rawHeaders } = request;
    const { clock, limits } = options;
    this.head = { method, target, headers: new HeaderFields(rawHeaders) };
    // The address is undefined if the socket is already closed.
    this.remoteAddress = request.socket.remoteAddress ?? '';
    this.tlsVersion = tlsVersionOf(request.socket);
    this.socket = request.socket;
    this.allowsInterim = request.httpVersionMinor > 0;
    this.#options = options;
    this.#request = request;
    this.#response = response;
    this.clientWait = new ClientWait(clock, limits);
    this.budget = httpBudgetOf(request.socket, clock);
    this.#body = new ArrivingBody(this);
    if (this.#hasBody()) joinTinyPieces(request);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    response.once('close', () => this.#onClose(resolve));
  }

  get signal(): AbortSignal {
    return this.#gone.signal;
  }

  get receivedBytes(): number {
    return this.#body.receivedBytes;
  }

  get isArriving(): boolean {
    return !this.#request.complete;
  }

  get awaitsContinue(): boolean {
    return this.#options.expectsContinue && !this.#proceeded;
  }

  get hasBegun(): boolean {
    return this.#response.headersSent;
  }

  /** Whether an error in the request body can still be reported with an error response. */
  get canRefuse(): boolean {
    return this.isArriving && !this.hasBegun && !this.#isBroken && !this.#isInterrupted;
  }

  /** Ends the body with an error. */
  failBody(reason: CopysetError): void {
    this.#isBroken = true;
    this.#body.fail(reason);
  }

  interrupt(reason: CopysetError): void {
    this.#isInterrupted = true;
    if (this.hasBegun) this.cut();
    else this.#body.fail(reason);
  }

  /** Cancels the operation. The object API defines what happens to a write that is cancelled. */
  abort(reason: CopysetError): void {
    if (!this.#response.writableFinished) this.#gone.abort(reason);
    this.#body.fail(reason);
  }

  readBody(): ByteSource {
    if (!this.#hasBody()) this.proceed();
    return this.#body;
  }

  proceed(): void {
    if (this.#proceeded) return;
    if (this.awaitsContinue) this.#response.writeContinue();
    this.#proceeded = true;
    if (this.#hasBody()) this.#listen();
    else this.#body.end();
  }

  resume(): void {
    this.#request.resume();
  }

  #listen(): void {
    const [request, body] = [this.#request, this.#body];
    request.on('data', (bytes: Buffer) => {
      this.budget.noteInput();
      body.push(bytes);
      freeIfWhole(bytes);
      if (body.isFull) request.pause();
    });
    finished(request, (cause) => {
      if (cause)
        body.fail(new CopysetError('request.aborted', 'the client disconnected during its request', { cause }));
      else body.end();
    });
  }

  begin({ status, headers }: ReplyHead): void {
    this.isLast = headers.connection === 'close';
    this.#response.sendDate = false;
    this.#response.writeHead(status, headers);
  }

  async send(bytes: Uint8Array): Promise<void> {
    this.sentBytes += bytes.byteLength;
    const timeoutMs = this.clientWait.timeoutMs(bytes.byteLength);
    using tooLate = deadline(this.#options.clock, timeoutMs, 'the client that takes the reply');
    const written = writeAndWait(this.#response, bytes);
    await this.clientWait.during(raceAbort(raceAbort(written, this.signal), tooLate.signal));
  }

  sideWriter(): SideWriter | undefined {
    // A response that waits behind an earlier one has no socket yet.
    if (!this.allowsInterim || this.#response.socket === null) return undefined;
    const send = (bytes: Uint8Array) => {
      this.sentBytes += bytes.byteLength;
      writeAndWait(this.#response, bytes).catch(() => undefined);
    };
    return { send, sendContinue: () => this.#response.writeContinue() };
  }

  async end(): Promise<void> {
    if (this.isArriving) await this.#linger();
    this.#response.end();
  }

  cut(): void {
    // The connection may have sent a final error in place of this response, and then closes itself.
    if (!this.#request.socket.writableEnded) this.#response.destroy();
  }

  #onClose(resolve: () => void): void {
    resolve();
    if (!this.#response.writableFinished) this.abort(new CopysetError('request.aborted', 'the client disconnected'));
  }

  #hasBody(): boolean {
    const { headers } = this.#request;
    return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
  }

  /**
   * Discards the rest of the request for a short time, so that the client can receive the response before the
   * connection closes.
   */
  async #linger(): Promise<void> {
    const { clock, limits } = this.#options;
    if (this.awaitsContinue || this.#isBroken) return;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    this.#request.once('close', resolve).once('end', resolve);
    this.#body.discard();
    await settlesWithin(ended, limits.lingerMs, { clock });
  }
}
