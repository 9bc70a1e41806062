/** Listening sockets. A `Listener` takes the place of the native handle below a `net.Server`. */
import { type AddressInfo, isIPv6, Server, type ServerOpts, Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import type { VirtualMachine } from '../machine.ts';
import { refuse } from '../runtime/unsimulated.ts';
import { after, current } from '../scheduler.ts';
import { Endpoint } from './endpoint.ts';
import { Handle } from './handle.ts';
import { watchHttpServer } from './http.ts';
import { systemError } from './internals.ts';
import { isLoopback, isWildcard } from './names.ts';

type InnerServer = Server & ServerOpts & { _handle: Listener | null; _connections: number };

// An import would give the real file system.
const { existsSync, realpathSync, rmSync, writeFileSync } = process.getBuiltinModule('node:fs');
const listeners = new Set<Listener>();
const ephemeralPorts = { first: 32_768, count: 28_000 };
let portsUsed = 0;

/** Port zero selects a free port. */
export function addressAt(address: string, port: number): AddressInfo {
  const family = isIPv6(address) ? 'IPv6' : 'IPv4';
  return { address, family, port: port || ephemeralPorts.first + (portsUsed++ % ephemeralPorts.count) };
}

export function listenerAtPort(machine: VirtualMachine, { address, port }: AddressInfo): Listener | undefined {
  return listeners.values().find(({ owner, place }) => {
    if (typeof place === 'string' || place.port !== port || owner.machine !== machine) return false;
    return place.address === address || isWildcard(place.address) || isWildcard(address);
  });
}

/** Throws if the socket's file is missing. */
export function listenerAtPath(path: string): Listener | undefined {
  const real = realpathSync(path);
  return [...listeners].findLast(({ place }) => place === real);
}

export class Listener {
  readonly owner = current();
  readonly place: AddressInfo | string;
  /** Node.js recognizes a Unix socket by the lack of this method. */
  readonly getsockname: ((into: object) => void) | undefined;
  readonly #server: InnerServer;

  constructor(server: InnerServer, place: AddressInfo | string) {
    this.#server = server;
    this.place = place;
    if (typeof place !== 'string') this.getsockname = (into) => void Object.assign(into, place);
    listeners.add(this);
    this.owner.resources.add(this);
  }

  /** The connection is established at once, even if the process is paused. */
  accept(caller: Endpoint, address?: AddressInfo): void {
    if (this.#server instanceof TlsServer) refuse('A connection to a server with a certificate');
    const endpoint = new Endpoint(this.owner.machine);
    endpoint.address = address;
    const handle = new Handle(endpoint, this.owner);
    after(0, () => this.#announce(handle), this.owner);
    caller.connectTo(endpoint);
  }

  #announce(handle: Handle): void {
    const server = this.#server;
    if (!listeners.has(this) || server._connections >= (server.maxConnections ?? Number.POSITIVE_INFINITY)) {
      handle.endpoint.reset();
      handle.release();
      return;
    }
    const { allowHalfOpen, pauseOnConnect, highWaterMark, keepAlive = false, keepAliveInitialDelay = 0 } = server;
    const socket = new Socket({ handle, allowHalfOpen, highWaterMark, pauseOnCreate: pauseOnConnect } as object);
    handle.setKeepAlive(keepAlive, keepAliveInitialDelay);
    server._connections++;
    server.emit('connection', Object.assign(socket, { server, _server: server }));
  }

  /** A process that is killed leaves the file of its Unix socket behind. */
  release(): void {
    listeners.delete(this);
    this.owner.resources.delete(this);
  }

  close(): void {
    this.release();
    try {
      if (typeof this.place === 'string') rmSync(this.place);
    } catch {
      // libuv ignores this failure too.
    }
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

/** An empty file stands for the socket. */
function bindPath(path: string): string {
  if (existsSync(path)) throw systemError('listen', 'EADDRINUSE', path);
  writeFileSync(path, '');
  return realpathSync(path);
}

function bindPort(address: string, port: number): AddressInfo {
  const { machine } = current();
  if (!isWildcard(address) && !isLoopback(address) && address !== machine.address)
    throw systemError('listen', 'EADDRNOTAVAIL', `${address}:${port}`);
  const place = addressAt(address, port);
  if (listenerAtPort(machine, place) === undefined) return place;
  if (port === 0) return bindPort(address, port);
  throw systemError('listen', 'EADDRINUSE', `${address}:${port}`);
}

/** Node.js calls this after it has checked the arguments of `listen`. The port of a Unix socket is -1. */
function listen(this: InnerServer, address: string | null, port: number): void {
  try {
    this._handle = new Listener(this, port === -1 ? bindPath(address ?? '') : bindPort(address ?? '0.0.0.0', port));
  } catch (error) {
    process.nextTick(() => this.emit('error', error));
    return;
  }
  watchHttpServer(this);
  process.nextTick(() => this.listening && this.emit('listening'));
}

export function installListeners(): void {
  Object.assign(Server.prototype, { _listen2: listen });
}
