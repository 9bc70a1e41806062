/** A client that sends exactly the request that it is given, and never retries. */
import { once } from 'node:events';
import { type IncomingMessage, request as startRequest } from 'node:http';
import { MiB } from '../../../src/base/units.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { sign } from '../s3-signer.ts';

export type Request = {
  readonly method: string;
  /** Neither the path nor the query is percent-encoded yet. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  readonly isUnsigned?: boolean;
  /** The value of x-amz-content-sha256, which is `UNSIGNED-PAYLOAD` by default. */
  readonly payload?: string;
  readonly signal?: AbortSignal;
};

/** `text` is empty if the client has disconnected after `maxDataBytes`. */
export type Answer = { readonly status: number; readonly bytes: number; readonly text: string };

export const maxDataBytes = 64 * MiB;

function encode(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (each) => `%${each.charCodeAt(0).toString(16).toUpperCase()}`);
}

export class Tenant {
  readonly endpoint: string;
  readonly key: AccessKey;

  constructor(endpoint: string, { accessKeyId, secretAccessKey }: AccessKey) {
    this.endpoint = endpoint;
    this.key = { accessKeyId, secretAccessKey };
  }

  /** A request to the Hub API gets a token instead of a signature. */
  headOf({ method, path, query = {}, headers = {}, body = '', isUnsigned, payload = 'UNSIGNED-PAYLOAD' }: Request) {
    const names = Object.keys(query).sort();
    const search = names.map((name) => `${name}=${encode(query[name] ?? '')}`).join('&');
    const target = path.split('/').map(encode).join('/') + (search && `?${search}`);
    const framing = { host: new URL(this.endpoint).host, 'content-length': String(Buffer.byteLength(body)) };
    const head = { method, target, headers: Object.entries({ ...framing, ...headers }) };
    const [, hubBucket] = /^\/_hf\/([^/]+)/.exec(path) ?? [];
    if (hubBucket !== undefined)
      head.headers.push(['authorization', `Bearer ${makeToken(this.key, this.key.secretAccessKey, hubBucket)}`]);
    const signed = () => sign(this.key, { ...head, payload, amzDate: amzDate(Date.now()) });
    return { method, target, headers: (isUnsigned || hubBucket !== undefined ? head : signed()).headers.flat() };
  }

  /** Resolves when the head of the response has arrived, and leaves its body unread. */
  async open(request: Request): Promise<IncomingMessage> {
    const { method, target: path, headers } = this.headOf(request);
    const sent = startRequest(this.endpoint, { method, path, headers, signal: request.signal, maxHeaderSize: MiB });
    // An error after the head also fails the response, where its reader sees it.
    sent.on('error', () => undefined).end(request.body);
    return (await once(sent, 'response'))[0] as IncomingMessage;
  }

  async send(request: Request): Promise<Answer> {
    const response = await this.open(request);
    const status = response.statusCode ?? 0;
    const pieces: Buffer[] = [];
    let bytes = 0;
    for await (const piece of response as AsyncIterable<Buffer>) {
      pieces.push(piece);
      bytes += piece.byteLength;
      if (bytes > maxDataBytes) return { status, bytes, text: '' };
    }
    return { status, bytes, text: Buffer.concat(pieces).toString('latin1') };
  }

  /** Resolves with the body, or rejects if the request has failed. */
  async ask(request: Request): Promise<string> {
    const { status, text } = await this.send(request);
    if (status < 300 && !isErrorDocument(text)) return text;
    throw new Error(`${request.method} ${request.path.slice(0, 100)} got status ${status}: ${text.slice(0, 500)}`);
  }

  async createUpload(path: string): Promise<string> {
    return textOf(await this.ask({ method: 'POST', path, query: { uploads: '' } }), 'UploadId');
  }
}

/** A slow operation sends status 200 early, and can still fail. */
export function isErrorDocument(text: string): boolean {
  return /^(<\?xml[^>]*>)?\s*(<Error>|\{"error")/.test(text);
}

export function textOf(xml: string, element: string): string {
  return new RegExp(`<${element}>([^<]*)`).exec(xml)?.[1] ?? '';
}
