/** The one way to reach another service over HTTP: an undici dispatcher that follows the proxy variables. */
import { createRequire } from 'node:module';
import type { Agent, buildConnector, Dispatcher, Pool, ProxyAgent } from 'undici';
import { CopysetError } from '../errors.ts';
import { KiB } from '../units.ts';
import { connectionError } from './connection-error.ts';
import { type ProxyVariables, proxyFor } from './proxy.ts';
import { acceptingContinue } from './unasked-continue.ts';

export type TlsSettings = {
  /** CA certificates in PEM format, used instead of those of the system. */
  readonly ca?: string | undefined;
  /** A client certificate and its key in PEM format. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly rejectUnauthorized?: boolean | undefined;
  /** The name for which the certificate must be valid, if it is not the host of the URL. */
  readonly servername?: string | undefined;
};

export type DispatcherOptions = {
  /**
   * The longest wait for a connection, for the headers of a response, and for each piece of its body. 0 is no limit.
   */
  readonly silenceMs: number;
  /** The longest wait for a connection and its handshake, if it differs from `silenceMs`. */
  readonly connectMs?: number | undefined;
  /** How long an unused connection stays open, unless the server names a time. The default is 4 seconds. */
  readonly idleMs?: number | undefined;
  /** Further requests to an origin wait for one of this many connections. */
  readonly maxConnections?: number | undefined;
  readonly tls?: TlsSettings | undefined;
  /** Where to find the proxy variables. The default is this process; `{}` always connects directly. */
  readonly environment?: ProxyVariables | undefined;
  /** Connects to this Unix socket, whatever origin a request names. */
  readonly socketPath?: string | undefined;
  readonly maxResponseBytes?: number | undefined;
};

/** A store returns all the headers that an upload has sent, which can exceed the usual limit of 16 KiB. */
const maxHeaderSize = 64 * 1024;

/** TCP probes an idle connection after this many ms, so that no call waits forever for a machine that is gone. */
const keepAliveInitialDelay = 10_000;

/** With 30 seconds of silence allowed, a connection must carry 9 KB/s. */
const pieceBytes = 256 * KiB;

/** undici's index also loads `fetch`, WebSocket, caches and mocks, which would double the time of a short command. */
const require = createRequire(import.meta.url);

/**
 * Returns a dispatcher for any origin, without connecting. Use its `request` or `dispatch`, or pass it to undici's
 * `fetch`. It speaks HTTP/1.1, follows no redirects and repeats nothing. The caller must `destroy` it.
 */
export function openDispatcher(options: DispatcherOptions): Dispatcher {
  const { silenceMs, tls = {}, environment = process.env, socketPath, maxResponseBytes = -1 } = options;
  const { connectMs: connectTimeout = silenceMs, idleMs = 4000 } = options;
  const shared = {
    allowH2: false,
    connectTimeout,
    headersTimeout: silenceMs,
    bodyTimeout: silenceMs,
    keepAliveTimeout: idleMs,
    connections: options.maxConnections ?? null,
    maxHeaderSize,
    maxResponseSize: maxResponseBytes,
  };
  // An undefined `rejectUnauthorized` would replace Node's default, so unset fields are left out.
  const given = Object.fromEntries(Object.entries(tls).filter(([, value]) => value !== undefined));
  const connect = { ...given, keepAliveInitialDelay };
  // undici's index would give all dispatchers these methods, such as `request`.
  Object.assign(require('undici/lib/dispatcher/dispatcher.js').prototype, require('undici/lib/api/index.js'));
  const ByOrigin: typeof Agent = require('undici/lib/dispatcher/agent.js');
  const Direct: typeof Pool = require('undici/lib/dispatcher/pool.js');
  const pool = (origin: string | URL, more: object): Dispatcher =>
    acceptingContinue(new Direct(origin, { ...more, ...shared }));
  const factory = (origin: string | URL): Dispatcher => {
    if (socketPath !== undefined) return pool(origin, { socketPath });
    const proxy = proxyFor(new URL(origin), environment);
    if (proxy === undefined) return pool(origin, { connect });
    const ThroughProxy: typeof ProxyAgent = require('undici/lib/dispatcher/proxy-agent.js');
    return new ThroughProxy({
      uri: proxy.href,
      requestTls: connect,
      connectTimeout,
      // This pool asks for tunnels. By default it would wait five minutes for the answer.
      clientFactory: (url, more) => new Direct(url, { ...more, headersTimeout: connectTimeout }),
      factory: (url, more) => {
        const { connect: through, ...rest } = more as { connect: buildConnector.connector };
        return pool(url, { ...rest, connect: namingProxy(through, proxy, new URL(origin)) });
      },
    });
  };
  return new ByOrigin({ factory });
}

/** Otherwise a failure would blame the destination. Errors of TLS stay as they are, because callers explain them. */
function namingProxy(connect: buildConnector.connector, proxy: URL, { host }: URL): buildConnector.connector {
  return (options, done) =>
    connect(options, (cause, socket) => {
      if (cause === null) return done(null, socket);
      if (connectionError(cause, host).code === 'request.invalid') return done(cause, null);
      const reason = cause.message || (cause as NodeJS.ErrnoException).code;
      const message = `cannot reach ${host} through the proxy ${proxy.origin}: ${reason}`;
      const details = { hint: `check HTTPS_PROXY and HTTP_PROXY, or add ${host} to NO_PROXY` };
      done(new CopysetError('not_serving', message, { cause, details }), null);
    });
}

/** Whether a caller may open its own connection to this origin, because no proxy is set for it. */
export function isDirect(origin: URL, environment: ProxyVariables = process.env): boolean {
  return proxyFor(origin, environment) === undefined;
}

/** undici notices progress only between the pieces of a body, so a large piece would time out on a slow link. */
export async function* inSmallPieces(
  body: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  for await (const piece of body)
    for (let at = 0; at < piece.byteLength; at += pieceBytes) yield piece.subarray(at, at + pieceBytes);
}
