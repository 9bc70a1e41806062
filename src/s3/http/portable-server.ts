/** The `portable` HTTP server, based on node:http: the server, its connections and their requests. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { createServer as createHttpsServer, Server as HttpsServer } from 'node:https';
import type { Socket } from 'node:net';
import { raceAbort } from '../../base/async/abort.ts';
import { type Clock, deadline, settlesWithin } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { http } from '../../base/node-http.ts';
import type { PooledBuffer } from '../../object/store.ts';
import type { S3Limits } from '../limits.ts';
import { HeaderFields, type RequestHead } from '../request.ts';
import { bodyFailure, headFailure, type ParserError, refuse, tunnelFailure } from './client-errors.ts';
import { Exchange, type ExchangeContext, HttpDate } from './exchange.ts';
import {
  contextOptions,
  type HttpConnection,
  type HttpServer,
  type HttpServerOptions,
  Listener,
  tlsOptions,
} from './http-server.ts';
import { LoadLimiter } from './load-limiter.ts';
import { ClientWait, type ReplyHead, type Transport, tooSlow } from './transport.ts';

export async function startPortableHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  const { listener, setCertificate } = new PortableHttpServer(options);
  await listener.listen(options.listen);
  return Object.assign(listener, { setCertificate });
}

class PortableHttpServer {
  readonly listener: Listener;
  readonly setCertificate: HttpServer['setCertificate'];
  readonly #options: HttpServerOptions;
  readonly #context: ExchangeContext;
  readonly #connections = new Map<Socket, PortableConnection>();

  constructor(options: HttpServerOptions) {
    const { clock } = options;
    this.#options = options;
    const connections = () => this.#connections.values();
    const server = this.#createServer();
    this.listener = new Listener({ server, clock, connections });
    if (server instanceof HttpsServer)
      this.setCertificate = (certificate) => server.setSecureContext(contextOptions(certificate));
    this.#context = {
      ...options,
      date: new HttpDate(clock),
      work: new LoadLimiter(options.limits),
      isDraining: () => this.listener.isDraining,
    };
  }

  #createServer(): Server {
    const { maxHeadBytes, headTimeoutMs, keepAliveTimeoutMs, idleTimeoutMs, maxConnections } = this.#options.limits;
    const settings = {
      maxHeaderSize: maxHeadBytes,
      headersTimeout: headTimeoutMs,
      requestTimeout: 0, // there is a minimum transfer rate instead
      connectionsCheckingInterval: Math.min(headTimeoutMs, 5_000),
      keepAliveTimeout: keepAliveTimeoutMs,
      insecureHTTPParser: false,
      requireHostHeader: false, // exchange.ts checks it and returns an S3 error
      noDelay: true,
    };
    const { tls } = this.#options;
    const server =
      tls === undefined
        ? http.createServer(settings)
        : createHttpsServer({ ...settings, ...tlsOptions(tls), handshakeTimeout: headTimeoutMs });
    server.maxConnections = maxConnections;
    server.maxHeadersCount = 0; // exchange.ts checks the number; node:http would silently drop headers
    server.setTimeout(idleTimeoutMs, (socket) => this.#connection(socket).onIdle(idleTimeoutMs));
    // a client may close its sending side and wait for the response
    Object.assign(server, { httpAllowHalfOpen: true });
    server.on('request', (request, response) => this.#start(request, response, false));
    server.on('checkContinue', (request, response) => this.#start(request, response, true));
    server.on('checkExpectation', (request, response) => this.#start(request, response, false));
    server.on('connect', (_, socket) => this.#refuse(socket as Socket, tunnelFailure()));
    server.on(tls === undefined ? 'connection' : 'secureConnection', (socket: Socket) => void this.#connection(socket));
    server.on('clientError', (error: ParserError, socket) => {
      const known = socket as Socket;
      this.#connection(known).onMalformed(error, (failure) => this.#refuse(known, failure));
    });
    return server;
  }

  #refuse(socket: Socket, error: CopysetError): void {
    refuse(socket, error, { requestId: this.#options.newRequestId(), log: this.#options.log });
  }

  #connection(socket: Socket): PortableConnection {
    const known = this.#connections.get(socket);
    if (known !== undefined) return known;
    const connection = new PortableConnection(socket, () => this.listener.isDraining);
    this.#connections.set(socket, connection);
    socket.once('close', () => this.#connections.delete(socket));
    return connection;
  }

  #start(request: IncomingMessage, response: ServerResponse, expectsContinue: boolean): void {
    const { clock, limits } = this.#options;
    const transport = new PortableTransport(request, response, { clock, limits, expectsContinue });
    const exchange = new Exchange(this.#context, transport);
    this.#connection(request.socket).run(transport, exchange);
  }
}

const maxWaiting = 16;

/**
 * Runs the requests of one connection one after the other, so that a GET sees the result of the PUT before it. The
 * number of pipelined requests is limited.
 */
class PortableConnection implements HttpConnection {
  readonly #socket: Socket;
  readonly #isDraining: () => boolean;
  readonly #transports: PortableTransport[] = [];
  #last: Promise<void> = Promise.resolve();
  #isMalformed = false;
  /** After a response with `connection: close`, no request may run (RFC 9112, 9.6). */
  #isOver = false;

  constructor(socket: Socket, isDraining: () => boolean) {
    this.#socket = socket;
    this.#isDraining = isDraining;
  }

  get isBusy(): boolean {
    return this.#transports.length > 0;
  }

  get finished(): Promise<void> {
    return this.#last;
  }

  /** Runs the request when all earlier ones are complete. */
  run(transport: PortableTransport, exchange: Exchange): void {
    if (this.#transports.length >= maxWaiting) {
      this.#socket.destroy();
      return;
    }
    this.#transports.push(transport);
    this.#last = this.#last
      .then(() => (this.#isOver ? undefined : exchange.run()))
      .then(() => this.#onReplied(transport));
  }

  /**
   * Closes the connection when the server is stopping, because a response that started earlier has no `connection:
   * close`.
   */
  #onReplied(transport: PortableTransport): void {
    this.#transports.shift();
    this.#isOver ||= transport.isLast;
    if (this.#isDraining() && !this.isBusy) void transport.closed.then(() => this.#socket.destroySoon());
  }

  cut(reason: CopysetError): void {
    for (const transport of this.#transports) transport.abort(reason);
    this.#socket.destroy();
  }

  /**
   * Called when no byte was sent or received for `idleTimeoutMs`. If the server was the slow side, the timeout starts
   * again.
   */
  onIdle(idleTimeoutMs: number): void {
    const [current] = this.#transports;
    const isServerSlow = current !== undefined && !current.clientWait.isLongerThan(idleTimeoutMs / 2);
    if (isServerSlow) this.#socket.setTimeout(idleTimeoutMs);
    else if (current?.canRefuse) current.failBody(tooSlow(`No data was received for ${idleTimeoutMs} ms`));
    else this.#socket.destroy();
  }

  /**
   * Called for input that is not valid HTTP. An error in a body fails its request. Otherwise `refuse` is called after
   * all earlier requests are answered.
   */
  onMalformed(error: ParserError, refuse: (failure: CopysetError) => void): void {
    if (error.code === 'ECONNRESET') this.#socket.destroy();
    if (this.#isMalformed || this.#socket.destroyed) return;
    this.#isMalformed = true;
    const arriving = this.#transports.find(({ isArriving }) => isArriving);
    if (arriving !== undefined) arriving.failBody(bodyFailure(error));
    else this.#afterAll(() => refuse(headFailure(error)));
  }

  #afterAll(act: () => void): void {
    const before = this.#transports.at(-1)?.closed;
    this.#last = this.#last.then(() => before).then(act);
  }
}

type PortableOptions = {
  readonly clock: Clock;
  readonly limits: S3Limits;
  readonly expectsContinue: boolean;
};

/** A request and its response. */
class PortableTransport implements Transport {
  readonly head: RequestHead;
  readonly remoteAddress: string;
  readonly clientWait: ClientWait;
  /** Resolves when the response has been sent or the connection is closed. */
  readonly closed: Promise<void>;
  receivedBytes = 0;
  sentBytes = 0;
  /** Whether the response closes the connection. */
  isLast = false;
  readonly #options: PortableOptions;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #gone = new AbortController();
  readonly #cut = new AbortController();
  #proceeded = false;

  constructor(request: IncomingMessage, response: ServerResponse, options: PortableOptions) {
    const { method = '', url: target = '', rawHeaders } = request;
    const { clock, limits } = options;
    this.head = { method, target, headers: new HeaderFields(rawHeaders) };
    this.remoteAddress = request.socket.remoteAddress ?? ''; // undefined if the socket is already closed
    this.#options = options;
    this.#request = request;
    this.#response = response;
    this.clientWait = new ClientWait(clock, limits);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    response.once('close', () => this.#onClose(resolve));
  }

  get signal(): AbortSignal {
    return this.#gone.signal;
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

  /** Whether an error in the body can still be answered. */
  get canRefuse(): boolean {
    return this.isArriving && !this.hasBegun && !this.#cut.signal.aborted;
  }

  /** Ends the body with an error. */
  failBody(reason: CopysetError): void {
    this.#cut.abort(reason);
  }

  /** Cancels the operation. The object API defines what happens to a write that is cancelled. */
  abort(reason: CopysetError): void {
    if (!this.#response.writableFinished) this.#gone.abort(reason);
  }

  draw(): AsyncGenerator<PooledBuffer> {
    if (!this.#hasBody()) this.#proceed();
    return this.#receive();
  }

  #proceed(): void {
    if (this.awaitsContinue) this.#response.writeContinue();
    this.#proceeded = true;
  }

  /** If the consumer stops early, the connection stays open for the error response. */
  async *#receive(): AsyncGenerator<PooledBuffer> {
    if (!this.#hasBody()) return;
    this.#proceed();
    const pieces = this.#request.iterator({ destroyOnReturn: false });
    try {
      for (;;) {
        const { value, done } = await this.clientWait.during(raceAbort(pieces.next(), this.#cut.signal));
        if (done) return;
        const bytes = value as Uint8Array;
        this.clientWait.received(bytes.byteLength);
        this.receivedBytes += bytes.byteLength;
        yield { bytes, release: () => undefined }; // garbage-collected
      }
    } catch (cause) {
      if (isCopysetError(cause)) throw cause;
      throw new CopysetError('request.aborted', 'the client disconnected during its request', { cause });
    } finally {
      pieces.return?.().catch(() => undefined); // a pending read settles only when the connection closes
    }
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
    await this.clientWait.during(raceAbort(raceAbort(write(this.#response, bytes), this.signal), tooLate.signal));
  }

  async end(): Promise<void> {
    if (this.isArriving) await this.#linger();
    this.#response.end();
  }

  cut(): void {
    this.#response.destroy();
  }

  #onClose(resolve: () => void): void {
    resolve();
    if (!this.#response.writableFinished) this.abort(new CopysetError('request.aborted', 'the client disconnected'));
  }

  #hasBody(): boolean {
    const { headers } = this.#request;
    return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
  }

  /** Reads some of the rest of the request, so that the client receives the response before the connection closes. */
  async #linger(): Promise<void> {
    const { clock, limits } = this.#options;
    if (this.awaitsContinue || this.#cut.signal.aborted) return;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    this.#request.once('close', resolve).once('end', resolve).resume();
    await settlesWithin(ended, limits.lingerMs, { clock });
  }
}

function write(response: ServerResponse, bytes: Uint8Array): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  response.write(bytes, (cause) => {
    if (cause) reject(new CopysetError('request.aborted', 'the client disconnected', { cause }));
    else resolve();
  });
  return promise;
}
