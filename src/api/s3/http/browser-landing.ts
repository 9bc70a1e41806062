/**
 * Leads a person who opens the S3 endpoint in a browser to the web console. This only replaces the refusal of an
 * anonymous ListBuckets, so requests that succeed never get here.
 */

import { utf8 } from '../../../base/bytes.ts';
import { isLoopback } from '../../../base/net/loopback.ts';
import type { Reply } from '../operation.ts';
import { bucketOfHost, type RequestHead } from '../request.ts';

export type ConsoleAddress = {
  readonly isOn: boolean;
  /** The address that the operator has configured for browsers. */
  readonly url: string | undefined;
  /**
   * The admin listener. It starts after the data threads, so its port is one Int32 in shared memory, and 0 until then.
   */
  readonly scheme: 'http' | 'https';
  readonly host: string;
  readonly port: SharedArrayBuffer;
};

/** Returns undefined unless the request comes from a browser, and has neither a bucket nor a signature. */
export function landingReply(
  { method, target, headers }: RequestHead,
  {
    console: address,
    domains = [],
  }: { readonly console?: ConsoleAddress | undefined; readonly domains?: readonly string[] | undefined },
): Reply | undefined {
  if (address === undefined || method !== 'GET' || target !== '/' || headers.has('authorization')) return undefined;
  // Java's HTTP client accepts HTML by default.
  const isBrowser =
    headers.all('accept').join().includes('text/html') && !/^Java\/|aws-sdk/.test(headers.all('user-agent').join());
  if (!isBrowser || bucketOfHost(headers.all('host'), domains) !== undefined) return undefined;
  if (!address.isOn) return explanation('Its web console is off. To use it, start the server with `--console on`.');
  const location = consoleUrl(address, URL.parse(`http://${headers.all('host').join()}`)?.hostname ?? '');
  if (location !== undefined)
    return { status: 307, headers: { location, 'cache-control': 'no-store' }, body: { kind: 'none' } };
  return explanation(
    "Its web console is open only to the server's own machine, where `copyset console` prints a link.\n" +
      'To open it to others, set admin-listen and give it TLS. See docs/operating/console.md.',
  );
}

/** `name` is the host by which the browser has found this server. Returns undefined if it cannot use the console. */
function consoleUrl({ url, scheme, host, port: shared }: ConsoleAddress, name: string): string | undefined {
  const port = Atomics.load(new Int32Array(shared), 0);
  const listening = host === '0.0.0.0' || host === '::' ? name : host.includes(':') ? `[${host}]` : host;
  const found = URL.parse(url ?? `${scheme}://${listening}:${port}`);
  if (found === null || port === 0) return undefined;
  const isUsable = isLoopback(found.hostname) ? isLoopback(name) : found.protocol === 'https:';
  return isUsable ? found.href : undefined;
}

function explanation(text: string): Reply {
  const bytes = utf8(`This is the S3 endpoint of a Copyset store.\n\n${text}\n`);
  return { status: 403, headers: { 'content-type': 'text/plain; charset=utf-8' }, body: { kind: 'bytes', bytes } };
}
