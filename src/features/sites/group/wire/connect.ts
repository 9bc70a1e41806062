/**
 * The caller's end of the calls between sites. Each call has a connection to itself, so no call waits for another.
 * Connections are kept for later calls. The calls of block methods go to block-pool.ts.
 */
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { SecureContext } from 'node:tls';
import { abortedError, LinkedAbort, throwIfAborted } from '../../../../base/async/abort.ts';
import { equalBytes } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../../base/errors.ts';
import { BlockMemory } from '../../../../base/memory/block-memory.ts';
import { http } from '../../../../base/net/node-http.ts';
import type { Log } from '../../../../base/observe/log.ts';
import { BlockThreads } from '../../../../store/rpc/blocks/block-threads.ts';
import { maxEdgeRequestBytes, maxMessageBytes, type PeerCallOptions, type Peers } from '../../peers.ts';
import { BlockPool } from './block-pool.ts';
import { dial, type Route } from './dial.ts';
import {
  complete,
  decodeError,
  fields,
  handshakeMs,
  newSecureContext,
  plainBytes,
  protocolVersion,
  stallMs,
} from './protocol.ts';
import { piecesOf, unlessStalled } from './stall.ts';

export type PeerClientOptions = {
  readonly clock: Clock;
  readonly log: Log;
  /** The threads for block connections. Without them, these are in the main thread. */
  readonly blockThreads?: BlockThreads | undefined;
  /** The pool for the answers of block methods. Without one, each gets new memory. */
  readonly blockMemory?: BlockMemory | undefined;
  /** This site's limit for the blocks of a peer, in bytes per second. */
  readonly limitOf: (site: string) => number | undefined;
  /** Returns the route to a site, or undefined if the site is not in the group. It is called again for every call. */
  readonly findRoute: (site: string) => Route | undefined;
};

export type PeerClient = Peers & {
  /** Closes all connections. Running and later calls reject with `closed`. */
  close(): Promise<void>;
};

const maxIdleConnections = 128;
/**
 * An idle connection is closed after this many stall timeouts. The listener waits twice as long, so it never closes a
 * connection just as a call begins to use it.
 */
const idleStalls = 2;
/** Without a return to their favorite addresses, all callers would gather at a few nodes during a rolling restart. */
const retryFavoriteMs = 5 * 60_000;

/** Does not connect before the first call. */
export function connectToPeers(options: PeerClientOptions): PeerClient {
  const settings = { ...options, secureContext: newSecureContext() };
  const pools = new Map<string, Pool>();
  const { clock, blockThreads = new BlockThreads(clock), blockMemory = new BlockMemory({ budgetBytes: 0 }) } = options;
  const blockPools = new Map<string, BlockPool>();
  let isClosed = false;
  const routeTo = (site: string) => {
    if (isClosed) throw stopping();
    const route = options.findRoute(site);
    if (route !== undefined) return route;
    throw new CopysetError('site.unreachable', `Site ${site} is not in the group`, { details: { site } });
  };
  return {
    limitOf: options.limitOf,
    async *call(site, method, message, callOptions = {}) {
      throwIfAborted(callOptions.signal);
      checkLength(method, message, maxMessageBytes);
      const route = routeTo(site);
      const pool = pools.getOrInsertComputed(site, () => new Pool(site, route, settings));
      pool.follow(route);
      yield* pool.call(method, message, callOptions);
    },
    async callForBlocks(site, method, request, callOptions) {
      throwIfAborted(callOptions.signal);
      checkLength(method, request, maxEdgeRequestBytes);
      const route = routeTo(site);
      const deps = { site, clock, threads: blockThreads, memory: blockMemory };
      const pool = blockPools.getOrInsertComputed(site, () => new BlockPool(route, deps));
      pool.follow(route);
      return await pool.call({ ...callOptions, method, request });
    },
    async close() {
      isClosed = true;
      for (const pool of pools.values()) pool.close();
      for (const pool of blockPools.values()) pool.close(stopping());
    },
  };
}

function checkLength(method: string, message: Uint8Array, maxBytes: number): void {
  if (message.byteLength > maxBytes)
    throw new CopysetError('request.too_large', `A "${method}" message has more than ${maxBytes} bytes`);
}

function stopping(): CopysetError {
  return new CopysetError('closed', 'The server is stopping');
}

type Settings = PeerClientOptions & { readonly secureContext: SecureContext };

/** The connections to one site. New ones go to the node that has answered last, so a dead node delays few calls. */
class Pool {
  readonly #site: string;
  readonly #settings: Settings;
  readonly #closing = new AbortController();
  #route: Route;
  /** The address that new connections try first. */
  #preferred: string | undefined;
  /** The address that was left for the favorite. It is tried second, because all others may be unreachable. */
  #left: string | undefined;
  #triedFavorite: { readonly address: string; readonly atMs: number } | undefined;
  #agent: Agent;
  /** The agents that were replaced and may still have running calls. */
  #retired: Agent[] = [];

  constructor(site: string, route: Route, settings: Settings) {
    this.#site = site;
    this.#route = route;
    this.#settings = settings;
    this.#agent = this.#newAgent();
  }

  /** Stops using the connections that the route no longer describes. */
  follow(route: Route): void {
    const isSameKey = route.identity === this.#route.identity && equalBytes(route.key, this.#route.key);
    this.#route = route;
    if (!isSameKey || (this.#preferred !== undefined && !route.addresses.includes(this.#preferred)))
      this.#prefer(undefined);
    if (route.favorite !== undefined) this.#tryFavorite(route.favorite);
  }

  #tryFavorite(address: string): void {
    const atMs = this.#settings.clock.monotonicMs();
    if (this.#triedFavorite?.address === address && atMs - this.#triedFavorite.atMs < retryFavoriteMs) return;
    this.#triedFavorite = { address, atMs };
    const left = this.#preferred;
    if (left === address) return;
    this.#prefer(address);
    this.#left = left;
  }

  async *call(method: string, message: Uint8Array, options: PeerCallOptions): AsyncGenerator<Uint8Array> {
    const { clock } = this.#settings;
    const { upload, reachMs = stallMs } = options;
    using call = new LinkedAbort(options.signal);
    const { signal } = call;
    const patience = { clock, ms: stallMs, signal };
    const agent = this.#agent;
    const request = this.#begin(method, upload && message.byteLength);
    if (upload === undefined) request.end(message);
    else sendUpload(request, message, upload).catch((error: unknown) => call.abort(toCopysetError(error)));
    let outcome: string | undefined;
    try {
      const response = await unlessStalled(responseTo(request), { ...patience, ms: reachMs });
      for await (const piece of piecesOf(response, patience)) {
        if (response.statusCode === 200) yield plainBytes(piece);
      }
      outcome = response.trailers[fields.outcome] ?? '';
    } catch (cause) {
      if (signal.aborted) throw abortedError(signal);
      this.#avoid(agent);
      throw this.#explain(cause as Error);
    } finally {
      if (outcome === undefined || !request.writableFinished) request.destroy();
    }
    if (outcome === complete) return;
    const error = decodeError(outcome, this.#site);
    // The node that answered may be cut off from the rest of its site.
    if (isCopysetError(error, 'kv.unreachable', 'closed', 'not_serving', 'site.refused')) this.#avoid(agent);
    throw error;
  }

  close(): void {
    this.#closing.abort(stopping());
    for (const agent of [this.#agent, ...this.#retired]) agent.destroy();
  }

  #begin(method: string, messageBytes: number | undefined): ClientRequest {
    const headers = {
      [fields.version]: protocolVersion,
      ...(messageBytes === undefined ? {} : { [fields.messageBytes]: messageBytes }),
    };
    return http.request({ agent: this.#agent, method: 'POST', path: `/${method}`, headers });
  }

  #explain(cause: Error): CopysetError {
    if (this.#closing.signal.aborted) return stopping();
    if (isCopysetError(cause, 'site.refused', 'site.unreachable')) return cause;
    const reason = isCopysetError(cause) ? cause.message : `the connection was lost: ${cause.message}`;
    const details = { site: this.#site };
    return new CopysetError('site.unreachable', `Cannot reach site ${this.#site} (${reason})`, { cause, details });
  }

  /**
   * Drops the idle connections after a failure, because they are probably dead too. The next call tries the next
   * address.
   */
  #avoid(failed: Agent): void {
    if (failed === this.#agent) this.#prefer(this.#addresses()[1] ?? this.#preferred);
  }

  #addresses(): readonly string[] {
    const { addresses } = this.#route;
    const first = Math.max(0, addresses.indexOf(this.#preferred ?? ''));
    const rotated = [...addresses.slice(first), ...addresses.slice(0, first)];
    return [...new Set([...rotated.slice(0, 1), ...rotated.filter((each) => each === this.#left), ...rotated])];
  }

  /** Replaces the agent. The calls that are running continue, and their connections are closed afterwards. */
  #prefer(address: string | undefined): void {
    const old = this.#agent;
    this.#preferred = address;
    this.#left = undefined;
    this.#agent = this.#newAgent();
    old.keepSocketAlive = () => false;
    for (const socket of Object.values(old.freeSockets).flat()) socket?.destroy();
    this.#retired = [...this.#retired, old].filter(({ sockets }) => Object.keys(sockets).length > 0);
  }

  #newAgent(): Agent {
    const agent = new http.Agent({
      keepAlive: true,
      maxFreeSockets: maxIdleConnections,
      timeout: idleStalls * stallMs,
    });
    agent.createConnection = (_, created) => {
      this.#dial(agent).then(
        (socket) => created?.(null, socket),
        (error: Error) => created?.(error, undefined as never),
      );
      return undefined;
    };
    return agent;
  }

  async #dial(agent: Agent): Promise<Duplex> {
    const route = { ...this.#route, addresses: this.#addresses() };
    const dialing = { ...this.#settings, timeoutMs: handshakeMs, signal: this.#closing.signal };
    const { address, socket } = await dial(this.#site, route, dialing);
    if (agent !== this.#agent) {
      if (!this.#retired.includes(agent)) this.#retired.push(agent);
    } else if (address === route.addresses[0]) this.#preferred = address;
    else this.#prefer(address);
    return socket;
  }
}

function responseTo(request: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => request.on('error', reject).once('response', resolve));
}

/** Asks for the next piece only when the previous one has been copied. If the upload fails, the body never ends. */
async function sendUpload(request: ClientRequest, message: Uint8Array, upload: AsyncIterable<Uint8Array>) {
  let wake: () => void = () => undefined;
  request.once('close', () => wake()).write(message);
  for await (const piece of upload) {
    if (request.destroyed) return;
    const isWritten = await new Promise<boolean>((resolve) => {
      wake = () => resolve(false);
      request.write(piece, (error) => resolve(!error));
    });
    if (!isWritten || request.destroyed) return;
  }
  request.end();
}
