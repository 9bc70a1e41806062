/**
 * The callee's end of rpc.ts over sockets. A connection either begins with TLS and starts a session with `hello`, or
 * shows a ticket and becomes a block connection. Until then it stays in the main thread, gets no data, has a time
 * limit, and is closed when a newer one needs its place. One port can have several listeners, each with its own TLS
 * identity and secret.
 */
import { once } from 'node:events';
import { chmod } from 'node:fs/promises';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { assert } from '../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { type Clock, settlesWithin, systemClock } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import { Handshakes, listenBacklog } from '../../base/net/handshakes.ts';
import { type PendingConnection, PendingConnections } from '../../base/net/pending-connections.ts';
import { type Log, silentLog } from '../../base/observe/log.ts';
import { MiB } from '../../base/units.ts';
import { BlockThreads } from './blocks/block-threads.ts';
import { CallBudget } from './call-budget.ts';
import { defaultSilenceMs, FramedSocket, handshakeTimeoutMs, type SocketTiming } from './framed-socket.ts';
import { errorFrame, fixedBytes, frameKinds, jsonSink, violation } from './frames.ts';
import {
  commonVersion,
  type Hello,
  nodeIdentity,
  parseHello,
  protocolVersions,
  ticketBytes,
  tlsHandshakeByte,
  tlsServer,
  type VersionRange,
  type Welcome,
} from './handshake.ts';
import { encodeJson, type RpcAddress, type RpcHandlers } from './rpc.ts';
import { ServerSession, type Tickets } from './server-session.ts';

export type ListenOptions = {
  /** Port 0 selects a free port. Only the owner of the process can use a Unix socket. */
  readonly listen: RpcAddress;
  /** The id of this process. Callers that want another process are refused. */
  readonly callee: string;
  /** Whether large blocks are encrypted, too. They are if either side sets this. */
  readonly encryptsBlocks?: boolean;
  /** The memory for requests and responses; see call-budget.ts. The default is 128 MiB. */
  readonly budgetBytes?: number;
  /** The pool for large incoming blocks. Without one, each block gets new memory. */
  readonly memory?: BlockMemory | undefined;
  /** The threads for block connections. Without them, these are in this thread. */
  readonly threads?: BlockThreads | undefined;
  /** After this long without any data from a caller, its calls are cancelled. The default is 4 s. */
  readonly silenceMs?: number;
  readonly clock?: Clock;
  readonly log?: Log;
  readonly versions?: VersionRange;
};

export type RpcService = {
  /** The TLS identity by which callers select this service; by default that of the node protocol. */
  readonly identity?: string;
  /** The secret of the site, at least 16 bytes, or a function that returns the current one. */
  readonly secret: Uint8Array | (() => Uint8Array);
  readonly handlers: RpcHandlers;
  /** Decides whether a process that has the secret may connect. It is asked for each new session. */
  readonly mayConnect: (caller: string, options: CallOptions) => Promise<boolean>;
};

export type RpcListener = {
  /** The bound port, or 0 for a Unix socket. */
  readonly port: number;
  /** The calls that are running or waiting, and the memory that they have reserved. */
  readonly load: { readonly calls: number; readonly usedBytes: number };
  /** Starts to accept connections. Until then, each connection is closed at once. */
  serve(service: RpcService): void;
  /** Refuses new calls, gives running calls a second to finish, and then aborts them and closes all connections. */
  close(): Promise<void>;
};

/** A bound address, whose listeners can come and go. */
export type RpcPort = {
  /** Closing the listener leaves the port open. */
  listener(options: Omit<ListenOptions, 'listen'>): RpcListener;
  /** Accepts no more connections. The sessions of a listener last until that is closed. */
  close(): void;
};

type PortOptions = Pick<ListenOptions, 'listen' | 'silenceMs' | 'clock' | 'log'>;

const defaultBudgetBytes = 128 * MiB;
const drainMs = 1000;
const maxSessions = 2048;

/** Opens a port with one listener, which closes the port with itself. It rejects like `openRpcPort`. */
export async function listenRpc(options: ListenOptions): Promise<RpcListener> {
  const port = await bind(options);
  return new SocketListener(port, { ...options, onClose: () => port.close() });
}

/** Binds the address. Rejects with `already_exists` if it is in use, and with `request.invalid` for other failures. */
export function openRpcPort(options: PortOptions): Promise<RpcPort> {
  return bind(options);
}

async function bind(options: PortOptions): Promise<SocketPort> {
  const { listen } = options;
  const server = createServer({ noDelay: true });
  const port = new SocketPort(server, options);
  try {
    await once(server.listen({ ...listen, backlog: listenBacklog }), 'listening');
    if ('path' in listen) await chmod(listen.path, 0o600);
    return port;
  } catch (cause) {
    server.close();
    const { code, message } = cause as NodeJS.ErrnoException;
    const known = code === 'EADDRINUSE' ? 'already_exists' : 'request.invalid';
    throw new CopysetError(known, `cannot open the port for other nodes: ${message}`, { cause });
  }
}

type Served = RpcService & { readonly listener: SocketListener };
type ListenerOptions = Omit<ListenOptions, 'listen'> & { readonly onClose?: () => void };

class SocketPort implements RpcPort {
  /** The services by their TLS identities. */
  readonly services = new Map<string, Served>();
  readonly tickets: Tickets = new Map();
  readonly #server: Server;
  readonly #pendingConnections: PendingConnections;
  readonly #handshakes = new Handshakes();
  readonly #startTls = tlsServer((identity) => this.services.get(identity));

  constructor(server: Server, { clock = systemClock, silenceMs = defaultSilenceMs, log = silentLog }: PortOptions) {
    this.#server = server;
    this.#pendingConnections = new PendingConnections(clock, handshakeTimeoutMs({ clock, silenceMs }));
    server.on('connection', (socket) => this.#accept(socket));
    server.once('listening', () => server.on('error', (error) => log.warn('cannot accept a node', { error })));
  }

  get number(): number {
    return (this.#server.address() as Partial<AddressInfo> | null)?.port ?? 0;
  }

  listener(options: ListenerOptions): RpcListener {
    return new SocketListener(this, options);
  }

  close(): void {
    this.#server.close();
    this.#pendingConnections.closeAll();
  }

  #accept(socket: Socket): void {
    // Errors need no handling here, because a `close` event follows each one.
    socket.on('error', () => undefined);
    if (this.services.size === 0) return void socket.destroy();
    const pending = this.#pendingConnections.add(socket);
    this.#handshakes.begin(socket);
    socket.once('data', (first: Buffer) => {
      if (first[0] !== tlsHandshakeByte) return this.#readTicket(socket, pending, first);
      socket.pause().unshift(first);
      this.#startTls(socket, (secure, service) => {
        this.#handshakes.end(socket);
        this.#greet(new FramedSocket(secure), pending, service);
      });
      this.#handshakes.noteWork(socket);
    });
  }

  /** The caller sends nothing after its `attach` frame, so the socket has no unread bytes when it changes threads. */
  #readTicket(socket: Socket, pending: PendingConnection, bytes: Buffer): void {
    const isAttach = bytes[0] === frameKinds.attach;
    if (isAttach && bytes.byteLength < fixedBytes + ticketBytes) {
      socket.once('data', (more: Buffer) => this.#readTicket(socket, pending, Buffer.concat([bytes, more])));
      return;
    }
    const ticket = hex(bytes.subarray(fixedBytes));
    const attach = isAttach ? this.tickets.get(ticket) : undefined;
    if (attach === undefined) return void socket.destroy();
    this.tickets.delete(ticket);
    this.#handshakes.end(socket);
    pending.admit();
    attach(socket);
  }

  /** Waits for the first frame of a peer that has proved that it has the secret. */
  #greet(connection: FramedSocket, pending: PendingConnection, service: Served): void {
    pending.becomes(connection);
    connection.onFrame = (head) => {
      connection.onFrame = () => {
        throw violation('a frame arrived before the welcome');
      };
      if (head.kind !== frameKinds.hello) throw violation(`a frame of kind ${head.kind} instead of a hello`);
      const greeting = { connection, pending, service };
      return jsonSink(head, (hello) => void service.listener.welcome(greeting, parseHello(hello)));
    };
  }
}

class SocketListener implements RpcListener {
  readonly #port: SocketPort;
  readonly #options: ListenerOptions;
  readonly #timing: SocketTiming;
  readonly #log: Log;
  readonly #budget: CallBudget;
  readonly #memory: BlockMemory;
  readonly #threads: BlockThreads;
  /** The sessions, each with a promise for its end. */
  readonly #sessions = new Map<ServerSession, Promise<void>>();
  #identity: string | undefined;
  #closing: Promise<void> | undefined;

  constructor(port: SocketPort, options: ListenerOptions) {
    const { clock = systemClock, silenceMs = defaultSilenceMs, budgetBytes = defaultBudgetBytes } = options;
    this.#port = port;
    this.#options = options;
    this.#timing = { clock, silenceMs };
    this.#log = options.log ?? silentLog;
    this.#budget = new CallBudget(budgetBytes, clock);
    this.#threads = options.threads ?? new BlockThreads(clock);
    this.#memory = options.memory ?? new BlockMemory({ budgetBytes: 0 });
  }

  get port(): number {
    return this.#port.number;
  }

  get load(): RpcListener['load'] {
    return { calls: this.#budget.calls, usedBytes: this.#budget.usedBytes };
  }

  serve(service: RpcService): void {
    const { identity = nodeIdentity } = service;
    assert(this.#identity === undefined, 'a listener has one service');
    assert(!this.#port.services.has(identity), 'an identity has one service');
    this.#port.services.set(identity, { ...service, listener: this });
    this.#identity = identity;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#identity !== undefined) this.#port.services.delete(this.#identity);
    this.#options.onClose?.();
    for (const session of this.#sessions.keys()) session.drain();
    await settlesWithin(Promise.all(this.#sessions.values()), drainMs, this.#timing);
    for (const session of this.#sessions.keys()) session.close(new CopysetError('closed', 'the node has stopped'));
  }

  async welcome({ connection, pending, service }: Greeting, hello: Hello): Promise<void> {
    const { callee, versions = protocolVersions } = this.#options;
    const { signal } = pending;
    try {
      const version = commonVersion(hello.versions, versions);
      if (hello.callee !== callee) throw new CopysetError('not_found', 'another process has taken that address');
      if (!(await raceAbort(service.mayConnect(hello.caller, { signal }), signal))) {
        throw new CopysetError('access.denied', 'it does not count this process as a member of its site');
      }
      if (this.#sessions.size >= maxSessions) throw new CopysetError('busy', 'it has too many connections');
      if (this.#closing !== undefined) throw new CopysetError('closed', 'it is stopping');
      signal.throwIfAborted();
      pending.admit();
      this.#startSession(connection, service, hello);
      const welcome: Welcome = { version };
      connection.send({ kind: frameKinds.welcome, body: [encodeJson(welcome)] });
    } catch (thrown) {
      const error = toCopysetError(thrown);
      if (error.kind === 'bug') this.#log.error('cannot check a node', { caller: hello.caller, error });
      // The caller closes the connection when it has read the reason. Otherwise the time limit does.
      connection.send(errorFrame(0, error));
    }
  }

  #startSession(connection: FramedSocket, { handlers }: RpcService, hello: Hello): void {
    const encryptsBlocks = hello.encryptsBlocks === true || this.#options.encryptsBlocks === true;
    const ended = Promise.withResolvers<void>();
    const onEnd = () => {
      this.#sessions.delete(session);
      ended.resolve();
    };
    const shared = { ...this.#timing, budget: this.#budget, memory: this.#memory, log: this.#log };
    const blocks = { threads: this.#threads, tickets: this.#port.tickets, encryptsBlocks };
    const session = new ServerSession(connection, { ...shared, ...blocks, caller: hello.caller, handlers, onEnd });
    this.#sessions.set(session, ended.promise);
  }
}

type Greeting = {
  readonly connection: FramedSocket;
  readonly pending: PendingConnection;
  readonly service: RpcService;
};
