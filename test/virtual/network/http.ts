/**
 * node:http and undici run unchanged on the simulated sockets. This file replaces only the parts that read the real
 * clock, depend on addresses in memory, or would be shared by all simulated processes.
 */
import http, { type IncomingMessage } from 'node:http';
import { createRequire } from 'node:module';
import type { Server, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { after, current, nowMs } from '../scheduler.ts';
import { symbolOf } from './internals.ts';

type Parser = { readonly socket: Socket; readonly incoming: IncomingMessage | null };
/** The native list of a server's parsers. Those in the middle of a request are active. */
type Parsers = Record<'all' | 'idle' | 'active', () => Parser[]>;

/** Call this before the server emits `listening`. It does nothing for other kinds of servers. */
export function watchHttpServer(server: Server): void {
  if (!(server instanceof http.Server)) return;
  server.once('listening', () => {
    const realTimer = Reflect.get(server, symbolOf(server, 'http.server.connectionsCheckingInterval'));
    (realTimer as NodeJS.Timeout).close();
    const parsers = Reflect.get(server, symbolOf(server, 'http.server.connections')) as Parsers;
    const numbers = new WeakMap<Socket, number>();
    let count = 0;
    server.prependListener('connection', (socket) => {
      numbers.set(socket, ++count);
      limitArrival(server, socket, parsers);
    });
    // The order of these lists is that in which the server closes its connections.
    const numberOf = ({ socket }: Parser) => numbers.get(socket) ?? 0;
    for (const name of ['all', 'idle'] as const) {
      const list = parsers[name].bind(parsers);
      parsers[name] = () => list().sort((left, right) => numberOf(left) - numberOf(right));
    }
  });
}

/** Enforces `headersTimeout` and `requestTimeout`, about as coarsely as Node.js does. */
function limitArrival(server: http.Server, socket: Socket, parsers: Parsers): void {
  const everyMs = Reflect.get(server, 'connectionsCheckingInterval') as number;
  let since = { atMs: nowMs(), bytesWritten: 0, isArriving: true };
  const check = () => {
    timer = after(everyMs, check);
    const parser = parsers.active().find((each) => each.socket === socket);
    const isSameRequest = parser !== undefined && since.isArriving && since.bytesWritten === socket.bytesWritten;
    if (!isSameRequest) since = { atMs: nowMs(), bytesWritten: socket.bytesWritten, isArriving: parser !== undefined };
    const limitMs = parser?.incoming?.complete === false ? server.requestTimeout : server.headersTimeout;
    if (limitMs === 0 || Math.round(nowMs() - since.atMs) < limitMs) return;
    timer.cancel();
    socket.emit('error', Object.assign(new Error('Request timeout'), { code: 'ERR_HTTP_REQUEST_TIMEOUT' }));
  };
  let timer = after(everyMs, check);
  socket.once('close', () => timer.cancel());
}

/** The real `fetch` closes connections when garbage is collected. This one reads whole bodies and never redirects. */
async function fetchAtOnce(input: string | URL | Request, init?: RequestInit): Promise<Response> {
  const signal = init?.signal ?? undefined;
  const request = new Request(input, { ...init, signal: null });
  const sent = request.body === null ? undefined : await request.bytes();
  if (sent !== undefined) request.headers.set('content-length', String(sent.length));
  const options = { method: request.method, headers: Object.fromEntries(request.headers), agent: false, signal };
  try {
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      http.request(request.url, options, resolve).on('error', reject).end(sent);
    });
    const body = await buffer(answer);
    const headers = new Headers();
    for (const [name, values = []] of Object.entries(answer.headersDistinct))
      for (const value of values) headers.append(name, value);
    return new Response(body.length === 0 ? null : body, { status: answer.statusCode ?? 0, headers });
  } catch (cause) {
    signal?.throwIfAborted();
    throw new TypeError('fetch failed', { cause });
  }
}

function sendVirtualDates(): void {
  const storeHeader = Reflect.get(http.OutgoingMessage.prototype, '_storeHeader');
  function storeWithDate(this: http.ServerResponse, firstLine: string, headers: unknown): void {
    const needsDate = this.sendDate && !/"date"/i.test(JSON.stringify(headers ?? {}));
    this.sendDate = false;
    storeHeader.call(this, needsDate ? `${firstLine}Date: ${new Date().toUTCString()}\r\n` : firstLine, headers);
  }
  Object.assign(http.ServerResponse.prototype, { _storeHeader: storeWithDate });
}

/** undici drives all its timers with a single one, which would stop with the process that has started it. */
function separateUndiciTimers(): void {
  const start = (act: (value: unknown) => void, ms: number, value: unknown) => setTimeout(act, ms, value);
  const clear = (timer: NodeJS.Timeout) => clearTimeout(timer);
  const timers = createRequire(import.meta.url)('undici/lib/util/timers.js');
  Object.assign(timers, { setTimeout: start, setFastTimeout: start, clearTimeout: clear, clearFastTimeout: clear });
}

export function installHttp(): void {
  const poolName = http.globalAgent.getName.bind(http.globalAgent);
  http.globalAgent.getName = (options) => `${current().id} ${poolName(options)}`;
  globalThis.fetch = fetchAtOnce;
  sendVirtualDates();
  separateUndiciTimers();
}
