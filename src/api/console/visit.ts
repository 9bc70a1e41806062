/**
 * A request of a browser, and the checks that come before its session is looked at. A cookie is sent to every port of a
 * host, whichever page asks, so the cookie alone never shows that the console has sent a request.
 */
import type { IncomingMessage } from 'node:http';
import { CopysetError } from '../../base/errors.ts';
import { isLoopback } from '../../base/net/loopback.ts';
import { HeaderFields } from '../s3/request.ts';
import type { Client, TrustedProxies } from '../s3/trusted-proxies.ts';
import { peerOf } from '../s3/trusted-proxies.ts';

export type Visit = {
  readonly request: IncomingMessage;
  /** The browser, also if it is behind a trusted proxy. */
  readonly client: Client;
  /** The URL that the browser has asked for, according to the Host header. */
  readonly url: URL;
};

export function visitOf(request: IncomingMessage, proxies: TrustedProxies): Visit {
  const { socket, rawHeaders, headers, url: target = '' } = request;
  const client = proxies.clientOf(peerOf(socket), new HeaderFields(rawHeaders));
  const scheme = client.isSecure ? 'https' : 'http';
  const origin = URL.parse(`${scheme}://${headers.host ?? ''}`)?.origin ?? `${scheme}://unknown`;
  return { request, client, url: new URL(origin + (target.startsWith('/') ? target : '/')) };
}

/**
 * Without TLS, both the browser and the name that it uses must be this machine. The name keeps out a page that has made
 * its own name resolve to the loopback address (DNS rebinding). A `consoleUrl` on loopback says that the port is
 * forwarded from the browser's machine, as with Docker, so that the peer's address means nothing.
 */
export function requireSafeTransport({ client, url }: Visit, consoleUrl: string | undefined): void {
  if (client.isSecure) return;
  const isForwarded = consoleUrl !== undefined && isLoopback(new URL(consoleUrl).hostname);
  if (isLoopback(url.hostname) && (isForwarded || isLoopback(client.address))) return;
  throw denied(
    'The console needs TLS, unless the browser runs on the same machine and uses the name localhost or 127.0.0.1',
    'give the server admin-tls-cert and admin-tls-key, or put it behind a trusted proxy that uses TLS',
  );
}

/**
 * Refuses requests that a page of another origin has caused. Another port of the same host is another origin, and the
 * S3 port serves whatever HTML was uploaded. Source: "Fetch Metadata Request Headers", W3C.
 */
export function requireOwnOrigin({ request: { method, headers }, url }: Visit): void {
  const { origin, 'sec-fetch-site': site } = headers;
  const isRead = method === 'GET' || method === 'HEAD';
  // `none` is an address that the user has typed. Old browsers send only Origin, and not with every read.
  const isOwn =
    site === undefined
      ? origin === url.origin || (isRead && origin === undefined)
      : site === 'same-origin' || (isRead && site === 'none');
  if (!isOwn) throw denied('Only the pages of the console may send this request', 'scripts use the signed admin API');
}

function denied(message: string, hint: string): CopysetError {
  return new CopysetError('access.denied', message, { details: { hint } });
}
