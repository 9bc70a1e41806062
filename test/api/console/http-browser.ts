/** Sends the requests of a browser without one, so that tests can also send what no browser would. */
import { type IncomingHttpHeaders, type IncomingMessage, request as plainRequest } from 'node:http';
import { request as secureRequest } from 'node:https';
import { text } from 'node:stream/consumers';
import { expect } from 'vitest';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { testCertificate } from '../../support/test-certificate.ts';

export type Reply = { readonly status: number; readonly headers: IncomingHttpHeaders; readonly text: string };
/** A header with the value undefined is not sent. */
export type Headers = Readonly<Record<string, string | undefined>>;
type Sending = { readonly method?: string; readonly body?: string | Uint8Array; readonly headers?: Headers };

export class HttpBrowser {
  readonly origin: string;
  readonly #headers: Headers;
  cookie: string | undefined;

  constructor(origin: string, headers: Headers = {}) {
    this.origin = origin;
    this.#headers = headers;
  }

  static async signedIn(origin: string, key: AccessKey, headers: Headers = {}): Promise<HttpBrowser> {
    const browser = new HttpBrowser(origin, headers);
    const { status, text } = await browser.signIn(key);
    expect(status, text).toBe(200);
    return browser;
  }

  /** Begins a request, whose body the caller sends. */
  open(path: string, { method = 'GET', headers }: Sending = {}) {
    const all = { cookie: this.cookie, 'sec-fetch-site': 'same-origin', ...this.#headers, ...headers };
    const sent = Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined));
    const options = { method, path, headers: sent, ca: testCertificate.cert, servername: 'localhost', agent: false };
    const request = (this.origin.startsWith('https:') ? secureRequest : plainRequest)(this.origin, options);
    const head = new Promise<IncomingMessage>((resolve, reject) => request.on('response', resolve).on('error', reject));
    const reply = head.then(async (response): Promise<Reply> => {
      const { statusCode: status = 0, headers } = response;
      const [cookie] = headers['set-cookie'] ?? [];
      if (cookie !== undefined) this.cookie = cookie.includes('Max-Age=0') ? undefined : cookie.replace(/;.*/, '');
      return { status, headers, text: await text(response) };
    });
    return { request, reply };
  }

  send(path: string, sending: Sending = {}): Promise<Reply> {
    const { request, reply } = this.open(path, sending);
    request.end(sending.body);
    return reply;
  }

  post(path: string, input: unknown, headers: Headers = {}): Promise<Reply> {
    return this.send(path, { method: 'POST', body: JSON.stringify(input), headers });
  }

  /** Posts the input, or sends GET if there is none. Expects the status 200. */
  async json<T>(path: string, input?: unknown): Promise<T> {
    const { status, text } = await (input === undefined ? this.send(path) : this.post(path, input));
    expect(status, text).toBe(200);
    return JSON.parse(text) as T;
  }

  signIn({ accessKeyId, secretAccessKey }: AccessKey): Promise<Reply> {
    return this.post('/session', { accessKeyId, secretAccessKey });
  }

  s3(method: string, target: string, sending: Sending = {}): Promise<Reply> {
    return this.send(s3Path(target), { ...sending, method });
  }
}

export function s3Path(target: string): string {
  return `/s3?target=${encodeURIComponent(target)}`;
}
