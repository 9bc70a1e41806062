/** The listener for the calls of other sites. protocol.ts describes the calls, and peers.ts their guarantees. */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { assert } from '../../../../base/assert.ts';
import { Semaphore } from '../../../../base/async/semaphore.ts';
import { equalBytes } from '../../../../base/bytes.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { listenBacklog } from '../../../../base/net/handshakes.ts';
import { http } from '../../../../base/net/node-http.ts';
import { MiB } from '../../../../base/units.ts';
import type { PeerMethod } from '../../peers.ts';
import { answerCall, type Caller, isGuest, keyNoLongerAccepted } from './answer.ts';
import { BlockCallers, type BlockCallersOptions } from './answer-blocks.ts';
import { Gate, type Proof } from './gate.ts';
import { handshakeMs, stallMs } from './protocol.ts';

type Address = { readonly host: string; readonly port: number };

export type PeerListenerOptions = BlockCallersOptions & {
  /** Port 0 selects a free port. */
  readonly listen: Address;
  readonly methods: readonly PeerMethod[];
  /** Called before the handshake of a new connection, so that a key that another node has just stored is known. */
  readonly refreshCallers: () => Promise<void>;
};

export type PeerListener = {
  readonly address: Address;
  /** Closes all connections, and waits a moment for the methods that were running to end. */
  close(): Promise<void>;
};

export const maxConnections = { member: 2048, guest: 8 } as const;
const connectionsPerMachine = 64;
/** This fraction of the connections may be idle even at the limit, because a new one is idle until its call arrives. */
const reservedFraction = 1 / 16;
/** A connection is closed after this many stall timeouts without a request. Callers close it sooner. */
const idleStalls = 4;
const closeWaitMs = 5000;

/** Rejects with `already_exists` if the address is in use, and with `request.invalid` if it cannot be bound. */
export async function listenForPeers(options: PeerListenerOptions): Promise<PeerListener> {
  const { listen, clock, log, findCaller, refreshCallers } = options;
  const connections = new Connections(options);
  const blockCallers = new BlockCallers(options);
  const gate = new Gate({
    clock,
    log,
    handshakeMs,
    findKey: (identity) => findCaller(identity)?.key,
    refreshKeys: refreshCallers,
    onSecure: (socket, proof) => connections.add(socket, proof),
    onAttach: (socket, identity, pending) => blockCallers.attach(socket, identity, pending),
  });
  const tcp = { noDelay: true, pauseOnConnect: true, keepAlive: true, keepAliveInitialDelay: stallMs };
  // A caller whose new connection is closed tries the next node, so its call does not fail.
  const admit = (socket: Socket) => void (options.whyUnfit?.() === undefined ? gate.admit(socket) : socket.destroy());
  const server = createServer(tcp, admit);
  try {
    await once(server.listen({ host: listen.host, port: listen.port, backlog: listenBacklog }), 'listening');
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const text = `Cannot open the port for other sites: ${message}. Choose another address with --site-listen`;
    throw new CopysetError(code === 'EADDRINUSE' ? 'already_exists' : 'request.invalid', text, { cause });
  }
  server.on('error', (error) => log.warn('Cannot accept a connection of another site', { error }));
  const { address: host, port } = server.address() as AddressInfo;
  const close = async () => {
    server.close();
    gate.close();
    await Promise.all([connections.close(), settlesWithin(blockCallers.close(), closeWaitMs, { clock })]);
  };
  return { address: { host, port }, close };
}

/** The connections of one identity. They are sorted by the time of their last request, oldest first. */
type Account = { readonly sockets: Set<Socket>; readonly messageMemory: Semaphore };

type Connection = {
  readonly proof: Proof;
  readonly account: Account;
  isBusy: boolean;
  /** The team for which the running call works, if any. */
  team?: string | undefined;
  stopIdleTimer: () => void;
};

/** The authenticated connections. */
class Connections {
  readonly #options: PeerListenerOptions;
  readonly #methods: ReadonlyMap<string, PeerMethod>;
  /** This server only parses. The time limits of node:http apply to whole requests, so they are turned off. */
  readonly #parser = http.createServer({ requestTimeout: 0, headersTimeout: 0, keepAliveTimeout: 0 });
  readonly #accounts = new Map<string, Account>();
  readonly #connections = new Map<Socket, Connection>();
  readonly #running = new Set<Promise<void>>();

  constructor(options: PeerListenerOptions) {
    this.#options = options;
    this.#methods = new Map(options.methods.map((method) => [method.name, method]));
    assert(this.#methods.size === options.methods.length, 'the names of methods are unique');
    this.#parser.on('request', (request, response) => this.#serve(request, response));
  }

  add(socket: Socket, proof: Proof): void {
    const caller = this.#options.findCaller(proof.identity);
    if (caller === undefined) return void socket.destroy();
    const account = this.#accounts.get(proof.identity) ?? this.#openAccount(proof.identity);
    const { sockets } = account;
    const connection = { proof, account, isBusy: false, stopIdleTimer: this.#closeWhenIdle(socket) };
    this.#connections.set(socket, connection);
    sockets.add(socket);
    socket.once('close', () => {
      connection.stopIdleTimer();
      this.#connections.delete(socket);
      if (sockets.delete(socket) && sockets.size === 0) this.#accounts.delete(proof.identity);
    });
    const limit = maxConnections[isGuest(caller) ? 'guest' : 'member'] + connectionsPerMachine * (caller.machines ?? 0);
    if (sockets.size > limit) sockets.delete((this.#chooseToClose([...sockets].slice(0, -1)) ?? socket).destroy());
    this.#parser.emit('connection', socket);
  }

  async close(): Promise<void> {
    for (const socket of this.#connections.keys()) socket.destroy();
    await settlesWithin(Promise.all(this.#running), closeWaitMs, this.#options);
  }

  /**
   * A cut link leaves dead connections behind, so at the limit an old connection is closed. That is an idle one, or
   * one of the team that has the most if few are idle.
   */
  #chooseToClose(sockets: readonly Socket[]): Socket | undefined {
    const idle = sockets.filter((each) => this.#connections.get(each)?.isBusy === false);
    if (idle.length > sockets.length * reservedFraction) return idle[0];
    const teams = Map.groupBy(sockets, (each) => this.#connections.get(each)?.team).values();
    const largest = teams.reduce((most, team) => (team.length > most.length ? team : most), []);
    return largest.find((each) => idle.includes(each)) ?? largest[0];
  }

  #openAccount(identity: string): Account {
    const messageMemory = new Semaphore('memory for the messages of one site', 64 * MiB, 256);
    const account = { sockets: new Set<Socket>(), messageMemory };
    this.#accounts.set(identity, account);
    return account;
  }

  #closeWhenIdle(socket: Socket): () => void {
    return this.#options.clock.timer(idleStalls * stallMs, () => socket.destroy());
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const connection = this.#connections.get(socket);
    // Sites never pipeline. Allowing it would let one connection run any number of calls.
    if (connection === undefined || connection.isBusy) return void socket.destroy();
    const { sockets, messageMemory } = connection.account;
    connection.isBusy = true;
    connection.stopIdleTimer();
    if (sockets.delete(socket)) sockets.add(socket);
    const checkCaller = this.#callerCheck(connection.proof);
    const onTeam = (team: string) => {
      connection.team = team;
    };
    const answering = { ...this.#options, methods: this.#methods, messageMemory, checkCaller, onTeam };
    const running = answerCall(request, response, answering);
    this.#running.add(running);
    void running.then(() => {
      this.#running.delete(running);
      connection.isBusy = false;
      connection.team = undefined;
      if (!socket.destroyed) connection.stopIdleTimer = this.#closeWhenIdle(socket);
    });
  }

  /** An invitation is used up by the call that it allows, so a guest is checked only when its call begins. */
  #callerCheck({ identity, key }: Proof): () => Caller {
    let caller: Caller | undefined;
    return () => {
      if (caller !== undefined && isGuest(caller)) return caller;
      const wasEdge = caller?.isEdge === true;
      caller = this.#options.findCaller(identity);
      if (caller !== undefined && equalBytes(caller.key, key) && (caller.isEdge === true || !wasEdge)) return caller;
      throw keyNoLongerAccepted();
    };
  }
}
