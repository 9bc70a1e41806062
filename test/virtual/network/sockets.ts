/** Replaces the few methods of `net.Socket` that would reach the operating system or the real clock. */
import { type AddressInfo, Socket } from 'node:net';
import { findMachine } from '../machine.ts';
import { after, current, nowMs, type ScheduledEvent } from '../scheduler.ts';
import { Endpoint } from './endpoint.ts';
import { chooseBuffer, Handle } from './handle.ts';
import { type InnerSocket, symbols, systemError } from './internals.ts';
import { connects, hasRoute, travelMs } from './links.ts';
import { addressAt, type Listener, listenerAtPath, listenerAtPort } from './listener.ts';
import { isLoopback, isWildcard, resolveName, sourceFor } from './names.ts';

type Target = {
  readonly path?: string | null;
  readonly host?: string;
  readonly port?: number | string;
  readonly localAddress?: string;
  readonly keepAlive?: boolean;
  readonly keepAliveInitialDelay?: number;
};
type Chunk = { readonly chunk: Buffer | string; readonly encoding: BufferEncoding };

/** Linux gives up after this many attempts, which take 127 seconds. */
const connectAttempts = 7;
const writeNatively = Reflect.get(Socket.prototype as InnerSocket, '_writeGeneric');
const destroyNatively = Reflect.get(Socket.prototype as InnerSocket, '_destroy');
const idleTimers = new WeakMap<Socket, ScheduledEvent>();

function targetOf([first, second]: readonly unknown[]): Target {
  if (typeof first === 'object') return first as Target;
  if (Number.isNaN(Number(first))) return { path: first as string };
  return { port: Number(first), host: typeof second === 'string' ? second : 'localhost' };
}

function connect(this: InnerSocket, ...given: unknown[]): Socket {
  // `net.connect` passes its arguments as one array.
  const args = given.flat();
  const target = targetOf(args);
  if (typeof args.at(-1) === 'function') this.once('connect', args.at(-1) as () => void);
  const handle = new Handle(new Endpoint(current().machine), current());
  Reflect.set(handle, symbols.owner, this);
  Object.assign(this, { _handle: handle, connecting: true });
  chooseBuffer(this);
  handle.setKeepAlive(target.keepAlive === true, (target.keepAliveInitialDelay ?? 0) / 1000);
  const { path } = target;
  if (path) after(0.05, () => connectToPath(this, handle, path));
  else connectToHost(this, handle, target);
  return this;
}

function connectToPath(socket: InnerSocket, handle: Handle, path: string): void {
  if (socket.destroyed) return;
  let listener: Listener | undefined;
  let code = 'ECONNREFUSED';
  try {
    listener = listenerAtPath(path);
  } catch (error) {
    code = (error as NodeJS.ErrnoException).code ?? code;
  }
  if (listener === undefined) socket.destroy(systemError('connect', code, path));
  else establish(socket, handle, listener);
}

function connectToHost(socket: InnerSocket, handle: Handle, { host, port, localAddress }: Target): void {
  const resolved = resolveName(host || 'localhost');
  if (resolved === undefined) {
    after(0.1, () => socket.destroy(systemError('getaddrinfo', 'ENOTFOUND', host)));
    return;
  }
  const place = addressAt(isWildcard(resolved) ? '127.0.0.1' : resolved, Number(port));
  const from = handle.owner.machine;
  const to = isLoopback(place.address) ? from : findMachine(place.address);
  handle.endpoint.address = addressAt(localAddress ?? sourceFor(place.address), 0);
  const fail = (code: string) => {
    const error = systemError('connect', code, `${place.address}:${place.port}`);
    socket.destroy(Object.assign(error, { address: place.address, port: place.port }));
  };
  const attempt = (number: number): void => {
    if (socket.destroyed) return;
    if (number === connectAttempts) {
      fail('ETIMEDOUT');
    } else if (to !== undefined && !hasRoute(from, to)) {
      fail('EHOSTUNREACH');
    } else if (to === undefined || !connects(from, to)) {
      after(1000 * 2 ** number, () => attempt(number + 1));
    } else {
      const listener = listenerAtPort(to, place);
      if (listener === undefined) fail('ECONNREFUSED');
      else establish(socket, handle, listener, place);
    }
  };
  after(2 * travelMs(from, to ?? from), () => attempt(0));
}

function establish(socket: InnerSocket, handle: Handle, listener: Listener, place?: AddressInfo): void {
  listener.accept(handle.endpoint, place);
  handle.activeAtMs = nowMs();
  socket.connecting = false;
  socket.emit('connect');
  socket.emit('ready');
  if (!socket.isPaused()) socket.read(0);
}

/** Standard output is a real socket. Node's own method also makes a write wait for the connection. */
function write(this: InnerSocket, ...args: Parameters<InnerSocket['_writeGeneric']>): void {
  if (this.connecting || !(this._handle instanceof Handle)) {
    writeNatively.apply(this, args);
    return;
  }
  const [isList, data, encoding, done] = args;
  const chunks = (isList ? data : [{ chunk: data, encoding }]) as Chunk[];
  Reflect.set(this, '_pendingData', null);
  this._handle.write(chunks.map(bytesOf), done);
}

function bytesOf({ chunk, encoding }: Chunk): Buffer {
  return typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk;
}

function setIdleTimeout(this: InnerSocket, ms: number, onTimeout?: () => void): Socket {
  if (this.destroyed) return this;
  this.timeout = ms;
  idleTimers.get(this)?.cancel();
  if (onTimeout !== undefined) this[ms === 0 ? 'off' : 'once']('timeout', onTimeout);
  let reportedMs: number | undefined;
  const check = () => {
    const activeAtMs = this._handle instanceof Handle ? this._handle.activeAtMs : 0;
    const leftMs = activeAtMs + ms - nowMs();
    const isIdle = leftMs < 0.01;
    idleTimers.set(this, after(isIdle ? ms : leftMs, check));
    // Each period of silence is reported once.
    if (!isIdle || reportedMs === activeAtMs) return;
    reportedMs = activeAtMs;
    this.emit('timeout');
  };
  if (ms > 0) idleTimers.set(this, after(ms, check));
  return this;
}

function destroy(this: Socket, error: Error | null, done: (error?: Error | null) => void): void {
  idleTimers.get(this)?.cancel();
  destroyNatively.call(this, error, done);
}

function resetAndDestroy(this: InnerSocket): Socket {
  if (this._handle instanceof Handle) this._handle.endpoint.reset();
  return this.destroy();
}

export function installSockets(): void {
  const methods = { connect, resetAndDestroy, setTimeout: setIdleTimeout, _writeGeneric: write, _destroy: destroy };
  Object.assign(Socket.prototype, methods);
}
