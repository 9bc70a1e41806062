/** The `portable` HTTP server and its connections, based on node:http. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { createServer as createHttpsServer, Server as HttpsServer } from 'node:https';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { CopysetError } from '../../../base/errors.ts';
import type { RequestId } from '../../../base/ids.ts';
import { http } from '../../../base/node-http.ts';
import { httpBudgetOf } from '../../../base/read-budget.ts';
import { newQueues } from './admission.ts';
import { bodyFailure, headFailure, type ParserError, refuse, sendFinalError, tunnelFailure } from './client-errors.ts';
import { closeInOrder } from './close-in-order.ts';
import { Exchange } from './exchange.ts';
import { HttpDate } from './http-date.ts';
import {
  contextOptions,
  endpointsOf,
  type HttpConnection,
  type HttpServer,
  type HttpServerOptions,
  Listener,
  tlsOptions,
} from './http-server.ts';
import { PortableTransport } from './portable-transport.ts';
import type { ExchangeContext } from './running-request.ts';
import { tooSlow } from './transport.ts';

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
  readonly #byEndpoints = new Map<string, PortableConnection>();
  readonly #bySocket = new WeakMap<Socket, PortableConnection>();

  constructor(options: HttpServerOptions) {
    const { clock } = options;
    this.#options = options;
    const server = this.#createServer();
    this.listener = new Listener({ ...options, server });
    if (server instanceof HttpsServer)
      this.setCertificate = (certificate) => server.setSecureContext(contextOptions(certificate));
    this.#context = {
      ...options,
      date: new HttpDate(clock),
      queues: newQueues(options),
      isDraining: () => this.listener.isDraining,
    };
  }

  #createServer(): Server {
    const { maxHeadBytes, headTimeoutMs, keepAliveTimeoutMs, idleTimeoutMs } = this.#options.limits;
    const settings = {
      maxHeaderSize: maxHeadBytes,
      headersTimeout: headTimeoutMs,
      requestTimeout: 0, // A minimum transfer rate is enforced instead.
      connectionsCheckingInterval: Math.min(headTimeoutMs, 5_000),
      keepAliveTimeout: keepAliveTimeoutMs,
      insecureHTTPParser: false,
      requireHostHeader: false, // exchange.ts checks the Host header and returns an S3 error.
      noDelay: true,
    };
    const { tls } = this.#options;
    const server =
      tls === undefined
        ? http.createServer(settings)
        : createHttpsServer({ ...settings, ...tlsOptions(tls), handshakeTimeout: headTimeoutMs, allowHalfOpen: true });
    // node:http would silently drop excess headers, so exchange.ts limits their number instead.
    server.maxHeadersCount = 0;
    server.setTimeout(idleTimeoutMs, (socket) => this.#connection(socket)?.onIdle(idleTimeoutMs));
    // A client may close its sending side and then wait for the response.
    Object.assign(server, { httpAllowHalfOpen: true });
    server.on('request', (request, response) => this.#start(request, response, false));
    server.on('checkContinue', (request, response) => this.#start(request, response, true));
    server.on('checkExpectation', (request, response) => this.#start(request, response, false));
    server.on('connect', (_, socket) => this.#refuse(socket.resume() as Socket, tunnelFailure()));
    server.prependListener('connection', (socket: Socket) => this.#accept(socket));
    server.on(tls === undefined ? 'connection' : 'secureConnection', (socket) => this.#beginHttp(socket));
    server.on('clientError', (error: ParserError, socket) => {
      const known = socket as Socket;
      this.#connection(known)?.onMalformed(error, (failure) => this.#refuse(known, failure));
    });
    return server;
  }

  #refuse(socket: Socket, error: CopysetError): void {
    refuse(socket, error, this.#options);
  }

  /**
   * Registers a connection before its TLS handshake, so that it counts toward the limit and can be closed at any time.
   */
  #accept(socket: Socket): PortableConnection {
    const endpoints = endpointsOf(socket);
    const known = this.#byEndpoints.get(endpoints);
    if (known?.isOpen) return known;
    const connection = new PortableConnection(socket, this.#context);
    this.#byEndpoints.set(endpoints, connection);
    this.listener.add(connection);
    socket.once('close', () => {
      if (this.#byEndpoints.get(endpoints) === connection) this.#byEndpoints.delete(endpoints);
      this.listener.connections.delete(connection);
      // node:http tells only the first of several pipelined requests.
      if (connection.isBusy) connection.cut(new CopysetError('request.aborted', 'the client disconnected'));
    });
    return connection;
  }

  #beginHttp(socket: Socket): void {
    const connection = this.#accept(socket);
    connection.socket = socket;
    // node:http calls this method after the last response, and has no option for a more patient close.
    if (socket instanceof TLSSocket) socket.destroySoon = () => closeInOrder(socket, this.#options);
    httpBudgetOf(socket, this.#options.clock);
    this.#bySocket.set(socket, connection);
  }

  /**
   * Finds the connection of a socket. If the TLS handshake has not succeeded, no response can be sent, so this method
   * closes the socket and returns undefined.
   */
  #connection(socket: Socket): PortableConnection | undefined {
    const connection = this.#bySocket.get(socket);
    if (connection === undefined) socket.destroy();
    return connection;
  }

  #start(request: IncomingMessage, response: ServerResponse, expectsContinue: boolean): void {
    const { clock, limits } = this.#options;
    const connection = this.#connection(request.socket);
    // node:http parses the rest of a read even if the connection was closed for having too many requests.
    if (connection === undefined || !connection.isOpen) return;
    const transport = new PortableTransport(request, response, { clock, limits, expectsContinue });
    connection.run(transport, new Exchange(this.#context, transport));
  }
}

const maxWaiting = 16;

/**
 * Runs the requests of one connection one after the other, so that a GET sees the result of the PUT before it. The
 * number of pipelined requests is limited.
 */
class PortableConnection implements HttpConnection {
  readonly address: string;
  sinceMs: number;
  /** After a TLS handshake, the secure socket replaces the plain one. */
  socket: Socket;
  readonly #context: ExchangeContext;
  #running: Exchange | undefined;
  readonly #transports: PortableTransport[] = [];
  #last: Promise<void> = Promise.resolve();
  #isMalformed = false;
  /** After a response with `connection: close`, no further request may run (RFC 9112, section 9.6). */
  #isOver = false;

  constructor(socket: Socket, context: ExchangeContext) {
    this.address = socket.remoteAddress ?? ''; // The address is undefined if the socket is already closed.
    this.sinceMs = context.clock.monotonicMs();
    this.socket = socket;
    this.#context = context;
  }

  get team(): string | undefined {
    return this.#running?.team;
  }

  get isOpen(): boolean {
    return !this.socket.destroyed;
  }

  get isBusy(): boolean {
    return this.#transports.length > 0;
  }

  get unanswered(): PortableTransport | undefined {
    const [current] = this.#transports;
    return current?.hasBegun === false ? current : undefined;
  }

  get finished(): Promise<void> {
    return this.#last;
  }

  /** Runs the request when all earlier ones are complete. */
  run(transport: PortableTransport, exchange: Exchange): void {
    // After the server has ended its side, the client would never learn the result of a request.
    const isTooLate = this.socket.writableEnded && !this.#isMalformed;
    if (this.#transports.length >= maxWaiting || isTooLate) {
      this.socket.destroy();
      return;
    }
    this.#transports.push(transport);
    this.#last = this.#last
      .then(() => (this.#isOver ? undefined : this.#serve(exchange)))
      .then(() => this.#onReplied(transport));
  }

  async #serve(exchange: Exchange): Promise<void> {
    const { clock } = this.#context;
    this.#running = exchange;
    this.sinceMs = clock.monotonicMs();
    await exchange.run();
    this.#running = undefined;
    this.sinceMs = clock.monotonicMs();
  }

  /**
   * Called after each response. If the server is stopping, this method closes the idle connection, because a response
   * that started before the shutdown did not include `connection: close`.
   */
  #onReplied(transport: PortableTransport): void {
    this.#transports.shift();
    this.#isOver ||= transport.isLast;
    if (this.#context.isDraining() && !this.isBusy) void transport.closed.then(() => this.socket.destroySoon());
  }

  cut(reason: CopysetError): void {
    for (const transport of this.#transports) transport.abort(reason);
    this.socket.destroy();
  }

  evict(reason: CopysetError, requestId: RequestId): void {
    const isInHandshake = this.#context.tls !== undefined && !(this.socket instanceof TLSSocket);
    if (isInHandshake || this.#transports[0]?.hasBegun === true) this.cut(reason);
    else if (!this.socket.writableEnded) {
      this.#isOver = true;
      this.#isMalformed = true; // Further input gets no response.
      sendFinalError(this.socket, reason, { ...this.#context, requestId });
      for (const transport of this.#transports) {
        transport.abort(reason);
        transport.failBody(reason);
      }
    }
  }

  /**
   * Called when no byte was sent or received for `idleTimeoutMs`. The timeout restarts if the server caused the delay.
   */
  onIdle(idleTimeoutMs: number): void {
    const [current] = this.#transports;
    const isServerSlow = current !== undefined && !current.clientWait.isLongerThan(idleTimeoutMs / 2);
    if (isServerSlow) this.socket.setTimeout(idleTimeoutMs);
    else if (current?.canRefuse) current.interrupt(tooSlow(`No data was received for ${idleTimeoutMs} ms`));
    else if (current === undefined && this.socket.writable) this.socket.setTimeout(idleTimeoutMs).destroySoon();
    else this.socket.destroy();
  }

  /**
   * Called for input that is not valid HTTP. An error in a body fails the request that the body belongs to. For any
   * other error, `refuse` is called after all earlier requests are answered.
   */
  onMalformed(error: ParserError, refuse: (failure: CopysetError) => void): void {
    if (error.code === 'ECONNRESET') this.socket.destroy();
    if (this.#isMalformed || !this.socket.writable) return;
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
